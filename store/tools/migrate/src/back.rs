//! Closes, opens or deletes a store without a look at another cluster.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use mainstay_cli::text::size;
use mainstay_client::maintenance::Snapshot;
use mainstay_proto::admin::{ExportClosedRequest, SetStandbyRequest, standby_state::Phase};
use mainstay_proto::phases::Step;
use tokio::time::sleep;

use crate::Target;
use crate::calls;
use crate::copy::BACKUP_SILENCE;
use crate::report::say;
use crate::signals::Signals;
use crate::store::{DEFAULT, Store, View, next};

/// `migrate run` tells the lag once a second.
const FOLLOWED_LAG: Duration = Duration::from_secs(4);
const ETCD_DEFAULT_QUOTA: u64 = 2 << 30;
const NOT_RAISED: &str = "the opening has not reported success; see `migrate status`";
const MAY_BE_CLOSED: &str = "the store may be closed; run `migrate back` again, or `migrate open`";

/// Closes the store, and passes its backup for etcd to `save`. `save` returns the size of the file. If it fails, it must
/// leave no file.
pub async fn back(target: &Target, save: impl AsyncFnOnce(Snapshot) -> Result<u64>) -> Result<()> {
    let store = target.get().await?;

    let view = store.view().await?;
    match view.state.phase() {
        Phase::Serving => {}
        Phase::Closed if view.state.fence == 0 => say(format_args!(
            "note: the store was closed earlier, at revision {}; if etcd has served since, this backup lacks its writes",
            view.store.revision
        )),
        _ => bail!(
            "the store is a standby, so another copy may have later writes; see `migrate status`"
        ),
    }
    let users = &view.details.argon2_users;
    ensure!(
        users.is_empty(),
        "etcd cannot verify the passwords of {users:?}; start the members with --password-hash=bcrypt, and set them again"
    );
    ensure!(
        view.store.alarms.is_empty(),
        "etcd would get the alarms {:?}; disarm them",
        view.store.alarms
    );
    calls::check(&store.client, &Default::default()).await?;
    let quota = match &view.store.settings {
        Some(settings) if settings.quota_bytes > 0 => settings.quota_bytes,
        _ => store.client.maintenance().status().await?.db_size_quota,
    };

    let mut signals = Signals::catch()?;
    let closed = store
        .step(view.state, Step::Close { fence: 0 })
        .await
        .context(MAY_BE_CLOSED)?;
    say("the store is closed, and refuses its clients");
    let export = async {
        let request = ExportClosedRequest {
            store: store.id,
            version: closed.version,
        };
        save(calls::export_closed(&store.client, request, BACKUP_SILENCE).await?).await
    };
    match signals.beside(export).await {
        Ok(bytes) => {
            ensure!(
                store.view().await.context(MAY_BE_CLOSED)?.state == closed,
                "another command has changed the store meanwhile; see `migrate status`"
            );
            quota_warning(bytes, quota).into_iter().for_each(say);
        }
        // etcd may run with the file of an earlier command.
        Err(error) if view.state.is_standby() => return Err(error.context(MAY_BE_CLOSED)),
        Err(error) => {
            store
                .step(closed, Step::Reopen)
                .await
                .with_context(|| format!("{error:#}; {MAY_BE_CLOSED}"))?;
            return Err(error.context("the backup has failed, and the store serves again"));
        }
    }
    Ok(())
}

/// etcd counts its whole file for the quota, which can be twice of what Mainstay counts. The user may give etcd the same
/// `quota`, or none.
fn quota_warning(file_bytes: u64, quota: i64) -> Option<String> {
    let given = u64::try_from(quota).ok().filter(|quota| *quota > 0);
    let smallest = given.unwrap_or(u64::MAX).min(ETCD_DEFAULT_QUOTA);
    (file_bytes > smallest / 5 * 4).then(|| {
        format!(
            "warning: etcd counts the whole file, {}, for its quota, and refuses writes above it. Start etcd with --quota-backend-bytes={}",
            size(file_bytes),
            file_bytes.saturating_mul(2)
        )
    })
}

