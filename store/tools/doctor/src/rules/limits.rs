//! Space, certificates and settings.

use std::collections::BTreeMap;
use std::time::SystemTime;

use mainstay_cli::text::size;
use mainstay_client::maintenance::Usage;
use mainstay_ids::MemberId;
use mainstay_transport::Certificate;

use super::{Findings, Kind, time_left};
use crate::facts::{Facts, Member};
use crate::metrics::{self, Samples};

const USED_PERCENT_MAX: f64 = 85.0;
pub const ROOMY_PERCENT: f64 = 70.0;
const DISK_FREE_PERCENT_MIN: f64 = 10.0;

pub fn check(facts: &Facts, now: SystemTime, found: &mut Findings) {
    quota(facts, found);
    for member in facts.members.values() {
        alarms(facts, member, found);
        resources(member, found);
        let ends = member.certificate_ends();
        let is_ending = |end: SystemTime| {
            member
                .certificate
                .as_ref()
                .filter(|it| it.not_after == end)
                .map_or(end < now + Certificate::NOTICE_MIN, |it| it.ends_soon(now))
        };
        if let Some((what, end)) = ends
            .iter()
            .filter(|(_, end)| is_ending(**end))
            .min_by_key(|(_, end)| **end)
        {
            certificate(
                Some(&member.name),
                &format!("The {what} of {}", member.name),
                *end,
                now,
                found,
            );
        }
    }
    for own in facts
        .own_certificates
        .iter()
        .filter(|own| own.ends_soon(now))
    {
        let what = format!(
            "The certificate {:?} in your own files",
            own.common_name.as_deref().unwrap_or_default()
        );
        certificate(None, &what, own.not_after, now, found);
    }
    let applied = facts
        .leader()
        .and_then(|leader| leader.get(metrics::APPLIED));
    differences(
        facts,
        Kind::Diverged,
        "revisions after the same entries",
        found,
        |member| {
            const REVISION: &str = "etcd_debugging_mvcc_current_revision";
            let Samples { first, last } = member.samples.as_ref()?;
            let is_at_rest = [first, last]
                .iter()
                .all(|it| it.get(metrics::APPLIED) == applied)
                && first.get(REVISION) == last.get(REVISION);
            Some(last.get(REVISION).filter(|_| is_at_rest)?.to_string())
        },
    );
    differences(facts, Kind::Quotas, "quotas", found, |member| {
        Some(size(member.get(metrics::QUOTA)? as u64))
    });
    differences(facts, Kind::Versions, "versions", found, |member| {
        let of_etcd = member
            .all("etcd_server_version")
            .map(|it| it.label("server_version"));
        member
            .all("mainstay_build_info")
            .map(|it| it.label("version"))
            .chain(of_etcd)
            .next()
            .map(str::to_owned)
    });
}

fn certificate(
    member: Option<&str>,
    what: &str,
    end: SystemTime,
    now: SystemTime,
    found: &mut Findings,
) {
    match end < now {
        true => found.add(
            Kind::CertificateExpired,
            member,
            format!("{what} has expired {} ago.", time_left(now, end)),
        ),
        false => found.add(
            Kind::CertificateEnds,
            member,
            format!("{what} expires in {}.", time_left(end, now)),
        ),
    }
}

fn has_room(member: &Member) -> bool {
    member
        .percent(metrics::SIZE, metrics::QUOTA)
        .is_some_and(|percent| percent < ROOMY_PERCENT)
        && member.percent("mainstay_index_bytes", "mainstay_index_limit_bytes")
            < Some(ROOMY_PERCENT)
        && !member.is("mainstay_volume_full")
}

fn alarms(facts: &Facts, member: &Member, found: &mut Findings) {
    // The next step for NOSPACE disarms all alarms, so it must not be shown beside CORRUPT. A migration's fence has both.
    for (alarm, kind) in [("CORRUPT", Kind::Corrupt), ("NOSPACE", Kind::NoSpace)] {
        // etcd forgets this metric at a restart.
        let in_metrics = member.all(metrics::ALARMS).filter(|it| {
            member.status.is_none() && it.value > 0.0 && it.label("alarm_type") == alarm
        });
        let in_status = member
            .status
            .iter()
            .flat_map(|status| &status.errors)
            .filter(|error| error.contains(alarm));
        let id_in = |error: &String| {
            error
                .split_once("memberID:")?
                .1
                .split_whitespace()
                .next()?
                .parse()
                .ok()
                .map(MemberId)
        };
        let ids = Vec::from_iter(
            in_metrics
                .map(|it| it.id("server_id"))
                .chain(in_status.map(id_in)),
        );
        for &id in &ids {
            let name = id
                .and_then(|id| facts.members.get(&id))
                .map(|member| &*member.name);
            let (kind, detail) = match kind {
                Kind::Corrupt if name.is_none() && id > Some(MemberId::NONE) => (
                    Kind::Fenced,
                    " of no member, which is the fence of a live migration, or left by a removed member",
                ),
                Kind::NoSpace if facts.members.values().all(has_room) => {
                    (Kind::OldAlarm, ", although there is space now")
                }
                _ => (kind, ""),
            };
            found.add(
                kind,
                name,
                format!(
                    "The cluster refuses writes: {} has the alarm {alarm}{detail}.",
                    name.unwrap_or("it")
                ),
            );
        }
        if !ids.is_empty() {
            break;
        }
    }
    for limit in member
        .all("mainstay_store_limit_reached")
        .filter(|it| !it.label("limit").starts_with("CLUSTER") && it.label("store") != "default")
    {
        found.add(
            Kind::StoreLimit,
            None,
            format!(
                "The store {} is at its limit {}.",
                limit.label("store"),
                limit.label("limit")
            ),
        );
    }
    let quotas = BTreeMap::from_iter(
        member
            .all("mainstay_store_quota_bytes")
            .map(|it| (it.label("store"), it.value)),
    );
    for used in member
        .all("mainstay_store_size_bytes")
        .filter(|it| it.label("store") != "default")
    {
        let store = used.label("store");
        if quotas
            .get(store)
            .is_some_and(|quota| 100.0 * used.value / quota > USED_PERCENT_MAX)
        {
            found.add(
                Kind::StoreLimit,
                None,
                format!("The store {store} is above {USED_PERCENT_MAX} % of its quota."),
            );
        }
    }
    for standby in member.all("mainstay_standby_revision") {
        found.add(
            Kind::Standby,
            None,
            format!(
                "The store {} is a standby, so it refuses its clients.",
                standby.label("store")
            ),
        );
    }
}

