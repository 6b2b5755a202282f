//! Runs a member: opens its components in order, serves clients when it has caught up with the committed
//! entries, and closes everything when the member stops.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use mainstay_api::{NotReady, RefusalCounters, Start};
use mainstay_ids::ClusterId;
use mainstay_intent::reason::Reason;
use mainstay_intent::{Intent, Mode};
use mainstay_raft::{
    Dialler, FirstData, Identity, Node, OlderMembers, REMOVAL_SHUTDOWN_DELAY, Removal, StartError,
    identity,
};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::bootstrap::local_member::{self, ActiveMember, LocalMember, LocalMemberError};
use super::bootstrap::{first_start, force_once, intent};
use super::components::{self, Components, PeerWiring};
use super::listeners::{ClientListeners, Connections};
use super::threads::Threads;
use super::tls::TlsConfigs;
use super::upkeep::{cluster_version, compactor, corruption};
use super::{listeners, not_ready, removed, stop, telemetry};
use crate::data_dir::DataDir;
use crate::logging;
use crate::process::signals::ShutdownSignals;
use crate::process::{notify, panics};
use crate::settings::Settings;

/// Why a member stopped.
#[derive(Debug)]
pub enum StopReason {
    /// SIGTERM or SIGINT.
    Signal,
    /// The member was removed from its cluster.
    Removed,
    /// The member could not form or join a cluster, or the intent names another cluster. Contains the reason.
    Refused(Reason),
    /// The membership intent changed.
    IntentChanged,
}

/// The membership intent that the member was started with, and the file where it may change.
pub struct WatchedIntent {
    pub intent: Intent,
    pub file: PathBuf,
}

impl WatchedIntent {
    /// Returns when the intent file says that the running member must stop. A file that cannot be read changes nothing.
    ///
    /// `cluster` is the id of the member's cluster. If this id is known, the member must stop when the intent names another
    /// cluster. If the id is not known yet, the member must stop when the cluster id in the intent changes.
    async fn wait_for_stop_request(&self, cluster: Option<ClusterId>) {
        let names_another_cluster = |current: &Intent| match cluster {
            Some(_) => current.cluster_id.is_some() && current.cluster_id != cluster,
            None => current.cluster_id != self.intent.cluster_id,
        };
        loop {
            if let Ok(current) = intent::read(&self.file)
                && (current.mode == Mode::Hold
                    || current.incarnation != self.intent.incarnation
                    || names_another_cluster(&current))
            {
                tracing::warn!(
                    now = ?current,
                    "the membership intent has changed; stopping the member"
                );
                return;
            }
            sleep(intent::POLL_INTERVAL).await;
        }
    }
}

/// Runs the member until it stops. After an error the process must end.
pub async fn run(
    settings: &Settings,
    dir: DataDir,
    tls: &TlsConfigs,
    signals: &mut ShutdownSignals,
    watched_intent: Option<&WatchedIntent>,
) -> Result<StopReason> {
    // Create the sockets before any slow work, so that a port in use is reported early.
    let listeners = ClientListeners::bind(settings, tls.client.as_ref())?;
    let refusals = RefusalCounters::default();
    let peer_limiter = listeners::peer_limiter(&refusals);
    let threads = Threads::start(settings)?;
    let peer_listeners = {
        let _consensus = threads.consensus.runtime().enter();
        listeners::bind_peers(settings, tls.peer.as_ref(), &peer_limiter)?
    };
    let source = crate::flags::urls::peer_source(settings);
    let mut dialler = Dialler::new(
        tls.resolver.with_source(source),
        tls.peer.clone(),
        settings.election_timeout,
    );
    dialler.first_data = FirstData::load(&dir.member)?;
    // `serve_not_ready` never returns: it only answers probes until another branch ends.
    let local_member = tokio::select! {
        local_member = local_member::determine(settings, &dir, &dialler) => local_member,
        () = serve_not_ready(&listeners, watched_intent, Start::BeforeRaft, NotReady::new("the member is looking for its cluster")) => return Ok(StopReason::IntentChanged),
        () = wait_for_changed_intent(watched_intent, None) => return Ok(StopReason::IntentChanged),
        signal = signals.recv() => {
            tracing::info!(signal, "shutting down: the member had no cluster yet");
            return Ok(StopReason::Signal);
        }
    };
    let local_member = match local_member {
        Ok(LocalMember::Active(local_member)) => local_member,
        Ok(LocalMember::Removed(identity)) => {
            removed::log(&dir.member, identity.member);
            return Ok(StopReason::Removed);
        }
        Err(LocalMemberError::Refused(error)) => {
            return Ok(StopReason::Refused(intent::refused_join(&error)));
        }
        Err(LocalMemberError::Other(error)) => return Err(error),
    };
    if let Some(reason) = check_cluster_id(watched_intent, &dir, &local_member)? {
        return Ok(StopReason::Refused(reason.into()));
    }
    let removal = Removal::default();
    let identity = local_member.identity;
    let older_members = dialler.older_members.clone();
    let wiring = PeerWiring {
        local_member,
        peer_listeners,
        dialler,
        removal: removal.clone(),
    };
    let dir = Arc::new(dir);
    let opening = open_components(settings.clone(), dir.clone(), wiring);
    let probes = serve_not_ready(
        &listeners,
        watched_intent,
        Start::BeforeRaft,
        NotReady::new("the member is opening its data"),
    );
    let components = not_ready::during_step(opening, probes).await?;
    let running = RunningMember {
        settings,
        dir: &dir,
        tls,
        threads: &threads,
        identity,
        watched_intent,
        refusals,
        older_members,
    };
    running.run(components, listeners, removal, signals).await
}

