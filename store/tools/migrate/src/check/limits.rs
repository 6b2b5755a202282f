//! Compares what the source needs with the limits of its new home.

use anyhow::{Context as _, Result};
use mainstay_client::stores::StoreSettings;
use mainstay_proto::admin::CheckRequest;

use super::accepted::is_owner;
use super::load::Load;
use super::{Findings, size};
use crate::Limits;
use crate::calls::etcd::lease_ids;
use crate::copy::Backup;
use crate::source::Source;
use crate::store::{DEFAULT, SOURCE, View};

/// The memory of a key, without its name, and of a lease. The index needs a quarter more than its content.
const KEY_BYTES: i64 = 52;
const LEASE_BYTES: i64 = 200;
/// Those of `run` and `switch`.
const OWN_WATCHERS: i64 = 2;
const SAMPLED_KEYS: i64 = 10_000;
const HASHES_PER_CALL: usize = 1000;
/// The states of `store list` in which a store would refuse some of the source's clients.
const BLOCKING_STATES: [&str; 6] = [
    "NOSPACE",
    "CORRUPT",
    "CLUSTER-FULL",
    "CLUSTER-CORRUPT",
    "OVER-MEMORY",
    "COSTLY-PASSWORD",
];

/// A limit that is not above 0 is none.
fn exceeds(amount: i64, limit: i64) -> bool {
    limit > 0 && amount >= limit
}

pub fn settings_of(view: &View) -> StoreSettings {
    view.store.settings.clone().unwrap_or_default().into()
}