fn resources(member: &Member, found: &mut Findings) {
    let mut add = |kind: Kind, rest: String| {
        found.add(kind, Some(&member.name), format!("{} {rest}.", member.name))
    };
    let free = size(member.get("mainstay_disk_free_bytes").unwrap_or_default() as u64);
    if member.is("mainstay_volume_full") {
        add(
            Kind::VolumeFull,
            format!("refuses writes, because its volume has only {free} free"),
        );
    } else if let Some(percent) = member
        .percent("mainstay_disk_free_bytes", "mainstay_disk_size_bytes")
        .filter(|percent| *percent < DISK_FREE_PERCENT_MIN)
    {
        add(
            Kind::DiskSpace,
            format!("has only {free} free, {percent:.0} % of its volume"),
        );
    }
    if let Some(percent) = member
        .percent("mainstay_index_bytes", "mainstay_index_limit_bytes")
        .filter(|percent| *percent > USED_PERCENT_MAX)
    {
        add(
            Kind::IndexFull,
            format!("uses {percent:.0} % of its memory for keys"),
        );
    }
    if member
        .samples
        .as_ref()
        .is_some_and(|samples| samples.rise("mainstay_audit_lost_lines_total", |_| true) > 0.0)
    {
        add(
            Kind::DiskSpace,
            "is losing lines of its audit log".to_owned(),
        );
    }
    for (name, label) in [
        ("mainstay_refused_total", "limit"),
        ("mainstay_tls_refused_total", "reason"),
    ] {
        // A load balancer checks a port by closing a connection.
        for reason in member
            .all(name)
            .map(|it| it.label(label))
            .filter(|reason| *reason != "closed")
        {
            let count = member.samples.as_ref().map_or(0.0, |samples| {
                samples.rise(name, |it| it.label(label) == reason)
            });
            if count > 0.0 {
                add(
                    Kind::Refusals,
                    format!("has just refused {count} requests or connections: {reason}"),
                );
            }
        }
    }
}

fn quota(facts: &Facts, found: &mut Findings) {
    let percents = facts
        .members
        .values()
        .filter_map(|member| Some((member.percent(metrics::SIZE, metrics::QUOTA)?, member)));
    if let Some((percent, member)) = percents
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .filter(|(percent, _)| *percent > USED_PERCENT_MAX)
    {
        let holder = facts
            .usage
            .as_ref()
            .and_then(largest)
            .map(|name| format!(", and {name} holds most of it"));
        let unused = member
            .percent(metrics::SIZE_IN_USE, metrics::SIZE)
            .filter(|used| *used < 50.0);
        let detail = holder
            .or(unused.map(|_| "; `etcdctl defrag` would free more than half".to_owned()))
            .unwrap_or_default();
        found.add(
            Kind::Quota,
            Some(&member.name),
            format!(
                "The store of {} is at {percent:.0} % of its quota{detail}.",
                member.name
            ),
        );
    }
    if let Some(usage) = facts.usage.as_ref().filter(|usage| {
        usage.root.history_bytes > usage.store_bytes / 2 && usage.root.bytes < usage.store_bytes / 2
    }) {
        found.add(
            Kind::History,
            None,
            format!(
                "About {} of the store's {} are old revisions.",
                size(usage.root.history_bytes),
                size(usage.store_bytes)
            ),
        );
    }
}

/// The store, or the longest prefix, that has more than half of the bytes.
fn largest(usage: &Usage) -> Option<String> {
    let half = usage.store_bytes / 2;
    let store = usage
        .stores
        .first()
        .map(|it| &it.store)
        .filter(|store| store.bytes.unsigned_abs() > half);
    let path = std::iter::successors(Some(&usage.root), |node| {
        node.children
            .iter()
            .find(|it| it.bytes.saturating_add(it.history_bytes) > half)
    });
    store
        .map(|store| format!("the store {}", store.settings.name))
        .or(path.skip(1).last().map(|node| node.prefix.clone()))
}

fn differences(
    facts: &Facts,
    kind: Kind,
    what: &str,
    found: &mut Findings,
    setting: impl Fn(&Member) -> Option<String>,
) {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (value, name) in facts
        .members
        .values()
        .filter_map(|member| Some((setting(member)?, &member.name)))
    {
        groups.entry(value).or_default().push(name);
    }
    if groups.len() > 1 {
        let odd = groups
            .values()
            .find(|names| names.len() == 1)
            .and_then(|names| names.first().copied());
        let parts = Vec::from_iter(
            groups
                .iter()
                .map(|(value, names)| format!("{value} on {}", names.join(", "))),
        );
        found.add(
            kind,
            odd,
            format!("The members have different {what}: {}.", parts.join("; ")),
        );
    }
}
