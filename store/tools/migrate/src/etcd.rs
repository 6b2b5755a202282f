//! An etcd as the source.

mod alarms;
mod members;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_bbolt::version::{Series, series};
use mainstay_client::maintenance::{Alarm, Status};
use mainstay_client::{Builder, Client, Error};
use mainstay_connect::Server;

pub use self::members::{Members, Roster};
use crate::calls::{Failure, etcd as calls};
use crate::store::SOURCE;

/// Earlier versions cannot say whether their users have changed.
const VERSION_MIN: Series = (3, 5);

#[derive(Clone)]
pub struct Etcd {
    pub client: Client,
    /// Of one member, when the command began.
    pub status: Status,
    credentials: Builder,
    pub endpoints: Vec<String>,
    uses_tls: bool,
}

impl Etcd {
    /// Fails unless the source is an etcd from which a migration can work, and the user is its root.
    pub async fn connect(client: Client, credentials: Builder, server: &Server) -> Result<Etcd> {
        let status = client.maintenance().status().await.map_err(explain)?;
        ensure!(
            series(&status.version) >= Some(VERSION_MIN),
            "the source has version {:?}, but a live migration needs etcd 3.5 or later; upgrade it, or use --import-etcd-data",
            status.version
        );
        client
            .access()
            .users()
            .await
            .map_err(|error| match Failure::of(&error) {
                Failure::Unavailable => anyhow::Error::new(error).context(format!(
                    "the member {:x} of etcd still runs, but has no quorum",
                    status.member_id
                )),
                _ => explain(error),
            })?;
        match client.stores().list().await {
            Ok(_) => bail!(
                "the source runs a release of Mainstay that is too old for this command; upgrade it first"
            ),
            Err(error) if error.is_unimplemented() => {}
            Err(error) => return Err(explain(error)),
        }
        Ok(Etcd {
            client,
            status,
            credentials,
            endpoints: server.endpoints(),
            uses_tls: server.uses_tls(),
        })
    }

    pub async fn alarms(&self) -> Result<Vec<Alarm>> {
        self.client.maintenance().alarms().await.map_err(explain)
    }

    pub async fn is_fenced(&self) -> Result<bool> {
        calls::is_fenced(&self.client).await.context(SOURCE)
    }

    pub async fn users_version(&self) -> Result<Option<u64>> {
        let found = calls::users_version(&self.client).await.context(SOURCE)?;
        Ok(found.map(|(_, version)| version))
    }

    /// A watch from an old revision would tell the number, but etcd would read its whole history if that is not compacted.
    pub async fn compact_revision(&self, known: i64) -> Result<i64, Error> {
        let mut compacted = known.max(1);
        if !self.is_compacted(compacted).await? {
            return Ok(known);
        }
        let mut readable = self.client.get([0]).count_only().await?.revision;
        while readable - compacted > 1 {
            let middle = compacted.midpoint(readable);
            match self.is_compacted(middle).await? {
                true => compacted = middle,
                false => readable = middle,
            }
        }
        Ok(compacted + 1)
    }

    async fn is_compacted(&self, revision: i64) -> Result<bool, Error> {
        let read = self
            .client
            .get([0])
            .count_only()
            .serializable()
            .at_revision(revision)
            .await;
        match read.as_ref().map_err(Failure::of) {
            Err(Failure::Compacted) => Ok(true),
            Err(Failure::FutureRevision) => Ok(false),
            _ => read.map(|_| false),
        }
    }
}

pub fn explain(error: Error) -> anyhow::Error {
    let context = match &error {
        error if error.is_denied() => {
            "the source needs a user with the role root, in --from-user or --from-cert"
        }
        error if error.is_unimplemented() => {
            "the source has only a part of etcd's API, like kine, so it cannot move"
        }
        _ => SOURCE,
    };
    anyhow::Error::new(error).context(context)
}
