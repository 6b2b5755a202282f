//! Starts everything: the client for the API server, leader election, probes and the controllers. Handles the shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use mainstay_operator_act::render::Settings;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::lease::LeaderElector;
use super::options::{self, Run};
use super::probes::{self, State};
use super::scope::Scope;
use crate::clusters::context::ClusterContext;
use crate::reconciler::context::Context;
use crate::reconciler::leadership::Leadership;
use crate::reconciler::metrics::Metrics;

/// How long the shutdown waits for running reconciles.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);

/// Resolves with the name of the first signal that stops the process.
type Signal = Shared<BoxFuture<'static, &'static str>>;

/// Runs until a signal arrives or the Lease is lost. After an error the process exits with code 1.
pub async fn run(options: Run) -> Result<()> {
    let config = config(&options).await?;
    let namespace = options.lease_namespace.clone();
    let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
    let client =
        Client::try_from(config).context("the address or CA of the API server cannot be used")?;
    let identity = options.identity.clone().unwrap_or_else(host_name);
    let (elector, mut leadership) = LeaderElector::new(
        client.clone(),
        &namespace,
        &options.lease_name,
        identity.clone(),
    );
    let state = Arc::new(State {
        metrics: Arc::new(Metrics::default()),
        ready: AtomicBool::new(false),
        leadership: leadership.clone(),
    });
    probes::serve(options.listen, state.clone())
        .await
        .with_context(|| format!("cannot listen on {}", options.listen))?;
    let version = client.apiserver_version().await;
    let version = version.context("the API server does not answer")?;
    state.ready.store(true, Ordering::Relaxed);
    tracing::info!(
        kubernetes = version.git_version,
        identity,
        "waiting for the lease"
    );

    let (stop, stopping) = watch::channel(false);
    let elector_task = tokio::spawn(elector.run(stopped(stopping.clone())));
    let signal: Signal = first_signal().boxed().shared();
    let early_signal = tokio::select! {
        () = leadership.acquired() => None,
        name = signal.clone() => Some(name),
    };
    let outcome = match early_signal {
        Some(name) => {
            tracing::info!(signal = name, "stopping");
            Ok(())
        }
        None => lead(&options, client, &state, &leadership, identity, signal).await,
    };
    stop.send_replace(true);
    // Wait until the Lease is released, so that the next operator can take it immediately.
    let _ = elector_task.await;
    outcome
}

/// Runs the controllers while this process holds the Lease and no signal arrives.
async fn lead(
    options: &Run,
    client: Client,
    state: &State,
    leadership: &Leadership,
    identity: String,
    signal: Signal,
) -> Result<()> {
    tracing::info!("this process holds the lease and starts its controllers");
    let settings = Settings {
        set_user_ids: !options.platform_users && !is_openshift(&client).await?,
        ..settings(options)
    };
    let context = Arc::new(Context::new(
        client,
        settings,
        leadership.clone(),
        state.metrics.clone(),
        identity,
    ));
    let clusters = Arc::new(ClusterContext::new(context));
    let open = |namespace| Scope::open(clusters.clone(), namespace);
    let scopes = join_all(scopes(options).into_iter().map(open)).await;
    let (stop, stopping) = watch::channel(false);
    let stopping = stopped(stopping).boxed().shared();
    let mut tasks = JoinSet::new();
    for scope in scopes {
        tasks.spawn(scope.run(options.concurrency, stopping.clone()));
    }
    let mut lease_holder = leadership.clone();
    let outcome = tokio::select! {
        name = signal => {
            tracing::info!(signal = name, "stopping");
            Ok(())
        }
        () = lease_holder.lost() => Err(anyhow::anyhow!("the lease was lost")),
        _ = tasks.join_next() => Err(anyhow::anyhow!("a controller ended unexpectedly")),
    };
    stop.send_replace(true);
    let all_tasks_ended = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, all_tasks_ended)
        .await
        .is_err()
    {
        tracing::warn!("some reconciles did not finish in time; the next operator continues them");
    }
    outcome
}

async fn config(options: &Run) -> Result<Config> {
    let Some(path) = &options.kubeconfig else {
        let config = Config::infer().await;
        return config.context("found neither a service account nor a kubeconfig");
    };
    let file =
        Kubeconfig::read_from(path).with_context(|| format!("cannot read {}", path.display()))?;
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
    config.with_context(|| format!("cannot use {}", path.display()))
}

fn settings(options: &Run) -> Settings {
    let discover_domain = || {
        let text = std::fs::read_to_string("/etc/resolv.conf").ok()?;
        options::domain(&text)
    };
    let domain = options.cluster_domain.clone().or_else(discover_domain);
    Settings {
        repository: options.server_repository.clone(),
        domain: domain.unwrap_or_else(|| Settings::default().domain),
        operator_image: options.operator_image.clone(),
        pull_secrets: options.image_pull_secrets.clone(),
        tolerations: options.job_tolerations.clone(),
        ..Settings::default()
    }
}

/// On OpenShift, security context constraints determine the user ids of pods.
async fn is_openshift(client: &Client) -> Result<bool> {
    let groups = client.list_api_groups().await;
    let groups = groups.context("cannot list the API groups of the API server")?;
    let mut names = groups.groups.iter().map(|group| group.name.as_str());
    Ok(names.any(|name| name == "security.openshift.io"))
}

/// The namespaces to watch. A single `None` means all namespaces.
fn scopes(options: &Run) -> Vec<Option<String>> {
    match options.namespaces.is_empty() {
        true => vec![None],
        false => options.namespaces.iter().cloned().map(Some).collect(),
    }
}

/// Resolves when the shutdown begins.
async fn stopped(mut stopping: watch::Receiver<bool>) {
    // An error means that the sender was dropped, which is also a shutdown.
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

async fn first_signal() -> &'static str {
    let (Ok(mut term), Ok(mut interrupt)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) else {
        tracing::error!("cannot receive signals; only SIGKILL stops this process");
        return std::future::pending().await;
    };
    tokio::select! {
        _ = term.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    }
}

fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match name.trim() {
        "" => format!("mainstay-operator-{}", std::process::id()),
        name => name.to_owned(),
    }
}
