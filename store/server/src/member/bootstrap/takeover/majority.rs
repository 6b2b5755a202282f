//! Delays the end of an import until a majority of the voters runs Mainstay.
//!
//! Without that majority the member can accept no write, so it leaves its directory to etcd. A rolling update that stops at its
//! first pod can then be rolled back.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use mainstay_api::{NotReady, RefusalCounters, Start};
use mainstay_ids::MemberId;
use mainstay_raft::{Absence, Dialler, RESTORE_ADVICE, RollCall};
use mainstay_snapshot::Member;

use super::Import;
use crate::flags::urls;
use crate::member::listeners::{self, ClientListeners};
use crate::member::not_ready;
use crate::member::tls::TlsConfigs;
use crate::settings::Settings;

const NEW_ADVICE_PAUSE: Duration = Duration::from_secs(3);
const SAME_ADVICE_PAUSE: Duration = Duration::from_secs(30);
const REASON: &str = "the member waits until a majority of its cluster runs Mainstay";

pub async fn wait(import: &Import, settings: &Settings, tls: &TlsConfigs) -> Result<()> {
    let members = import.migration.members.iter();
    let voters = Vec::from_iter(members.filter(|member| !member.is_learner));
    if settings.force.is_some() || voters.is_empty() {
        return Ok(());
    }
    // As in any member without a quorum, the client URLs accept connections and stay silent.
    let clients = ClientListeners::bind(settings, tls.client.as_ref())?;
    let limiter = listeners::peer_limiter(&RefusalCounters::default());
    let resolver = tls.resolver.with_source(urls::peer_source(settings));
    let mut dialler = Dialler::new(resolver, tls.peer.clone(), settings.election_timeout);
    dialler.first_data = import.first_data()?;
    let roll_call = RollCall {
        own: import.identity(),
        voters: voters
            .iter()
            .map(|voter| (voter.id, voter.peer_urls.clone()))
            .collect(),
        listeners: listeners::bind_peers(settings, tls.peer.as_ref(), &limiter)?,
        dialler,
    };
    let mut last_advice: Option<(String, Instant)> = None;
    let waiting = roll_call.wait_for_majority(|absent| {
        let text = advice(&voters, absent);
        let is_due = |(last, at): &(String, Instant)| {
            at.elapsed()
                >= if *last == text {
                    SAME_ADVICE_PAUSE
                } else {
                    NEW_ADVICE_PAUSE
                }
        };
        if last_advice.as_ref().is_none_or(is_due) {
            tracing::warn!("{text}");
            last_advice = Some((text, Instant::now()));
        }
    });
    let (_, metrics) = clients.split();
    tokio::select! {
        () = waiting => {}
        () = not_ready::serve_start(&metrics, NotReady::new(REASON), Start::BeforeRaft) => {}
    }
    Ok(())
}

fn advice(voters: &[&Member], absent: &BTreeMap<MemberId, Absence>) -> String {
    let with_reason = |voter: &&Member| Some((Pod::of(voter), absent.get(&voter.id)?));
    let mut pods = Vec::from_iter(voters.iter().filter_map(with_reason));
    // A StatefulSet replaces its pods from the highest number down.
    pods.sort_by_key(|(pod, _)| (pod.name.len(), pod.name.clone()));
    let states =
        Vec::from_iter(pods.iter().map(|(pod, why)| format!("{} {why}", pod.name))).join("; ");
    let needed = (voters.len() / 2 + 1 + absent.len()).saturating_sub(voters.len());
    // A member that does not answer may be importing.
    let next = pods
        .iter()
        .rfind(|(_, why)| matches!(why, Absence::RunsEtcd));
    let command =
        next.map(|(pod, _)| format!(" In a StatefulSet, run `{}`.", pod.delete_command()));
    let lacks_data = |why: &Absence| matches!(why, Absence::LacksData);
    let repair = absent
        .values()
        .any(lacks_data)
        .then(|| format!(". {RESTORE_ADVICE}"));
    format!(
        "{REASON}. It needs {needed} more of these members: {states}.{} Until then the files of etcd are unchanged, so you can stop \
         this member and start etcd again{}",
        command.unwrap_or_default(),
        repair.unwrap_or_default()
    )
}