impl Findings<'_> {
    /// Returns the settings of the store: those of the source, the user's choices, and the target's defaults.
    pub async fn of_new_store(&mut self, limits: Limits<'_>) -> Result<StoreSettings> {
        let bytes = self.of_source_without_standby().await?;
        let mut inherited = match self.source {
            Source::Mainstay(store) => settings_of(&store.view().await?),
            Source::Etcd(_) => StoreSettings::default(),
        };
        if inherited.name != self.target.name() {
            self.target.name().clone_into(&mut inherited.name);
            inherited.clients.clear();
        }
        let offer = self
            .ask_target(CheckRequest {
                settings: Some(limits(inherited).into()),
                ..CheckRequest::default()
            })
            .await?;
        let settings: StoreSettings = offer.settings.clone().unwrap_or_default().into();
        self.of_flags(&offer, &settings).await?;
        self.of_size(
            "the rest of the target's --quota-backend-bytes",
            bytes,
            offer.free_bytes.max(1),
        );
        self.of_store(&settings, bytes, self.memory_of_source().await?)
            .await?;
        Ok(settings)
    }

    /// A store has both copies for a time. For a whole cluster, only the new one counts.
    pub async fn of_refill(&mut self, view: &View) -> Result<()> {
        let bytes = self.of_source_without_standby().await?;
        let (settings, replaced_bytes) = match self.target.name() {
            DEFAULT => (None, view.store.bytes),
            _ => (view.store.settings.clone(), 0),
        };
        let offer = self
            .ask_target(CheckRequest {
                settings,
                ..CheckRequest::default()
            })
            .await?;
        let limits = settings_of(view);
        self.of_size("the store's --quota", bytes, limits.quota_bytes);
        if limits.memory_bytes > 0 {
            self.of_size(
                "the store's --memory",
                self.memory_of_source().await?,
                limits.memory_bytes,
            );
        }
        let room = offer.free_bytes.saturating_add(replaced_bytes).max(1);
        self.of_size(
            "the rest of the target's --quota-backend-bytes",
            bytes,
            room,
        );
        Ok(())
    }

    pub(super) async fn of_standby_limits(&mut self, view: &View, free_bytes: i64) -> Result<()> {
        for state in view
            .store
            .reached_limits
            .iter()
            .filter(|state| BLOCKING_STATES.contains(&state.as_str()))
        {
            self.block(format!("the standby has reached the limit {state}"));
        }
        let bytes = view.store.bytes;
        self.of_size(
            "its part of the target's --quota-backend-bytes",
            bytes,
            bytes.saturating_add(free_bytes).max(1),
        );
        match self.target.name() {
            DEFAULT => Ok(()),
            _ => {
                self.of_store(&settings_of(view), bytes, view.store.memory_bytes)
                    .await
            }
        }
    }

    /// A repeated command must not undo a `store update`.
    pub fn of_unused_limits(&mut self, view: &View, limits: Limits<'_>) {
        let mut wanted = limits(settings_of(view));
        wanted.clients.sort();
        if wanted != settings_of(view) {
            self.note("the standby exists, and keeps its clients and limits; change them with `store update`".to_owned());
        }
    }

    fn of_size(&mut self, limit_name: &str, bytes: i64, limit: i64) {
        let text = format!(
            "the data needs about {}, and {limit_name} is {}",
            size(bytes),
            size(limit)
        );
        if exceeds(bytes, limit) {
            self.block(text);
        } else if exceeds(bytes + bytes / 4, limit) {
            self.note(text);
        }
    }

    async fn of_store(
        &mut self,
        settings: &StoreSettings,
        bytes: i64,
        memory_bytes: i64,
    ) -> Result<()> {
        if settings.clients.is_empty() {
            self.block(
                "nobody could use the store; name the common name of a certificate with --client"
                    .to_owned(),
            );
        }
        self.of_size("the store's --quota", bytes, settings.quota_bytes);
        self.of_size("the store's --memory", memory_bytes, settings.memory_bytes);
        match (self.source, &self.members) {
            (Source::Mainstay(store), _) => self.of_lower_limits(&store.view().await?, settings),
            (Source::Etcd(_), Some(members)) => match Load::measure(members).await {
                Ok(load) => self.of_load(&load, settings),
                Err(reason) => self.note(format!("the rates and watchers of etcd are unknown, because its /metrics cannot be read: {reason}; compare them with the limits of the store")),
            },
            (Source::Etcd(_), None) => {}
        }
        Ok(())
    }

    fn of_load(&mut self, load: &Load, settings: &StoreSettings) {
        if exceeds(load.watchers - OWN_WATCHERS - 1, settings.watchers) {
            self.block(format!(
                "a member of the source has {} watchers, and the store's --watchers is {}",
                load.watchers, settings.watchers
            ));
        }
        for (what, rate, limit) in [
            ("requests", load.requests, settings.requests_per_second),
            ("bytes", load.bytes, settings.bytes_per_second),
        ] {
            if exceeds(rate, limit) {
                self.note(format!("a member of the source serves {rate} {what} a second, and the store's --{what}-per-second is {limit}, so clients would wait"));
            }
        }
    }

    fn of_lower_limits(&mut self, source: &View, new: &StoreSettings) {
        self.of_load(
            &Load {
                watchers: source.store.watchers,
                ..Load::default()
            },
            new,
        );
        let old = settings_of(source);
        if old.retention_seconds != new.retention_seconds {
            self.note(format!(
                "the store's --retention is {} s, and in the source {} s",
                new.retention_seconds, old.retention_seconds
            ));
        }
        for (flag, old, new) in [
            ("quota", old.quota_bytes, new.quota_bytes),
            ("memory", old.memory_bytes, new.memory_bytes),
            (
                "requests-per-second",
                old.requests_per_second,
                new.requests_per_second,
            ),
            (
                "bytes-per-second",
                old.bytes_per_second,
                new.bytes_per_second,
            ),
            ("watchers", old.watchers, new.watchers),
        ] {
            if new > 0 && !exceeds(new, old) {
                self.note(format!(
                    "the store's --{flag} is {new}, which is less than in the source"
                ));
            }
        }
    }

    async fn memory_of_source(&self) -> Result<i64> {
        let client = match self.source {
            Source::Mainstay(store) => return Ok(store.view().await?.store.memory_bytes),
            Source::Etcd(etcd) => &etcd.client,
        };
        let sample = client
            .get([0])
            .onwards()
            .keys_only()
            .limit(SAMPLED_KEYS)
            .await
            .context(SOURCE)?;
        let name_bytes =
            sample.kvs.iter().map(|kv| kv.key.len()).sum::<usize>() / sample.kvs.len().max(1);
        let leases = lease_ids(client).await.context(SOURCE)?.len();
        Ok(sample.count * (name_bytes as i64 + KEY_BYTES) * 5 / 4 + leases as i64 * LEASE_BYTES)
    }

    /// The target takes a backup in requests. Only a backup has the hashes of the passwords.
    pub async fn of_backup(&mut self, backup: &Backup, settings: &StoreSettings) -> Result<()> {
        let offer = self.ask_target(CheckRequest::default()).await?;
        self.of_largest_key(
            &backup.largest_key()?,
            &offer,
            "delete that key and compact",
        );
        if self.target.name() == DEFAULT {
            return Ok(());
        }
        let users = backup.users()?.users;
        for part in users.chunks(HASHES_PER_CALL) {
            let password_hashes = part.iter().map(|user| user.password.clone()).collect();
            let offer = self
                .ask_target(CheckRequest {
                    password_hashes,
                    settings: None,
                })
                .await?;
            for (user, _) in part
                .iter()
                .zip(offer.is_costly)
                .filter(|(_, is_costly)| *is_costly)
            {
                self.block(format!("the user {:?} could not log in, because its password costs more than the target's --max-store-password-cost", String::from_utf8_lossy(&user.name)));
            }
        }
        for client in &settings.clients {
            if self.has_auth && !is_owner(client) && users.iter().all(|user| user.name != client) {
                self.note(format!("the source has no user {client:?}, so the client with that certificate needs a password"));
            }
        }
        Ok(())
    }
}
