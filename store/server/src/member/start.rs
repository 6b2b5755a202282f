//! Starts the member. With `--membership-intent-file`, that file decides when the member starts, stops and starts
//! again.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_api::{InactiveMember, NotReady, Start};
use mainstay_intent::reason::{Cause, Reason};
use mainstay_intent::{Decision, Intent, Mode, SavedData};
use mainstay_raft::{DataError, Force, identity};
use mainstay_transport::Side;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::bootstrap::takeover::{self, Import};
use super::bootstrap::{first_start, force_once, intent, restoration};
use super::listeners::{ClientListeners, bind_each};
use super::not_ready;
use super::running::{self, StopReason, WatchedIntent};
use super::tls::{self, TlsConfigs};
use crate::data_dir::{DataDir, MEMBER, WAL, new_dir};
use crate::flags::cluster::Members;
use crate::logging;
use crate::process::open_files;
use crate::process::signals::{self, ShutdownSignals};
use crate::settings::{ListenUrl, Settings};

/// Time between two attempts to join a cluster that does not accept this member. An operator may write the intent
/// before it adds the member to the cluster.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two checks of data that cannot be used. A missing volume may be mounted later.
const DATA_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs the member until a signal or an error stops it.
pub async fn run(settings: Settings, log: &logging::Guard) -> Result<()> {
    log_start(&settings);
    open_files::raise();
    tls::check(&settings)?;
    // Install the signal handlers early, because it may take long to join or form a cluster.
    let mut signals = signals::install()?;
    if let Some(file) = settings.intent_file.clone() {
        let tls = tls::open(&settings)?;
        return follow_intent(settings, &file, &tls, &mut signals, log).await;
    }
    let had_data_dir = settings.data_dir.exists();
    // Signals are handled after the keys are imported.
    let import = prepare_directory(&settings).await?;
    let tls = import.as_ref().map(|_| tls::open(&settings)).transpose()?;
    if let Some((import, tls)) = import.zip(tls.as_ref()) {
        tokio::select! {
            biased;
            signal = signals.recv() => return import.give_up().and(log_shutdown(signal)),
            waited = takeover::majority::wait(&import, &settings, tls) => waited?,
        }
        spawn_blocking(move || import.complete()).await??;
    }
    let dir = DataDir::open(&settings.data_dir, settings.wal_dir.as_deref())?;
    let outcome = follow_flags(settings.clone(), dir, tls, &mut signals).await;
    if outcome.is_err()
        && let Err(error) = undo_first_start(&settings, had_data_dir)
    {
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot clean up after the failed start"
        );
    }
    outcome
}

async fn follow_flags(
    mut settings: Settings,
    dir: DataDir,
    tls: Option<TlsConfigs>,
    signals: &mut ShutdownSignals,
) -> Result<()> {
    // While no cluster exists, the flags may be corrected. Missing flags would name only this member.
    if settings.initial_cluster.len() > 1 {
        first_start::undo(&dir)?;
    }
    settings.force = force_once::due(&dir.member, settings.force)?;
    ensure!(
        settings.force != Some(Force::Rehearsal) || !dir.may_share_log(),
        "a rehearsal would change the log in {}, which the real member may use. Copy the log to a new path, and name that in --wal-dir",
        dir.wal.display()
    );
    let tls = tls.map_or_else(|| tls::open(&settings), Ok)?;
    match running::run(&settings, dir, &tls, signals, None).await? {
        // A removed member exits with code 0, as in etcd.
        StopReason::Signal | StopReason::Removed | StopReason::IntentChanged => Ok(()),
        StopReason::Refused(reason) => bail!(reason.text),
    }
}

/// Changes nothing in the directory of a member that has taken part in a cluster.
fn undo_first_start(settings: &Settings, had_data_dir: bool) -> Result<()> {
    let dir = DataDir::open(&settings.data_dir, settings.wal_dir.as_deref())?;
    first_start::undo(&dir)?;
    dir.remove_if_empty()?;
    if !had_data_dir && settings.data_dir.read_dir()?.next().is_none() {
        std::fs::remove_dir(&settings.data_dir)?;
    }
    Ok(())
}

