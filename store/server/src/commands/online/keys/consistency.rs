//! `--consistency`: whether a read needs a quorum.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::ValueEnum;
use mainstay_client::kv::Get;
use mainstay_client::watch::WatchBuilder;
use mainstay_client::{Client, Error};
use mainstay_connect::Server;

use crate::commands::online;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Consistency {
    #[value(name = "l", alias = "linearizable")]
    Linearizable,
    #[value(name = "s", alias = "serializable")]
    Serializable,
}

impl Consistency {
    pub async fn reach(self, server: &Server, store: Option<&str>) -> Result<Client> {
        let (Consistency::Serializable, Some(name)) = (self, store) else {
            let reached = online::reach(server, store).await;
            return reached.map_err(|error| self.explain(error));
        };
        // etcd would answer for its only store. The list of stores needs a quorum, so another call that etcd lacks finds that out.
        let client = server.reach().await?.in_store(name);
        let sample = client.maintenance().top(Duration::ZERO, 0).await;
        sample.with_context(|| format!("cannot read the store {name:?}"))?;
        Ok(client)
    }

    pub fn of_read(self, get: Get) -> Get {
        match self {
            Consistency::Linearizable => get,
            Consistency::Serializable => get.serializable(),
        }
    }

    pub fn of_watch(self, watch: WatchBuilder) -> WatchBuilder {
        match self {
            Consistency::Linearizable => watch,
            Consistency::Serializable => watch.without_leader(),
        }
    }

    /// Adds the way to read without a quorum, if the lack of one can be the cause.
    pub fn explain(self, error: anyhow::Error) -> anyhow::Error {
        let is_unanswered = error.downcast_ref().is_some_and(Error::is_unavailable);
        match is_unanswered && self == Consistency::Linearizable {
            true => anyhow!(
                "{error:#}; if the cluster has no quorum, `--consistency s` reads from one member alone"
            ),
            false => error,
        }
    }
}