/// Opens the components on another thread, because it takes long to read a large store.
async fn open_components(
    settings: Settings,
    dir: Arc<DataDir>,
    wiring: PeerWiring,
) -> Result<Components> {
    spawn_blocking(move || components::open(&settings, &dir, wiring)).await?
}

/// Returns an error message if the member is not in the cluster that the intent names. In that case it also deletes the
/// identity that was just saved: the directory had none before this start.
fn check_cluster_id(
    watched_intent: Option<&WatchedIntent>,
    dir: &DataDir,
    local_member: &ActiveMember,
) -> Result<Option<String>> {
    let Some(watched_intent) = watched_intent else {
        return Ok(None);
    };
    if let Some(reason) = watched_intent
        .intent
        .cluster_mismatch(local_member.identity.cluster)
    {
        identity::delete(&dir.member)?;
        return Ok(Some(reason));
    }
    Ok(None)
}

async fn wait_for_changed_intent(
    watched_intent: Option<&WatchedIntent>,
    cluster: Option<ClusterId>,
) {
    match watched_intent {
        Some(watched_intent) => watched_intent.wait_for_stop_request(cluster).await,
        None => std::future::pending().await,
    }
}

/// Answers probes with "not ready" and the reason in `state`. Never returns.
///
/// Without an intent file, the client URLs stay silent, as in etcd: their clients wait until the member serves.
async fn serve_not_ready(
    listeners: &ClientListeners,
    watched_intent: Option<&WatchedIntent>,
    start: Start,
    state: NotReady,
) {
    let (clients, metrics) = listeners.split();
    let serve_clients = async {
        if watched_intent.is_some() {
            not_ready::serve(&clients, state.clone()).await;
        }
    };
    tokio::join!(
        serve_clients,
        not_ready::serve_start(&metrics, state.clone(), start)
    );
}

struct RunningMember<'a> {
    settings: &'a Settings,
    dir: &'a DataDir,
    tls: &'a TlsConfigs,
    threads: &'a Threads,
    identity: Identity,
    watched_intent: Option<&'a WatchedIntent>,
    refusals: RefusalCounters,
    older_members: OlderMembers,
}

