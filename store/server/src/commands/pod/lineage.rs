//! Which scheduled backups belong together, and whose writes a cluster has.

use std::collections::BTreeMap;
use std::fs::File;

use anyhow::{Result, bail, ensure};
use jiff::{Timestamp, civil::DateTime};
use mainstay_archive::archiver::{Purpose, new_stamp};
use mainstay_archive::calls;
use mainstay_client::cluster::MemberList;
use mainstay_client::{Client, Error};
use mainstay_ids::MemberId;
use mainstay_proto::admin::{ChangesRequest, Stamp};
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::voters;

use super::config::CALL_TIMEOUT;
use super::shelf::{Saved, Shelf};

pub const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// `None` unless this command has given the name.
pub fn cluster_of(name: &str) -> Option<&str> {
    let (time, cluster) = Form::split(name)?.0.split_once('-')?;
    DateTime::strptime(TIME_FORMAT, time).ok().map(|_| cluster)
}

/// The newest name proves nothing if an empty cluster or a copy has saved backups here too.
pub fn latest(backups: &[Saved]) -> Result<&Saved> {
    let mut ends = BTreeMap::new();
    let mut ids = BTreeMap::new();
    let mut last = None;
    for (cluster, saved) in backups
        .iter()
        .filter_map(|saved| Some((cluster_of(&saved.name)?, saved)))
    {
        // One without a stamp belongs to its neighbours.
        ids.extend(saved.stamp.map(|stamp| (cluster, stamp.id)));
        let id = ids.get(cluster).copied();
        ends.remove(&(cluster, None));
        // A cluster that continues the id has the writes of the earlier one. If that still ran, it would have saved in between.
        if last.replace(cluster) == Some(cluster) && id.is_some() {
            ends.retain(|(_, earlier), _| *earlier != id);
        }
        ends.insert((cluster, id), saved);
    }
    match Vec::from_iter(ends.into_values())[..] {
        [] => bail!("there is no scheduled backup"),
        [only] => Ok(only),
        ref several => {
            let names = Vec::from_iter(
                several
                    .iter()
                    .map(|saved| format!("{} ({} bytes)", saved.name, saved.bytes)),
            );
            bail!(
                "the backups are of different clusters; instead of `latest`, name the newest of one: {}",
                names.join(", ")
            )
        }
    }
}

/// Returns the backups whose writes the cluster has, and the others.
pub async fn split_continued(
    backups: Vec<Saved>,
    shelf: &Shelf,
    client: &Client,
    list: &MemberList,
) -> (Vec<Saved>, Vec<Saved>) {
    let mut continued = Vec::new();
    let mut others = Vec::new();
    for saved in backups {
        match is_continued(shelf, &saved, client, list).await {
            Ok(true) => continued.push(saved),
            Ok(false) => others.push(saved),
            Err(error) => {
                eprintln!("warning: {} stays: {error:#}", saved.name);
                others.push(saved);
            }
        }
    }
    (continued, others)
}

async fn is_continued(
    shelf: &Shelf,
    saved: &Saved,
    client: &Client,
    list: &MemberList,
) -> Result<bool> {
    if let Some(stamp) = saved.stamp {
        return Ok(calls::prove(client, &[stamp]).await? == [true]);
    }
    if cluster_of(&saved.name) != Some(&format!("{:x}", list.cluster_id)) {
        return Ok(false);
    }
    ensure!(shelf.is_local(), "it has no stamp");
    let open = || File::open(shelf.path(&saved.name));
    let present = Vec::from_iter(list.members.iter().map(|member| MemberId(member.id)));
    if !has_majority(&voters(open()?)?, &present) {
        return Ok(false);
    }
    let is_lost = lacks_last_put(client, open()?).await?;
    if is_lost {
        // No cluster proves this stamp. A compaction would hide the loss.
        shelf
            .add_stamp(&saved.name, new_stamp(Purpose::Export))
            .await?;
    }
    Ok(!is_lost)
}

/// Older copies of all volumes have the same voters.
async fn lacks_last_put(client: &Client, file: File) -> Result<bool> {
    let Some(last) = mainstay_archive::Saved::open(file, None)?.last_put()? else {
        return Ok(false);
    };
    let get = client.get(&last.key);
    let now = get.clone().await?;
    if now.revision < last.mod_revision {
        return Ok(true);
    }
    match get.at_revision(last.mod_revision).pages().next().await {
        Err(Error::Compacted { .. }) => Ok(now
            .first()
            .is_some_and(|kv| kv.mod_revision < last.mod_revision)),
        then => Ok(then? != Some(vec![last])),
    }
}

