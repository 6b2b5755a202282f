//! The observer measures the members while a test case runs. It has its own thread, so that the clients of
//! the case do not delay the measurements.

use std::{
    pin::pin,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow};
use tokio::{
    runtime,
    sync::{oneshot, watch},
    time::sleep,
};

use super::{
    memory::MemberMemory,
    ordinary::{self, ClientStats},
    raft_health::{self, RaftHealth},
    test_cluster::Target,
};

/// The ordinary client runs alone for this long before the other clients start.
const WARM_UP: Duration = Duration::from_secs(1);

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

pub struct Observer {
    stop: watch::Sender<bool>,
    thread: thread::JoinHandle<anyhow::Result<Observed>>,
}

/// All measurements of one case.
pub struct Observed {
    pub memory: Vec<MemberMemory>,
    pub raft: RaftHealth,
    pub client: ClientStats,
    /// The longest time that the machine delayed the observer itself.
    pub scheduling_delay: Duration,
}

impl Observer {
    /// Starts the ordinary client and measures the idle members before it returns.
    pub async fn start(target: Target, pids: Vec<u32>) -> anyhow::Result<Observer> {
        let (stop, stop_receiver) = watch::channel(false);
        let (ready, ready_receiver) = oneshot::channel();
        let thread = thread::Builder::new().name("observer".into());
        let thread = thread.spawn(move || {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(observe(target, pids, ready, stop_receiver))
        })?;
        let observer = Observer { stop, thread };
        match ready_receiver.await {
            Ok(()) => Ok(observer),
            Err(_) => {
                observer.finish().await?;
                Err(anyhow!("cannot measure the members"))
            }
        }
    }

    pub async fn finish(self) -> anyhow::Result<Observed> {
        self.stop.send_replace(true);
        let joined = tokio::task::spawn_blocking(|| self.thread.join()).await?;
        joined.map_err(|_| anyhow!("the observer panicked"))?
    }
}

async fn observe(
    target: Target,
    pids: Vec<u32>,
    ready: oneshot::Sender<()>,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<Observed> {
    let client = tokio::spawn(ordinary::run(target.clone(), stop.clone()));
    let raft = tokio::spawn(raft_health::observe(target, stop));
    sleep(WARM_UP).await;
    let memory = pids.into_iter().map(MemberMemory::start);
    let mut memory: Vec<MemberMemory> = memory.collect::<anyhow::Result<_>>()?;
    if ready.send(()).is_err() {
        return Err(anyhow!("the case was cancelled"));
    }
    let mut scheduling_delay = Duration::ZERO;
    // After `stop`, both tasks continue until the members have answered their last requests.
    let mut tasks = pin!(async { tokio::join!(client, raft) });
    let (client, raft) = loop {
        let started = Instant::now();
        tokio::select! {
            () = sleep(SAMPLE_INTERVAL) => {}
            results = &mut tasks => break results,
        }
        scheduling_delay = scheduling_delay.max(started.elapsed().saturating_sub(SAMPLE_INTERVAL));
        memory.iter_mut().for_each(MemberMemory::sample);
    };
    Ok(Observed {
        memory,
        raft: raft.context("cannot observe the raft health")??,
        client: client.context("the ordinary client failed")??,
        scheduling_delay,
    })
}
