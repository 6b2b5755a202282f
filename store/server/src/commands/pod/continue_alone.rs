//! `mainstay pod continue-alone`: tells the member of this pod to drop the other members, which then join it again.
//!
//! Members that are only down could come back and continue the old cluster. So a member counts as lost only if it says
//! that its volume is empty. One that says nothing may have newer data, so only the user can give it up.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use futures::future::join_all;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::newest::{LogEnd, Survivor};
use mainstay_intent::{Intent, Mode};
use mainstay_proto::peer::{LogId, MembersResponse};
use mainstay_raft::Dialler;
use tokio::time::timeout;

use super::config::{Config, Member};
use super::setup_port::is_empty;
use super::volume::Volume;
use super::{Waiting, newest};

const WAIT_MAX: Duration = Duration::from_secs(40);

#[derive(Debug, Args)]
pub struct Arguments {
    /// Continues although this member does not answer. Writes that only it has are lost. Can be repeated.
    #[arg(long, value_name = "NAME")]
    without: Vec<String>,
    /// The output of `pod files newest`. Required if the release has backups.
    #[arg(long, value_name = "JSON")]
    newest_backup: Option<String>,
    /// Continues although a backup may be newer.
    #[arg(long)]
    ignore_backups: bool,
}

pub async fn run(config: &Config, arguments: &Arguments) -> Result<()> {
    let without = &arguments.without;
    let (own, dialler) = (config.own_member()?, config.dialler()?);
    wait_for_answers(config, &dialler, without).await;
    let known = own.cluster(&dialler).await?;
    let voters = Vec::from_iter(known.members.iter().filter(|row| row.is_voter));
    let (mut lost, mut newer) = (0, None);
    let (mut silent, mut running) = (Vec::new(), Vec::new());
    // The list of this member can be old, so also ask those that it does not know as voters.
    for member in config.members.iter().filter(|it| it.name != own.name) {
        if is_empty(member, &dialler).await {
            let url = &member.peer_url;
            lost += usize::from(voters.iter().any(|row| row.peer_urls.contains(url)));
        } else if let Ok(other) = member.cluster(&dialler).await {
            running.push(member.name.as_str());
            if has_newer_log(&other, &known) {
                newer = Some(&member.name);
            }
        } else {
            silent.push(member.name.as_str());
        }
    }
    // After a lower replicaCount, the cluster has voters that the chart does not list.
    let is_listed = |url: &String| config.members.iter().any(|it| it.peer_url == *url);
    let unlisted = voters
        .iter()
        .filter(|row| !row.peer_urls.iter().any(is_listed));
    silent.extend(unlisted.map(|row| row.name.as_str()));
    let count = voters.len();
    ensure!(
        is_quorum_lost(count, lost),
        "{lost} of {count} members have an empty volume, so the others can still form a quorum; start them, or delete \
         the volumes that are lost"
    );
    if let Some(name) = newer {
        bail!("{name} has newer data; run this command there");
    }
    check_given_up(&silent, without)?;
    if !arguments.ignore_backups {
        let report = arguments.newest_backup.as_deref();
        newest::check(config, report, survivor(own, &known)?)?;
    }
    let volume = Volume(&config.volume);
    volume.write_intent(&Intent {
        mode: Mode::ForceNew,
        incarnation: volume.read_intent()?.incarnation.saturating_add(1),
        ..Intent::default()
    })?;
    println!(
        "{} continues alone, and the members with an empty volume join it",
        own.name
    );
    for name in running.iter().chain(&silent) {
        println!("{name} joins after you delete its claim and its pod");
    }
    Ok(())
}

fn survivor<'a>(own: &'a Member, known: &MembersResponse) -> Result<Survivor<'a>> {
    let mut rows = known.members.iter();
    let row = rows.find(|row| row.peer_urls.contains(&own.peer_url));
    let row = row.with_context(|| format!("{} is not a member of its cluster", own.name))?;
    Ok(Survivor {
        name: &own.name,
        id: MemberId(row.id),
        cluster: ClusterId(known.cluster),
        log: known.last_log.map(log_end),
    })
}

