//! Finds what would block a move, or behave differently afterwards.

mod accepted;
mod clients;
mod flags;
mod limits;
mod load;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_bbolt::version;
use mainstay_cli::text;
use mainstay_client::maintenance::AlarmKind;
use mainstay_proto::admin::{CheckRequest, CheckResponse, DescribeRequest, standby_state::Phase};

pub use self::accepted::Accepted;
use self::accepted::unreachable;
pub use self::limits::settings_of;
use crate::calls;
use crate::etcd::{Members, explain};
use crate::fence::Fence;
use crate::report::{Waiting, say};
use crate::source::Source;
use crate::store::{OLD_TARGET, SOURCE, Store, TARGET, View};
use crate::{Target, compare, members, users};

const DEFAULT_QUOTA_BYTES: i64 = 2 << 30;

pub struct Findings<'a> {
    pub source: &'a Source,
    pub target: &'a Target,
    /// `None` if the source is Mainstay.
    pub members: Option<Members>,
    has_auth: bool,
    pub blockers: BTreeSet<String>,
    pub notes: BTreeSet<String>,
}

fn size(bytes: i64) -> String {
    text::size(bytes.max(0).unsigned_abs())
}

impl<'a> Findings<'a> {
    pub async fn new(source: &'a Source, target: &'a Target) -> Result<Findings<'a>> {
        let members = match source {
            Source::Etcd(etcd) => Some(etcd.members().await?),
            Source::Mainstay(_) => None,
        };
        let has_auth = source
            .client()
            .access()
            .status()
            .await
            .context(SOURCE)?
            .enabled;
        Ok(Findings {
            source,
            target,
            members,
            has_auth,
            blockers: BTreeSet::new(),
            notes: BTreeSet::new(),
        })
    }

    fn block(&mut self, reason: String) {
        self.blockers.insert(reason);
    }

    fn note(&mut self, note: String) {
        if self.notes.insert(note.clone()) {
            say(format_args!("note: {note}"));
        }
    }

    /// Fails if something blocks the move.
    pub fn report(&self) -> Result<()> {
        ensure!(
            self.blockers.is_empty(),
            "the move is blocked: {}",
            Vec::from_iter(self.blockers.iter().map(String::as_str)).join(". Also, ")
        );
        Ok(())
    }

    /// Repeats a check while a cluster is unavailable.
    pub async fn persist<T>(&mut self, check: impl AsyncFn(&mut Self) -> Result<T>) -> Result<T> {
        let mut waiting = Waiting::default();
        loop {
            match check(self).await {
                Ok(value) => return Ok(value),
                Err(error) => waiting.after(error).await?,
            }
        }
    }

    async fn ask_target(&self, request: CheckRequest) -> Result<CheckResponse> {
        let offer = calls::check(&self.target.client, &request)
            .await
            .context(TARGET)?;
        ensure!(offer.compacts.is_some(), OLD_TARGET);
        Ok(offer)
    }

    /// `fence` is that of the standby, or 0.
    async fn of_source(&mut self, fence: u64) -> Result<()> {
        match self.source {
            Source::Etcd(etcd) => {
                let alarms = etcd.alarms().await?;
                let is_own = |id: u64| fence != 0 && id == fence;
                let is_fenced = alarms.iter().any(|alarm| is_own(alarm.member_id));
                for alarm in alarms.iter().filter(|alarm| !is_own(alarm.member_id)) {
                    match alarm.kind {
                        AlarmKind::NoSpace if is_fenced => {}
                        AlarmKind::NoSpace => self.block("the source has the alarm NOSPACE; free space and disarm it".to_owned()),
                        _ => self.block("the source has the alarm CORRUPT: it is damaged, or fenced for another standby".to_owned()),
                    }
                }
            }
            Source::Mainstay(store) => {
                let view = store.view().await?;
                if view.state.is_standby() && !Fence::is_of(view.state, fence) {
                    self.block("the source is a standby itself, or is closed for another move; check the direction. If no copy serves after a restore, run `migrate open` at the one with the last writes".to_owned());
                }
                let is_corrupt = |state: &&String| state.ends_with("CORRUPT");
                for alarm in view
                    .store
                    .alarms
                    .iter()
                    .chain(view.store.reached_limits.iter().filter(is_corrupt))
                {
                    self.block(format!("the source has the alarm {alarm}"));
                }
            }
        }
        Ok(())
    }

    /// Begins a backup. Its first piece has the storage version, which can be older than etcd's program.
    async fn of_storage_version(&mut self) -> Result<()> {
        let Source::Etcd(etcd) = self.source else {
            return Ok(());
        };
        let mut backup = etcd
            .client
            .maintenance()
            .snapshot()
            .await
            .map_err(explain)?;
        backup.next().await.map_err(explain)?;
        if let Err(error) = version::check(backup.version()) {
            self.block(format!(
                "the data of the source cannot be imported: {error}"
            ));
        }
        Ok(())
    }

    /// Returns the bytes of the source that would count for a quota. For etcd, this is an estimate.
    async fn of_source_without_standby(&mut self) -> Result<i64> {
        self.of_source(0).await?;
        self.of_storage_version().await?;
        self.of_clients().await?;
        if let Some(note) = self.members.as_ref().and_then(unreachable) {
            self.note(note);
        }
        Ok(match self.source {
            Source::Etcd(etcd) => etcd.status.db_size_in_use,
            Source::Mainstay(store) => store.view().await?.store.bytes,
        })
    }

    pub async fn of_new_cluster(&mut self) -> Result<()> {
        let bytes = self.of_source_without_standby().await?;
        if bytes + bytes / 4 > DEFAULT_QUOTA_BYTES {
            self.note(format!("the source has {}; the new members need a higher --quota-backend-bytes, which is 2 GiB by default", size(bytes)));
        }
        Ok(())
    }

    /// Whether this store may follow the source.
    pub async fn of_pair(&mut self, standby: &Store, view: &View) -> Result<()> {
        self.ask_target(CheckRequest::default()).await?;
        let of_source = match self.source {
            Source::Mainstay(store) => {
                let state = store.view().await?.state;
                ensure!(
                    (store.cluster, store.id, state) != (standby.cluster, standby.id, view.state),
                    "the source and the target are the same"
                );
                Some(state)
            }
            Source::Etcd(_) => None,
        };
        // After `migrate back`, the fence is 0, and only the data tells whether the source is the successor.
        let is_successor = view.state.fence == 0
            || of_source
                .is_some_and(|state| !state.is_standby() && state.fence == view.state.fence);
        match view.state.phase() {
            Phase::Serving => bail!(
                "the target is no standby: it serves its clients. Choose a new store with --store, or restore a new cluster with --standby"
            ),
            Phase::Closed if !is_successor => bail!(
                "the target is fenced for a switch away from it; finish or cancel that switch. If its successor was opened by force, use `migrate run --refill`"
            ),
            _ => self.of_source(view.state.fence).await?,
        }
        self.report()?;
        compare::origin(self.source, standby, view).await?;
        // Under a fence, clients wait, and an earlier command has compared them.
        if !view.state.follows()
            || !Fence::read(self.source, view.state.fence)
                .await?
                .was_raised()
        {
            users::compare(self.source, standby).await?;
        }
        Ok(())
    }

    /// It sees only what the standby has copied.
    pub async fn of_values(&mut self, standby: &Store, accepted: Accepted) -> Result<()> {
        if !accepted.accept_large_values {
            let offer = self.ask_target(CheckRequest::default()).await?;
            let request = DescribeRequest {
                with_largest_key: true,
                ..DescribeRequest::default()
            };
            let largest = standby
                .describe(request)
                .await?
                .details
                .largest_key
                .unwrap_or_default();
            self.of_largest_key(
                &largest,
                &offer,
                "give `migrate switch` the flag --accept-large-values",
            );
        }
        Ok(())
    }

    /// Whether the standby could serve the clients of the source now.
    pub async fn of_switch(
        &mut self,
        standby: &Store,
        view: &View,
        accepted: Accepted,
    ) -> Result<()> {
        self.of_clients().await?;
        self.blockers
            .extend(accepted.of_target(members::missing(standby).await?));
        self.blockers.extend(
            self.members
                .as_ref()
                .and_then(|members| accepted.of_members(members)),
        );
        if let Source::Mainstay(store) = self.source {
            self.blockers
                .extend(accepted.of_clients(&store.view().await?, view));
        }
        // Without --enable-v2, etcd has no such page.
        if let (Some(members), false) = (&self.members, accepted.accept_v2_keys)
            && let Ok(pages) = members.pages("/v2/keys").await
            && pages.iter().any(|page| page.contains("\"nodes\""))
        {
            self.block("etcd has keys of its v2 API, which Mainstay does not have; move their clients to v3, and give `migrate switch` the flag --accept-v2-keys".to_owned());
        }
        if let (Source::Etcd(etcd), true) = (self.source, self.has_auth) {
            let users = etcd.client.access().users().await.context(SOURCE)?;
            self.blockers.extend(accepted.of_users(&users, view));
        }
        let offer = self.ask_target(CheckRequest::default()).await?;
        self.of_flags(&offer, &settings_of(view)).await?;
        self.of_standby_limits(view, offer.free_bytes).await
    }
}