impl RunningMember<'_> {
    fn not_ready(&self, reason: &str) -> NotReady {
        NotReady {
            older_members: self.older_members.clone(),
            ..NotReady::new(reason)
        }
    }

    async fn run(
        &self,
        components: Components,
        listeners: ClientListeners,
        removal: Removal,
        signals: &mut ShutdownSignals,
    ) -> Result<StopReason> {
        let Components {
            wal,
            applied_state,
            storage_metrics,
            raft_settings,
            raft_parts,
        } = components;
        let memory = raft_parts.memory.clone();
        let starting = self.threads.start_raft(raft_settings, raft_parts);
        let started = self
            .wait_for_raft(starting, &listeners, removal, signals)
            .await;
        let node = match started {
            Ok(Ok(node)) => node,
            Ok(Err(stop_reason)) => {
                wal.close();
                return Ok(stop_reason);
            }
            Err(error) => {
                // Raft may still run, and must not vote while a failed first start is undone.
                wal.close();
                return Err(error);
            }
        };
        first_start::end(self.dir)?;
        if self.settings.force.is_some() && self.watched_intent.is_none() {
            force_once::record(&self.dir.member);
        }
        let incarnation = self
            .watched_intent
            .map(|watched| watched.intent.incarnation);
        // The saved incarnation differs only after `forceNew`. It is replaced only now that raft has started, so that the next
        // start repeats an interrupted `forceNew`.
        if let Some(incarnation) = incarnation
            && intent::incarnation(&self.dir.member) != Ok(incarnation)
        {
            intent::save_incarnation(&self.dir.member, incarnation)?;
        }
        let telemetry = telemetry::start(self.settings.tracing.as_ref(), &self.tls.resolver)?;
        let context = mainstay_api::Context::new(mainstay_api::ContextParts {
            node: node.clone(),
            applied_state: applied_state.clone(),
            limits: listeners::limits(self.settings, memory),
            client_threads: self.threads.clients.spawner(),
            quota_bytes: self.settings.quota_backend_bytes,
            scratch_dir: self.dir.transfer.clone(),
            storage_metrics,
            log_dropped: logging::dropped(),
            audit: logging::audit::connect(),
            refusals: self.refusals.clone(),
            tls: self.tls.all(),
            extensive_metrics: self.settings.metrics_extensive,
            features: self.settings.features.clone(),
            access: self.settings.access.clone(),
            logins: self.settings.logins.clone(),
            spans: telemetry.spans(),
            incarnation,
        })?;
        let connections = Connections::default();
        let limits = listeners::ListenerLimits::new(&context.refusals, &context.limits);
        let dividing = super::upkeep::memory::divide_regularly(
            context.clone(),
            self.settings.memory,
            limits.client.clone(),
        );
        let serving = self.serve(&node, listeners, &context, &connections, &limits);
        let until_finished = async {
            let reason = self.run_until_stopped(serving, &node, signals).await?;
            let finished = stop::finish_work(&context, &connections, signals);
            match reason {
                StopReason::Removed => tokio::join!(finished, sleep(REMOVAL_SHUTDOWN_DELAY)).0,
                _ => finished.await,
            }
            Ok(reason)
        };
        let outcome = tokio::select! {
            outcome = until_finished => outcome,
            never = dividing => never,
            reason = node.wait_for_failure() => Err(anyhow::Error::msg(reason)),
        };
        if let Err(error) = &outcome {
            panics::abort_if_shutdown_hangs(error);
        }
        stop::close(&context, wal, outcome.is_ok()).await;
        context.stop_scans().await;
        telemetry.end().await;
        outcome
    }

    /// Serves clients until there is a reason to stop.
    async fn run_until_stopped(
        &self,
        serving: impl Future<Output = Result<()>>,
        node: &Node,
        signals: &mut ShutdownSignals,
    ) -> Result<StopReason> {
        tokio::select! {
            ended = serving => ended.map(|()| StopReason::Signal),
            by = node.wait_until_removed() => {
                removed::save(&self.dir.member, self.identity.member, by)?;
                Ok(StopReason::Removed)
            }
            () = wait_for_changed_intent(self.watched_intent, Some(self.identity.cluster)) => Ok(StopReason::IntentChanged),
            signal = signals.recv() => {
                tracing::info!(signal, "stopping");
                Ok(StopReason::Signal)
            }
        }
    }

    /// Waits until raft has started, or until the member must stop before that.
    async fn wait_for_raft(
        &self,
        starting: impl Future<Output = Result<Node, StartError>>,
        listeners: &ClientListeners,
        removal: Removal,
        signals: &mut ShutdownSignals,
    ) -> Result<Result<Node, StopReason>> {
        tokio::select! {
            started = starting => match started {
                Ok(node) => Ok(Ok(node)),
                Err(StartError::Bootstrap(error)) => Ok(Err(StopReason::Refused(intent::refused_bootstrap(&error)))),
                Err(error @ StartError::ForceOpposed(..)) if self.watched_intent.is_none() => {
                    force_once::record_refusal(&self.dir.member).with_context(|| error.to_string())?;
                    Err(error.into())
                }
                Err(error) => Err(error.into()),
            },
            () = serve_not_ready(listeners, self.watched_intent, Start::BeforeRaft, self.not_ready("the member is waiting for the others to form a cluster")) => {
                Ok(Err(StopReason::IntentChanged))
            }
            () = wait_for_changed_intent(self.watched_intent, Some(self.identity.cluster)) => Ok(Err(StopReason::IntentChanged)),
            signal = signals.recv() => {
                tracing::info!(signal, "shutting down: raft had not started yet");
                Ok(Err(StopReason::Signal))
            }
            by = removal.wait() => {
                removed::save(&self.dir.member, self.identity.member, by)?;
                Ok(Err(StopReason::Removed))
            }
        }
    }

    async fn raise_after_restore(&self, node: &Node) -> Result<()> {
        let dir = &self.dir.member;
        if let Some(lowest) = identity::load(dir)?.and_then(|saved| saved.raise_to) {
            node.raise_after_restore(lowest).await;
            identity::save(dir, self.identity, false)?;
        }
        Ok(())
    }

    async fn serve(
        &self,
        node: &Node,
        listeners: ClientListeners,
        context: &Arc<mainstay_api::Context>,
        connections: &Connections,
        limits: &listeners::ListenerLimits,
    ) -> Result<()> {
        let settings = self.settings;
        let caught_up = async {
            // An added voter does not count for the quorum before it has the log. If it published its name and client
            // URLs before that, clients would think that it already votes.
            node.wait_until_participating().await;
            self.raise_after_restore(node).await?;
            // `publish` proposes an entry and waits until this member has applied it. Then the member has also applied
            // everything that was committed before the member started. If the member served clients earlier, they could
            // read older data than before the restart.
            let urls = settings.advertise_client_urls.clone();
            node.publish(settings.name.clone(), urls).await;
            node.wait_for_absent_members().await;
            anyhow::Ok(())
        };
        let probes = |reason: &'static str| {
            let start = Start::WithRaft(context.clone());
            serve_not_ready(
                &listeners,
                self.watched_intent,
                start,
                self.not_ready(reason),
            )
        };
        tokio::select! {
            caught_up = caught_up => caught_up?,
            () = probes("the member is catching up with its cluster") => {}
        }
        if self.watched_intent.is_some() {
            let reason = "the member waits until the other members reach it";
            not_ready::during_step(node.wait_until_reached(), probes(reason)).await;
        }
        // The applied log entries may contain logins whose tokens have expired.
        for tenant in context.applied_state.tenants().all() {
            tenant.auth.forget_tokens();
        }

        if settings.corruption.at_start {
            let reason = "the member is comparing its data with that of the other members";
            not_ready::during_step(corruption::check_at_start(node), probes(reason)).await?;
        }
        let clients = listeners::serve(listeners, context, connections, limits);
        let applied_state = context.applied_state.clone();
        let compacting = compactor::run(
            settings.auto_compaction,
            node.clone(),
            applied_state.clone(),
        );
        let checking = corruption::compare_regularly(node.clone(), settings.corruption);
        let tasks = node.tasks();
        tasks.spawn_until_done("compact", compacting);
        tasks.spawn(
            "compact stores",
            compactor::run_for_stores(node.clone(), applied_state.clone()),
        );
        tasks.spawn_until_done(
            "cancel restores",
            mainstay_api::cancel_interrupted_restores(context),
        );
        tasks.spawn(
            "update the cluster version",
            cluster_version::run(node.clone(), applied_state),
        );
        tasks.spawn_until_done("compare data", checking);
        node.spawn_patrol(corruption::on_difference(settings.corruption));
        tracing::info!(
            member = self.identity.member.to_string(),
            cluster = self.identity.cluster.to_string(),
            "ready to serve client requests"
        );
        notify::ready();
        let limiting = async {
            tokio::join!(
                mainstay_api::enforce_index_limit(context.clone()),
                super::upkeep::warnings::warn_regularly(context),
                mainstay_api::log_store_limits(context.clone()),
                super::upkeep::idle_memory::release_regularly(context.applied_state.clone()),
                mainstay_api::cancel_abandoned_restores(context.clone()),
            );
            std::future::pending().await
        };
        tokio::select! {
            ended = clients.run() => ended.context("client listeners"),
            never = limiting => never,
        }
    }
}