/// `continue-alone` keeps the id of the cluster, but only one voter, which can lack writes of an earlier backup.
fn has_majority(earlier: &[MemberId], present: &[MemberId]) -> bool {
    let remaining = earlier.iter().filter(|id| present.contains(id));
    remaining.count() > earlier.len() / 2
}

/// A higher number proves all lower ones. So an id goes on only while the cluster has proved each backup with it.
pub fn next_stamp(continued: &[Saved], others: &[Saved]) -> Stamp {
    let is_proved = |stamp: &Stamp| {
        others
            .iter()
            .flat_map(|saved| saved.stamp)
            .all(|other| other.id != stamp.id)
    };
    let last = continued
        .iter()
        .flat_map(|saved| saved.stamp)
        .filter(is_proved)
        .max_by_key(|stamp| stamp.number);
    let last = last.unwrap_or_else(|| new_stamp(Purpose::Changes));
    // Two copies of a cluster that save at the same moment get different numbers, and then different ids.
    let now = Timestamp::now().as_microsecond().unsigned_abs();
    Stamp {
        number: now.max(last.number.saturating_add(1)),
        ..last
    }
}

pub async fn commit(client: &Client, stamp: Stamp) -> Result<()> {
    let request = ChangesRequest {
        stamp: Some(stamp),
        ..ChangesRequest::default()
    };
    Ok(calls::changes(client, &request, CALL_TIMEOUT)
        .await
        .map(drop)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(id: u64, number: u64) -> Saved {
        Saved {
            name: String::new(),
            bytes: number,
            stamp: Some(Stamp { id, number }).filter(|_| id > 0),
        }
    }

    #[test]
    fn only_one_history_has_a_latest_backup() {
        let choose = |backups: &[(&str, u64)]| {
            let named = |(&(cluster, id), number)| Saved {
                name: format!("20260101T00000{number}Z-{cluster}.db"),
                ..saved(id, number)
            };
            latest(&Vec::from_iter(backups.iter().zip(1..).map(named)))
                .ok()
                .map(|saved| saved.bytes)
        };
        assert_eq!(choose(&[("a", 0), ("a", 1), ("a", 1), ("a", 0)]), Some(4));
        assert_eq!(choose(&[("a", 1), ("b", 1), ("b", 1)]), Some(3));
        assert_eq!(choose(&[("a", 1), ("b", 1)]), None);
        assert_eq!(choose(&[("a", 1), ("b", 2), ("b", 2)]), None);
        assert_eq!(choose(&[("a", 1), ("a", 2)]), None);
        assert_eq!(choose(&[("a", 0), ("b", 0)]), None);
    }

    #[test]
    fn a_new_stamp_never_proves_a_backup_with_lost_writes() {
        assert_eq!(next_stamp(&[saved(1, 1)], &[saved(2, 2)]).id, 1);
        assert_ne!(next_stamp(&[saved(1, 1)], &[saved(1, 2)]).id, 1);
        assert_eq!(next_stamp(&[saved(1, u64::MAX - 1)], &[]).number, u64::MAX);
    }

    #[test]
    fn a_file_that_a_person_has_named_belongs_to_no_cluster() {
        assert_eq!(cluster_of("20260101T000000Z-b2.db"), Some("b2"));
        assert_eq!(cluster_of("20260101T000000Z-b2.db.zst"), Some("b2"));
        assert_eq!(cluster_of("before-b2.db"), None);
    }

    #[test]
    fn a_survivor_does_not_replace_the_backups_of_its_cluster() {
        assert!(has_majority(
            &[MemberId(1), MemberId(2), MemberId(3)],
            &[MemberId(1), MemberId(2), MemberId(4)]
        ));
        assert!(has_majority(
            &[MemberId(1)],
            &[MemberId(1), MemberId(2), MemberId(3)]
        ));
        assert!(!has_majority(
            &[MemberId(1), MemberId(2), MemberId(3)],
            &[MemberId(3), MemberId(4), MemberId(5)]
        ));
        assert!(!has_majority(&[MemberId(1), MemberId(2)], &[MemberId(1)]));
        assert!(!has_majority(&[], &[MemberId(1)]));
    }
}