/// Answers probes meanwhile, because an import can take long.
async fn prepare_directory(settings: &Settings) -> Result<Option<Import>> {
    let own_settings = settings.clone();
    let importing = spawn_blocking(move || takeover::prepare(&own_settings, own_settings.join));
    let probes = async {
        // A self-signed certificate would have to be written into the data directory.
        let bound = tls::from_files(settings, Side::Client)
            .and_then(|tls| bind_each(&settings.listen_metrics, tls.as_ref()));
        let reason = "the member is checking its data directory";
        match bound {
            Ok(bound) => {
                not_ready::serve_start(
                    &Vec::from_iter(&bound),
                    NotReady::new(reason),
                    Start::BeforeRaft,
                )
                .await
            }
            Err(error) => {
                tracing::warn!(error = format!("{error:#}"), "cannot listen for probes yet")
            }
        }
    };
    not_ready::during_step(importing, probes).await?
}

/// The fields have etcd's names, because people search for them.
fn log_start(settings: &Settings) {
    let joined =
        |urls: &[ListenUrl]| Vec::from_iter(urls.iter().map(ListenUrl::to_string)).join(",");
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        "etcd-version" = mainstay_api::SERVER_VERSION,
        name = settings.name,
        "data-dir" = %settings.data_dir.display(),
        "wal-dir" = settings.wal_dir.as_deref().map(|dir| tracing::field::display(dir.display())),
        "listen-client-urls" = joined(&settings.listen_client),
        "listen-client-http-urls" = joined(&settings.listen_client_http),
        "listen-peer-urls" = joined(&settings.listen_peer),
        "listen-metrics-urls" = joined(&settings.listen_metrics),
        "advertise-client-urls" = settings.advertise_client_urls.join(","),
        "initial-advertise-peer-urls" = settings.advertised_peer_urls.join(","),
        "starting Mainstay"
    );
}

/// Does what the intent file says. If that is not possible, reports the reason and waits for a change.
async fn follow_intent(
    mut settings: Settings,
    file: &Path,
    tls: &TlsConfigs,
    signals: &mut ShutdownSignals,
    log: &logging::Guard,
) -> Result<()> {
    loop {
        let parsed = intent::read(file);
        let conditions = restoration::Conditions::read(&settings.data_dir, parsed.as_ref().ok());
        let mut decision = match &parsed {
            Ok(intent) => check_data_directory(&settings, tls, intent).await?,
            Err(reason) => Decision::Wait(reason.clone().into()),
        };
        if let (Ok(intent), Decision::Restore) = (&parsed, &decision) {
            let restored = tokio::select! {
                restored = restoration::run(&settings, intent) => restored,
                () = serve_not_ready(&settings, tls, "a snapshot is being restored".to_owned().into()) => continue,
                signal = signals.recv() => return log_shutdown(signal),
            };
            match restored {
                Ok(()) => continue,
                Err(reason) => decision = Decision::Wait(reason),
            }
        }
        let (Ok(intent), false) = (&parsed, matches!(decision, Decision::Wait(_))) else {
            let Decision::Wait(reason) = decision else {
                continue;
            };
            tokio::select! {
                () = serve_not_ready(&settings, tls, reason.clone()) => {}
                () = wait_for_changed_intent(file, &parsed) => {}
                () = sleep(DATA_RETRY_INTERVAL), if reason.cause == Some(Cause::DataLost) => {}
                () = restoration::wait_until_retry_may_succeed(&settings.data_dir, parsed.as_ref().ok(), conditions) => {}
                signal = signals.recv() => return log_shutdown(signal),
            }
            continue;
        };
        restoration::delete_snapshot(intent);
        if decision == Decision::StartOver {
            start_over(&settings)?;
        }
        settings.join = matches!(decision, Decision::Join | Decision::StartOver);
        settings.force = (decision == Decision::ForceNew).then_some(Force::Ordered);
        if let Some(members) = intent::members(intent).map_err(anyhow::Error::msg)? {
            settings.initial_cluster = members;
        }
        let dir = DataDir::open(&settings.data_dir, settings.wal_dir.as_deref())?;
        if settings.join || decision == Decision::FormCluster {
            // Save the incarnation before the identity. Otherwise a crash could leave an identity without an
            // incarnation, which would look like old data.
            intent::save_incarnation(&dir.member, intent.incarnation)?;
        }
        let watched_intent = WatchedIntent {
            intent: intent.clone(),
            file: file.to_owned(),
        };
        let outcome = running::run(&settings, dir, tls, signals, Some(&watched_intent)).await;
        let (stop_reason, retry_interval) = match outcome {
            Ok(stop_reason) => (stop_reason, JOIN_RETRY_INTERVAL),
            Err(error) => (refusal_of_data(error)?, DATA_RETRY_INTERVAL),
        };
        match stop_reason {
            StopReason::Signal => return Ok(()),
            StopReason::Removed | StopReason::IntentChanged => {}
            StopReason::Refused(reason) => tokio::select! {
                () = serve_not_ready(&settings, tls, reason.clone()) => {}
                () = wait_for_changed_intent(file, &parsed) => {}
                () = sleep(retry_interval) => {}
                signal = signals.recv() => return log_shutdown(signal),
            },
        }
        return restart_process(log);
    }
}

