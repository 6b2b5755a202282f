//! Warns of what etcd and its client do in a switch. A move cannot change that.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use futures::{StreamExt, TryStreamExt, stream};

use super::Findings;
use crate::calls::etcd::{keys_of_lease, lease_ids};
use crate::source::Source;
use crate::store::SOURCE;

const SAMPLED_LEASES: usize = 2000;
const CALLS_MAX: usize = 16;
const NAMED_LOCKS: usize = 5;

impl Findings<'_> {
    pub(super) async fn of_clients(&mut self) -> Result<()> {
        if self.has_auth {
            self.note("tokens are not copied, so clients with a password log in again. Each member needs about 0.1 s of a core for each user, so with many users, short leases can end".to_owned());
        }
        if self.source.compact_revision(0).await? > 1 {
            self.note("as after a restart, a watch without an event since the last compaction ends with `compacted`, and so does a waiting Lock or Campaign".to_owned());
        }
        let (Source::Etcd(etcd), Some(members)) = (self.source, &self.members) else {
            return Ok(());
        };
        let or_full = if members.may_have_3_5 {
            " or `database space exceeded`"
        } else {
            ""
        };
        if etcd.endpoints.len() < members.clients.len() {
            self.note("--from-endpoints lacks members of etcd; after the switch, `migrate status` sees only those that it names".to_owned());
        }
        self.note(format!("during the switch, writes to etcd fail with `corrupt cluster`{or_full}, and clients must repeat them. Its /health fails too, so a load balancer may drop it"));

        let list = etcd.client.cluster().members().await.context(SOURCE)?;
        for learner in list.members.iter().filter(|member| member.is_learner) {
            self.note(format!(
                "the stop command must also stop the learner at {:?}",
                learner.peer_urls
            ));
        }

        // The key of a lock or an election ends with the id of its lease.
        let locks_of = async |id: i64| {
            let suffix = format!("/{id:x}");
            let keys = keys_of_lease(&etcd.client, id).await.context(SOURCE)?;
            let names = keys
                .iter()
                .filter_map(|key| key.strip_suffix(suffix.as_bytes()));
            anyhow::Ok(BTreeSet::from_iter(
                names.map(|name| String::from_utf8_lossy(name).into_owned()),
            ))
        };
        let ids = lease_ids(&etcd.client).await.context(SOURCE)?;
        let locks = stream::iter(ids)
            .take(SAMPLED_LEASES)
            .map(locks_of)
            .buffer_unordered(CALLS_MAX)
            .try_concat()
            .await?;
        if !locks.is_empty() {
            let names = Vec::from_iter(locks.iter().take(NAMED_LOCKS));
            self.note(format!("the source has locks or elections, such as {names:?}. A program that does not repeat a failed Unlock or Resign keeps its lock until its lease ends, so pause such programs, or look for stuck locks afterwards"));
        }
        Ok(())
    }
}
