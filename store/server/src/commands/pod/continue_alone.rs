//! `mainstay pod continue-alone`: tells the member of this pod to drop the other members, which then join it again.
//!
//! Members that are only down could come back and continue the old cluster. So a member counts as lost only if it says
//! that its volume is empty.

use anyhow::{Result, bail, ensure};
use mainstay_intent::{Intent, Mode};

use super::config::Config;
use super::setup_port::Connection;
use super::volume::Volume;

pub async fn run(config: &Config) -> Result<()> {
    let (own, dialler) = (config.own_member()?, config.dialler()?);
    let known = own.cluster(&dialler).await?;
    let voters = Vec::from_iter(known.members.iter().filter(|row| row.is_voter));
    let (mut lost, mut newer) = (0, None);
    for member in config.members.iter().filter(|it| it.name != own.name) {
        if let Ok(connection) = Connection::to_empty(member, &dialler).await {
            connection.close().await?;
            let url = &member.peer_url;
            lost += usize::from(voters.iter().any(|row| row.peer_urls.contains(url)));
        } else if let Ok(other) = member.cluster(&dialler).await
            && other.applied_index > known.applied_index
        {
            newer = Some(&member.name);
        }
    }
    let count = voters.len();
    ensure!(
        is_quorum_lost(count, lost),
        "{lost} of {count} members have an empty volume, so the others can still form a quorum; start them, or delete \
         the volumes that are lost"
    );
    if let Some(name) = newer {
        bail!("{name} has newer data; run this command there");
    }
    let volume = Volume(&config.volume);
    volume.write_intent(&Intent {
        mode: Mode::ForceNew,
        incarnation: volume.read_intent()?.incarnation.saturating_add(1),
        ..Intent::default()
    })?;
    println!("{} continues alone, and the others join it", own.name);
    Ok(())
}

fn is_quorum_lost(voters: usize, lost: usize) -> bool {
    lost > 0 && voters.saturating_sub(lost) <= voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quorum_is_lost_only_without_a_majority() {
        for (voters, enough) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)] {
            assert!(is_quorum_lost(voters, enough));
            assert!(!is_quorum_lost(voters, enough - 1));
        }
    }
}
