//! Leaders, the quorum, and URLs that lead to no member.

use mainstay_probe::reach::Obstacle;

use super::{Findings, Kind};
use crate::facts::{Facts, Member};
use crate::metrics;

pub fn check(facts: &Facts, found: &mut Findings) {
    for url in &facts.foreign_urls {
        found.add(
            Kind::OtherCluster,
            Some(url),
            format!("{url} is not a member of this cluster."),
        );
    }
    for Member { url, obstacle, .. } in &facts.failed_urls {
        match obstacle {
            Some(Obstacle::Expired) => found.add(
                Kind::CertificateExpired,
                Some(url),
                format!("The certificate at {url}, or its CA, has expired."),
            ),
            Some(Obstacle::Silent) => found.add(
                Kind::Hung,
                Some(url),
                format!("{url} takes connections, but does not answer."),
            ),
            // Otherwise it is probably the URL of a member that has a finding of its own.
            Some(Obstacle::NoConnection(reason) | Obstacle::NotListening(reason))
                if has_leader(facts)
                    && facts
                        .members
                        .values()
                        .all(|member| member.samples.is_some()) =>
            {
                found.add(
                    Kind::OtherCluster,
                    Some(url),
                    format!(
                        "{url} is not a member of this cluster, and does not answer: {reason}."
                    ),
                )
            }
            _ => {}
        }
    }
    // For a moment, an old leader does not know of the new one.
    let leads = |member: &&Member| {
        member.read_error.is_none()
            && member
                .samples
                .as_ref()
                .is_some_and(|samples| samples.stays_positive(metrics::IS_LEADER))
    };
    let leaders = Vec::from_iter(
        facts
            .members
            .values()
            .filter(leads)
            .map(|member| &*member.name),
    );
    if leaders.len() > 1 {
        found.add(
            Kind::TwoLeaders,
            None,
            format!(
                "There are several leaders, each with its own data: {}.",
                leaders.join(", ")
            ),
        );
    }
    let applied = facts
        .members
        .values()
        .filter_map(|member| Some((member.get(metrics::APPLIED)? as u64, &member.name)));
    match applied.max().filter(|_| !has_leader(facts)) {
        Some((index, name)) if may_serve_elsewhere(facts) => found.add(Kind::Minority, None, format!("A majority cannot be reached from here, and the rest has no leader. Of these, {name} has applied most: {index} entries.")),
        Some((index, name)) => found.add(Kind::NoLeader, None, format!("No member has a leader. Of those that answer, {name} has applied most: {index} entries.")),
        None => {}
    }
}

pub fn has_leader(facts: &Facts) -> bool {
    facts
        .members
        .values()
        .any(|member| member.is(metrics::HAS_LEADER))
}

/// Whether a majority was not asked, or may be beyond a broken network.
fn may_serve_elsewhere(facts: &Facts) -> bool {
    let is_near = |member: &&Member| {
        member.samples.is_some()
            || member.is_unstarted
            || member.obstacle.as_ref().is_some_and(Obstacle::is_near)
    };
    let voters = facts.members.values().filter(|member| !member.is_learner);
    // Without the list of members, the other URLs stand for those that have none.
    let nameless = facts.failed_urls.iter().filter(is_near).take(
        voters
            .clone()
            .filter(|member| member.url.is_empty())
            .count(),
    );
    voters.clone().filter(is_near).chain(nameless).count() * 2 < voters.count()
}
