//! One store of a Mainstay cluster, as the target or as the source of a migration.

use std::hash::Hasher;

use anyhow::{Context as _, Result, bail, ensure};
use fnv::FnvHasher;
use mainstay_client::Client;
use mainstay_proto::admin::{
    DescribeRequest, DescribeResponse, ReplayRequest, SetStandbyRequest, StandbyState, Users,
};
use mainstay_proto::phases::Step;

use crate::Target;
use crate::calls::{self, CallError, Failure};

pub const DEFAULT: &str = "default";
pub const TARGET: &str = "the target";
pub const SOURCE: &str = "the source";
pub const OLD_TARGET: &str =
    "the target runs a release that is too old for this command; upgrade it first";

/// A name is not an identity, so each call checks the ids.
#[derive(Clone)]
pub struct Store {
    pub client: Client,
    /// Reads the keys of the store, even while it is a standby.
    pub visitor: Client,
    pub name: String,
    pub id: u64,
    pub cluster: u64,
    role: &'static str,
}

/// A store at one moment.
pub struct View {
    pub state: StandbyState,
    pub store: mainstay_proto::admin::Store,
    pub details: DescribeResponse,
}

/// The state after a step, with a new version.
pub fn next(state: StandbyState, step: Step) -> Result<StandbyState> {
    let phase = state.phase().as_str_name();
    let next = state.after(step, rand::random_range(1..u64::MAX));
    next.with_context(|| format!("the phase {phase} does not allow this; see `migrate status`"))
}

/// It is stored, so it must be the same in every release.
pub fn digest(text: &str) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(text.as_bytes());
    hasher.finish()
}

pub fn identity(cluster: u64, store: u64) -> u64 {
    digest(&format!("{cluster}/{store}"))
}

impl Target {
    pub(crate) fn name(&self) -> &str {
        self.store.as_deref().unwrap_or(DEFAULT)
    }

    pub(crate) async fn find(&self) -> Result<Option<Store>> {
        match Store::find(&self.client, self.name(), TARGET).await {
            Err(CallError { error, .. }) if error.is_unimplemented() => bail!(
                "the target is etcd, or a release of Mainstay that is too old; check --endpoints"
            ),
            found => found.context(TARGET),
        }
    }

    pub(crate) async fn get(&self) -> Result<Store> {
        let store = self.find().await?.with_context(|| {
            format!(
                "the target has no store {:?}; `migrate run` creates it",
                self.name()
            )
        })?;
        if self.store.is_none() {
            store.ensure_is_only_store("--store").await?;
        }
        Ok(store)
    }
}

impl Store {
    pub async fn find(
        client: &Client,
        name: &str,
        role: &'static str,
    ) -> Result<Option<Store>, CallError> {
        let found = match calls::describe(
            client,
            &DescribeRequest {
                store: name.to_owned(),
                ..DescribeRequest::default()
            },
        )
        .await
        {
            Err(error) if error.failure == Failure::NoSuchStore => return Ok(None),
            found => found?,
        };
        let id = found.store.unwrap_or_default().id;
        Ok(Some(Store {
            client: client.clone(),
            visitor: client.in_store(&format!("{name}#{id}")),
            name: name.to_owned(),
            id,
            cluster: found.header.unwrap_or_default().cluster_id,
            role,
        }))
    }

    pub async fn view(&self) -> Result<View> {
        self.describe(DescribeRequest::default()).await
    }

    pub async fn view_with_leases(&self) -> Result<View> {
        self.describe(DescribeRequest {
            with_leases: true,
            ..DescribeRequest::default()
        })
        .await
    }

    pub async fn users(&self) -> Result<Users> {
        let view = self
            .describe(DescribeRequest {
                with_users: true,
                ..DescribeRequest::default()
            })
            .await?;
        view.details
            .users
            .context("a member has not told its users")
    }

    pub async fn describe(&self, parts: DescribeRequest) -> Result<View> {
        let mut details = calls::describe(
            &self.client,
            &DescribeRequest {
                store: self.name.clone(),
                ..parts
            },
        )
        .await
        .context(self.role)?;
        let store = details.store.take().unwrap_or_default();
        ensure!(
            (details.header.unwrap_or_default().cluster_id, store.id) == (self.cluster, self.id),
            "{} was restored or replaced, or its endpoints belong to two clusters",
            self.role
        );
        Ok(View {
            state: details.state.unwrap_or_default(),
            store,
            details,
        })
    }

    /// Fails unless the store has the state `old`.
    pub async fn step(&self, old: StandbyState, step: Step) -> Result<StandbyState> {
        self.set(old, next(old, step)?).await
    }

    /// Like [`Store::step`], but it can be repeated.
    pub async fn set(&self, old: StandbyState, new: StandbyState) -> Result<StandbyState> {
        self.set_at(old, new, 0).await
    }

    /// Like [`Store::set`], and fails unless the store has this revision.
    pub async fn set_at(
        &self,
        old: StandbyState,
        new: StandbyState,
        revision: i64,
    ) -> Result<StandbyState> {
        let request = SetStandbyRequest {
            store: self.id,
            version: old.version,
            state: Some(new),
            revision,
            raised_state: None,
        };
        calls::set_standby(&self.client, request)
            .await
            .context(self.role)?;
        Ok(new)
    }

    /// Returns the revision of the standby.
    pub async fn replay(&self, state: StandbyState, changes: ReplayRequest) -> Result<i64> {
        let request = ReplayRequest {
            store: self.id,
            version: state.version,
            ..changes
        };
        calls::replay(&self.client, &request)
            .await
            .context(self.role)
    }

    /// A forgotten flag must not select the default store of a host.
    pub async fn ensure_is_only_store(&self, flag: &str) -> Result<()> {
        let others = self.client.stores().list().await.context(self.role)?;
        ensure!(
            // During a refill, the list has the new data of the default store.
            others.iter().all(|other| other.settings.name == DEFAULT),
            "{} has several stores; choose one with {flag}, which can be `default`",
            self.role
        );
        Ok(())
    }
}
