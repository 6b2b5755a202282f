//! Determines which member of which cluster this process is: from its data directory, from the initial cluster, or
//! by asking a running cluster that has added the member.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use mainstay_raft::{
    Dialler, Force, Identity, InitialCluster, JoinError, Peer, identity, join, rehearsal_id,
};

use super::{discovery, first_start};
use crate::data_dir::DataDir;
use crate::flags::cluster::{self, Members};
use crate::settings::{Discovery, Settings};

/// File in the member's directory with the initial cluster: one line with the members, then the token. A member
/// that has not formed its cluster yet continues with this list, as in etcd, unless the flags name several members.
pub const INITIAL_CLUSTER: &str = "initial-cluster";

const REMOVED_AND_FORCED: &str = "this member was removed from its cluster, so it cannot be forced. To use its data, save it with \
    `mainstay snapshot save FILE --data-dir DIR`, and restore that backup";

/// The member in the data directory.
pub enum LocalMember {
    Active(ActiveMember),
    /// The member was removed from its cluster, so its data is no longer used.
    Removed(Identity),
}

#[derive(Clone, Debug)]
pub struct ActiveMember {
    pub identity: Identity,
    /// Whether the member was added to a running cluster.
    pub joined: bool,
    /// Used only while the log is empty.
    pub initial_cluster: InitialCluster,
}

#[derive(Debug, thiserror::Error)]
pub enum LocalMemberError {
    /// The running cluster does not have this member, or has it with other URLs.
    #[error(transparent)]
    Refused(#[from] JoinError),
    #[error("{0:#}")]
    Other(#[from] anyhow::Error),
}

/// Loads the identity from the directory, or creates it. With `--initial-cluster-state=existing`, asks the other
/// members for the identity.
pub async fn determine(
    settings: &Settings,
    dir: &DataDir,
    dialler: &Dialler,
) -> Result<LocalMember, LocalMemberError> {
    let saved = identity::load(&dir.member).context("identity")?;
    // With an intent file, the list of initial members is not saved: the operator can give another list at each start.
    let use_saved_list = settings.intent_file.is_none();
    if let Some(saved) = saved {
        let is_revived = settings.force.is_some() && identity::is_split_off(&dir.member);
        if saved.removed && !is_revived {
            if matches!(settings.force, Some(Force::Rehearsal | Force::Failover)) {
                return Err(anyhow::Error::msg(REMOVED_AND_FORCED).into());
            }
            return Ok(LocalMember::Removed(saved.identity));
        }
        // The forced start saves the new id, once it is sure to go ahead.
        let cluster = match settings.force {
            Some(Force::Rehearsal) => rehearsal_id(),
            _ => saved.identity.cluster,
        };
        let saved_list = if use_saved_list {
            load_initial(dir)?
        } else {
            None
        };
        return Ok(LocalMember::Active(ActiveMember {
            identity: Identity {
                cluster,
                ..saved.identity
            },
            joined: saved.joined,
            initial_cluster: saved_list.unwrap_or_else(|| initial_cluster(settings, None)),
        }));
    }
    let members = match &settings.discovery {
        Some(discovery) => Some(discovery::members(discovery, settings, &dialler.resolver).await?),
        None => None,
    };
    let is_from_flags = members.is_none();
    let initial = initial_cluster(settings, members);
    let joined = settings.join;
    let identity = match joined {
        true => join(&initial, &settings.name, dialler).await?,
        false => {
            if is_from_flags && use_saved_list {
                let advertised = &settings.advertised_peer_urls;
                let listed = &settings.initial_cluster;
                cluster::check_resolved_urls(
                    &settings.name,
                    listed,
                    advertised,
                    &settings.listen_peer,
                    &dialler.resolver,
                )
                .await?;
            }
            let identity = initial.identity(&settings.name);
            identity.context("initial cluster")?
        }
    };
    // A registry of members remembers this identity, and with an intent the operator decides.
    if is_from_flags && use_saved_list && !joined {
        first_start::begin(dir)?;
    }
    if use_saved_list {
        save_initial(dir, &initial)?;
    }
    identity::save(&dir.member, identity, joined).context("identity")?;
    Ok(LocalMember::Active(ActiveMember {
        identity,
        joined,
        initial_cluster: initial,
    }))
}

/// The initial cluster with the discovered members, or else with those of the flags.
pub fn initial_cluster(settings: &Settings, discovered: Option<Members>) -> InitialCluster {
    let members = discovered.unwrap_or_else(|| settings.initial_cluster.clone());
    let token = match &settings.discovery {
        Some(Discovery::Registry(registry)) => &registry.token,
        _ => &settings.initial_cluster_token,
    };
    InitialCluster {
        members: peers(members),
        token: token.clone(),
    }
}

fn save_initial(dir: &DataDir, initial: &InitialCluster) -> Result<()> {
    let entries: Vec<String> = initial
        .members
        .iter()
        .flat_map(|peer| {
            let urls = peer.peer_urls.iter();
            urls.map(move |url| format!("{}={url}", peer.name))
        })
        .collect();
    let text = format!("{}\n{}", entries.join(","), initial.token);
    let path = dir.member.join(INITIAL_CLUSTER);
    fs::write(&path, text).context(INITIAL_CLUSTER)?;
    // The identity is saved next. After a power cut, it must not exist without this list.
    let synced = fs::File::open(&path).and_then(|file| file.sync_all());
    synced.context(INITIAL_CLUSTER)
}

fn load_initial(dir: &DataDir) -> Result<Option<InitialCluster>> {
    let path = dir.member.join(INITIAL_CLUSTER);
    let advice = || {
        format!(
            "{} is damaged; delete it to use --initial-cluster",
            path.display()
        )
    };
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).context(INITIAL_CLUSTER),
    };
    let (members, token) = text.split_once('\n').unwrap_or((&text, ""));
    let members = cluster::parse(members).map_err(anyhow::Error::msg);
    Ok(Some(InitialCluster {
        members: peers(members.with_context(advice)?),
        token: token.to_owned(),
    }))
}

fn peers(members: Members) -> Vec<Peer> {
    let members = members.into_iter().map(|(name, peer_urls)| Peer {
        name,
        peer_urls,
        joining: false,
        lasting: false,
    });
    members.collect()
}