/// With an intent, a member that cannot use its data keeps running and reports the reason. Returns
/// any other error unchanged.
fn refusal_of_data(error: anyhow::Error) -> Result<StopReason> {
    match error.downcast_ref() {
        Some(DataError::Lost(..)) => Ok(StopReason::Refused(intent::data_lost(error))),
        Some(DataError::Differs { .. }) => {
            Ok(StopReason::Refused(Cause::DataLost.with_text(error)))
        }
        Some(DataError::Newer(_)) => Ok(StopReason::Refused(error.to_string().into())),
        _ => Err(error),
    }
}

/// Replaces this process with a new one that has the same process id and arguments. This closes everything that is
/// still open, such as connections and files of the store. A supervisor does not notice the restart.
fn restart_process(log: &logging::Guard) -> Result<()> {
    use std::os::unix::process::CommandExt as _;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    tracing::info!("restarting the process");
    log.close();
    let error = std::process::Command::new(program)
        .args(std::env::args_os().skip(1))
        .exec();
    Err(error).context("cannot restart the process")
}

fn log_shutdown(signal: &str) -> Result<()> {
    tracing::info!(signal, "shutting down: the member was not running yet");
    Ok(())
}

/// Runs [`prepare_and_decide`] on another thread, because an import of etcd's data takes long.
async fn check_data_directory(
    settings: &Settings,
    tls: &TlsConfigs,
    intent: &Intent,
) -> Result<Decision> {
    let (own_settings, intent) = (settings.clone(), intent.clone());
    let checking = spawn_blocking(move || prepare_and_decide(&own_settings, &intent));
    let probes = async {
        let listeners = bind_with_retries(settings, tls).await;
        let state = NotReady::new("the member is checking its data directory");
        not_ready::serve(&listeners.all(), state).await;
    };
    not_ready::during_step(checking, probes).await?
}

/// Imports etcd's data if that is requested (`bootstrap/takeover.rs`), then decides what the intent means for this directory.
fn prepare_and_decide(settings: &Settings, intent: &Intent) -> Result<Decision> {
    let member = settings.data_dir.join(MEMBER);
    if let Some(reason) = member_list_mismatch(settings, intent) {
        return Ok(Decision::Wait(reason.into()));
    }
    if let Some(reason) = intent::lost_identity(&member)
        && let Ok(incarnation) = intent::incarnation(&member)
    {
        return Ok(intent.decide_after_loss(incarnation, reason));
    }
    let prepared = new_dir::remove_incomplete(&settings.data_dir)
        .and_then(|()| takeover::prepare(settings, intent.mode == Mode::Join))
        .and_then(|import| import.map_or(Ok(()), Import::complete));
    if let Err(error) = prepared {
        return Ok(Decision::Wait(format!("{error:#}").into()));
    }
    let saved = identity::load(&member)?;
    let incarnation = match intent::incarnation(&member) {
        Ok(incarnation) => incarnation,
        Err(reason) => return Ok(Decision::Wait(reason.into())),
    };
    Ok(intent.decide(saved.map(|saved| SavedData {
        cluster_id: saved.identity.cluster,
        incarnation,
        removed: saved.removed,
    })))
}