#[derive(Clone, Copy, Debug, Args)]
pub struct OpenOptions {
    /// Without this flag, the command only says what could be lost.
    #[arg(long)]
    force: bool,
    /// Does not raise the revision, so watches continue. Use this only if no other copy has had a later revision.
    #[arg(long)]
    keep_revision: bool,
}

/// Opens a standby whose source or successor is gone. Nothing here can tell whether that copy has had later revisions.
pub async fn open(target: &Target, options: OpenOptions) -> Result<()> {
    let store = target.get().await?;
    let view = once_unfollowed(&store).await?;
    let revision = view.store.revision;
    let risk = match view.state.phase() {
        Phase::Serving => {
            say("the store serves already");
            return Ok(());
        }
        Phase::Complete => {
            "It has all that its source had when that was fenced. Make sure that the source is stopped or closed, and that nobody has lifted the fence or changed users"
        }
        Phase::Closed => {
            "It has served until it was closed. Make sure that no other copy has served since, or will"
        }
        Phase::Following | Phase::Switching => {
            "All later writes of its source would be lost. Make sure that the source never serves again"
        }
    };
    ensure!(
        options.force,
        "the standby has revision {revision}. {risk}. Then add --force. It raises the revision, so that clients read everything again, unless you add --keep-revision"
    );
    if !options.keep_revision {
        let request = SetStandbyRequest {
            store: store.id,
            version: view.state.version,
            raised_state: Some(next(view.state, Step::OpenAlone)?),
            ..SetStandbyRequest::default()
        };
        calls::set_standby(&store.client, request)
            .await
            .context(NOT_RAISED)?;
        say(format_args!(
            "the standby has opened with the keys of revision {revision}, at a higher revision; watches end with `compacted`"
        ));
        return Ok(());
    }
    let step = match view.state.phase() {
        Phase::Complete => Step::Open,
        _ => Step::OpenAlone,
    };
    store.step(view.state, step).await?;
    say(format_args!(
        "the standby has opened at revision {revision}"
    ));
    Ok(())
}

/// While the lag stays short, the source lives, and both copies would take writes.
async fn once_unfollowed(store: &Store) -> Result<View> {
    let is_followed = |view: &View| {
        let lag = u64::try_from(view.details.lag_milliseconds).map(Duration::from_millis);
        view.state.phase() == Phase::Following && lag.is_ok_and(|lag| lag < FOLLOWED_LAG)
    };
    if is_followed(&store.view().await?) {
        sleep(FOLLOWED_LAG).await;
    }
    let view = store.view().await?;
    ensure!(
        !is_followed(&view),
        "the source of this standby still answers `migrate run`; use `migrate switch`, or stop both first"
    );
    Ok(view)
}

/// Deletes a standby. A repeated command must not delete a copy that serves again.
pub async fn delete(target: &Target, during_switch: bool) -> Result<()> {
    let store = target.find().await?.filter(|store| store.name != DEFAULT);
    let store =
        store.with_context(|| format!("there is no store {:?} to delete", target.name()))?;
    let state = store.view().await?.state;
    ensure!(
        state.is_standby(),
        "the store {} is no standby: it serves its clients",
        store.name
    );
    if state.is_switching() {
        ensure!(
            during_switch,
            "the store is in a switch, so it may have the only copy of the last writes; finish or cancel the switch, or add --during-switch if another copy serves"
        );
        store.step(state, Step::Release).await?;
    }
    Ok(store.client.stores().delete_standby(&store.name).await?)
}

#[test]
fn a_file_near_the_quota_of_the_store_or_of_etcd_gets_a_warning() {
    for (file, quota, warns) in [
        (11 << 20, 8 << 20, true),
        (7 << 20, 8 << 20, true),
        (4 << 20, 8 << 20, false),
        (3 << 30, 8 << 30, true),
        (3 << 30, -1, true),
        (1 << 30, -1, false),
    ] {
        assert_eq!(
            quota_warning(file, quota).is_some(),
            warns,
            "{file} {quota}"
        );
    }
}