/// The pod of a member, if the member is in a StatefulSet.
struct Pod {
    name: String,
    namespace: Option<String>,
}

impl Pod {
    /// The host name of such a pod is `POD.SERVICE.NAMESPACE.svc`, or a beginning of that.
    fn of(member: &Member) -> Pod {
        let url = member.peer_urls.first();
        let host = url
            .and_then(|url| urls::host_and_port(url).ok())
            .unwrap_or_default()
            .0;
        let labels = Vec::from_iter(host.split('.'));
        let has_ordinal = |name: &str| {
            name.rsplit_once('-')
                .is_some_and(|(_, end)| end.parse::<u32>().is_ok())
        };
        match labels[..] {
            [name, _, namespace] | [name, _, namespace, "svc", ..] if has_ordinal(name) => Pod {
                name: name.to_owned(),
                namespace: Some(namespace.to_owned()),
            },
            [name, ..] if has_ordinal(name) => Pod {
                name: name.to_owned(),
                namespace: None,
            },
            _ if member.name.is_empty() => Pod {
                name: host.clone(),
                namespace: None,
            },
            _ => Pod {
                name: member.name.clone(),
                namespace: None,
            },
        }
    }

    /// The names come from the member list, and an administrator pastes the command into a shell.
    fn delete_command(&self) -> String {
        let is_plain = |name: &&String| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter))
        };
        let name = Some(&self.name)
            .filter(is_plain)
            .map_or("NAME", String::as_str);
        match self.namespace.as_ref().filter(is_plain) {
            Some(namespace) => format!("kubectl delete pod {name} --namespace {namespace}"),
            None => format!("kubectl delete pod {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice_for(members: &[(&str, &str)], silent: &[u64]) -> String {
        let member = |(id, (name, host)): (u64, &(&str, &str))| Member {
            id: MemberId(id),
            peer_urls: vec![format!("http://{host}:2380")],
            is_learner: false,
            name: (*name).to_owned(),
            client_urls: Vec::new(),
        };
        let members = Vec::from_iter((0..).zip(members).map(member));
        let reason = |id| match silent.contains(&id) {
            true => (
                MemberId(id),
                Absence::Silent(std::io::Error::other("bad certificate")),
            ),
            false => (MemberId(id), Absence::RunsEtcd),
        };
        advice(
            &Vec::from_iter(&members),
            &(1..members.len() as u64).map(reason).collect(),
        )
    }

    #[test]
    fn the_advice_deletes_no_pod_that_may_be_importing() {
        let members = [("a", "db-2.db"), ("b", "db-1.db"), ("c", "db-0.db")];
        let text = advice_for(&members, &[1]);
        assert!(
            text.contains("db-0 runs etcd; db-1 does not answer (bad certificate)"),
            "{text}"
        );
        assert!(text.contains("delete pod db-0"), "{text}");
        assert!(!advice_for(&members, &[1, 2]).contains("kubectl"));
    }

    #[test]
    fn the_advice_names_the_pod_with_the_highest_number() {
        for (members, command) in [
            (
                [
                    ("a", "db-9.db.prod.svc.cluster.local"),
                    ("b", "db-10.db.prod.svc"),
                ],
                "db-10 --namespace prod`",
            ),
            ([("a", "db-1.db"), ("b", "db-0.db")], "db-1`"),
            ([("db-0", "10.0.0.1"), ("db-1", "10.0.0.2")], "db-1`"),
            ([("a", "10.0.0.1"), ("x; reboot", "10.0.0.2")], "NAME`"),
        ] {
            let text = advice_for(&[("own", "own"), members[0], members[1]], &[]);
            assert!(
                text.contains(&format!("`kubectl delete pod {command}")),
                "{text}"
            );
            assert!(text.contains("needs 1 more"), "{text}");
        }
        assert!(advice_for(&[("a", "a"); 5], &[]).contains("needs 2 more"));
    }
}