fn log_end(LogId { term, index }: LogId) -> LogEnd {
    LogEnd { term, index }
}

/// A name server can keep the address of a deleted pod for 30 s.
async fn wait_for_answers(config: &Config, dialler: &Dialler, without: &[String]) {
    let wait = async |member: &Member| {
        let mut waiting = Waiting::default();
        while member.cluster(dialler).await.is_err() && !is_empty(member, dialler).await {
            waiting
                .because(format!("{} does not answer", member.name))
                .await;
        }
    };
    let expected = config
        .members
        .iter()
        .filter(|member| !without.contains(&member.name));
    // The caller reports those that stay silent.
    timeout(WAIT_MAX, join_all(expected.map(wait)))
        .await
        .unwrap_or_default();
}

/// Compares as an election does. The newest log has each acknowledged write that any of the logs has, even if no member
/// has learnt that it was committed.
fn has_newer_log(one: &MembersResponse, other: &MembersResponse) -> bool {
    match one.last_log.zip(other.last_log) {
        Some((one, other)) => log_end(one) > log_end(other),
        None => one.applied_index > other.applied_index,
    }
}

/// The user must name exactly the members that do not answer.
fn check_given_up(silent: &[&str], without: &[String]) -> Result<()> {
    if let Some(name) = without.iter().find(|it| !silent.contains(&it.as_str())) {
        bail!("--without is only for a member that does not answer, and {name:?} is not one");
    }
    let is_kept = |name: &&str| !without.iter().any(|it| it == name);
    let kept = Vec::from_iter(silent.iter().copied().filter(is_kept));
    ensure!(
        kept.is_empty(),
        "no answer from {}, which may have newer data; wait for it, or give up its writes with --without {}",
        kept.join(", "),
        kept.join(" --without ")
    );
    Ok(())
}

fn is_quorum_lost(voters: usize, lost: usize) -> bool {
    lost > 0 && voters.saturating_sub(lost) <= voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_silent_member_must_be_given_up_by_name() {
        let check = |silent: &[&str], without: &[&str]| {
            let without = Vec::from_iter(without.iter().map(|it| (*it).to_owned()));
            check_given_up(silent, &without).map_err(|error| error.to_string())
        };
        assert_eq!(check(&[], &[]), Ok(()));
        assert_eq!(check(&["a", "b"], &["b", "a"]), Ok(()));
        let one_more = check(&["a", "b"], &["a"]).unwrap_err();
        assert!(one_more.ends_with("with --without b"), "{one_more}");
        let mistyped = check(&["a"], &["c"]).unwrap_err();
        assert!(mistyped.ends_with("\"c\" is not one"), "{mistyped}");
    }

    #[test]
    fn the_log_decides_which_member_is_newer() {
        let member = |applied_index, last: Option<(u64, u64)>| MembersResponse {
            applied_index,
            last_log: last.map(|(term, index)| LogId { term, index }),
            ..MembersResponse::default()
        };
        for (newer, older) in [
            (member(5, Some((2, 7))), member(5, Some((2, 6)))),
            (member(4, Some((2, 7))), member(5, Some((2, 6)))),
            (member(5, Some((3, 6))), member(5, Some((2, 9)))),
            (member(6, None), member(5, Some((2, 9)))),
        ] {
            assert!(has_newer_log(&newer, &older), "{newer:?}");
            assert!(!has_newer_log(&older, &newer), "{newer:?}");
            assert!(!has_newer_log(&newer, &newer), "{newer:?}");
        }
    }

    #[test]
    fn the_quorum_is_lost_only_without_a_majority() {
        for (voters, enough) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)] {
            assert!(is_quorum_lost(voters, enough));
            assert!(!is_quorum_lost(voters, enough - 1));
        }
    }
}