/// Checks the list of members in the intent. Returns an error message if this member is not in the list, or if the
/// listed URLs differ from the URLs that this member advertises.
fn member_list_mismatch(settings: &Settings, intent: &Intent) -> Option<String> {
    let name = &settings.name;
    let urls_of = |members: &Members| {
        let mut members = members.iter();
        members.find_map(|(member, urls)| (member == name).then(|| urls.join(",")))
    };
    let members = match intent::members(intent) {
        Ok(members) => members?,
        Err(reason) => return Some(reason),
    };
    // The advertised URLs are taken from `settings.initial_cluster`. If `--initial-cluster` is not set, that list
    // contains only this member with its advertised URLs.
    match (urls_of(&members), urls_of(&settings.initial_cluster)) {
        (None, _) => Some(format!(
            "{name:?} is not in the initialCluster of the intent"
        )),
        (Some(listed), Some(advertised)) if listed != advertised => Some(format!(
            "the intent's initialCluster has {name}={listed}, this member advertises {advertised}"
        )),
        _ => None,
    }
}

/// Moves the old data away, so that the member starts without data. Nothing is deleted: the directories are renamed
/// to `<name>.<incarnation>`, such as `member.3`.
fn start_over(settings: &Settings) -> Result<()> {
    let member = settings.data_dir.join(MEMBER);
    let incarnation = intent::incarnation(&member).map_err(anyhow::Error::msg)?;
    if let Some(wal) = settings.wal_dir.as_deref().filter(|wal| wal.exists()) {
        intent::rename_old_data(wal, incarnation).context("cannot move the log directory")?;
    }
    let renamed = intent::rename_old_data(&member, incarnation)
        .context("cannot move the member's directory")?;
    tracing::warn!(to = %renamed.display(), "moved the old data of this member");
    Ok(())
}

/// Answers requests on the client ports with "not ready" and this reason. Never returns.
async fn serve_not_ready(settings: &Settings, tls: &TlsConfigs, reason: Reason) {
    let listeners = bind_with_retries(settings, tls).await;
    let listeners = listeners.all();
    // Report `reason` only together with the description of the member's data. If the reason is "the intent is to hold"
    // and the description is missing, the operator concludes that the member's volume is empty.
    let probes = not_ready::serve(&listeners, NotReady::new("the member is reading its log"));
    let member = not_ready::during_step(inactive_member(settings), probes).await;
    not_ready::serve(
        &listeners,
        NotReady {
            code: reason.cause.map(Cause::name),
            member,
            ..NotReady::new(reason.text)
        },
    )
    .await;
}

/// Opens the client ports. If a port is in use, waits until it is free.
async fn bind_with_retries(settings: &Settings, tls: &TlsConfigs) -> ClientListeners {
    loop {
        match ClientListeners::bind(settings, tls.client.as_ref()) {
            Ok(listeners) => return listeners,
            Err(error) => tracing::warn!(
                error = format!("{error:#}"),
                "cannot listen for probes; trying again"
            ),
        }
        sleep(intent::POLL_INTERVAL).await;
    }
}

/// Describes the member in the data directory. With this description, an operator chooses the member that continues
/// alone after a majority was lost. The function reads the whole log, which is acceptable because nothing else runs.
async fn inactive_member(settings: &Settings) -> Option<InactiveMember> {
    let member = settings.data_dir.join(MEMBER);
    let identity = identity::load(&member).ok()??.identity;
    let log = settings.wal_dir.clone();
    let log = log.unwrap_or_else(|| member.join(WAL));
    let last_entry = spawn_blocking(move || mainstay_wal::last_entry(&log)).await;
    let log_end = match last_entry {
        Ok(Ok(last)) => last.map(|last| (last.term, last.index)),
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot read the log of the stopped member");
            None
        }
        Err(_) => None,
    };
    Some(InactiveMember {
        name: settings.name.clone(),
        member: identity.member,
        cluster: identity.cluster,
        log_end,
        incarnation: intent::incarnation(&member).ok()?,
    })
}

/// Returns when the content of the intent file has changed.
async fn wait_for_changed_intent(file: &Path, before: &Result<Intent, String>) {
    while intent::read(file) == *before {
        sleep(intent::POLL_INTERVAL).await;
    }
}
