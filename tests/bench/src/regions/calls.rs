//! The clients of `bench regions`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::KvClient;
use futures::future::try_join_all;
use mainstay_harness::member::Member;
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use super::members::connect;

const KEY: &str = "key";
/// A client pauses for each of these times in turn, so that its calls do not keep step with the heartbeats.
const PAUSE_MILLISECONDS: [u64; 7] = [13, 2, 29, 7, 41, 19, 5];
/// etcd holds the puts that it has lost for 7 s. So further puts begin at this interval, and show when it works again.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
const RECOVERY_LIMIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub enum Call {
    Put,
    Read,
}

#[derive(Clone, Copy)]
pub enum Loss {
    Kill,
    Stop,
}

impl Call {
    /// Returns the term in the response.
    async fn send(self, client: &mut KvClient) -> Result<u64> {
        let header = match self {
            Call::Put => client.put(KEY, "value", None).await?.take_header(),
            Call::Read => client.get(KEY, None).await?.take_header(),
        };
        Ok(header.context("no header")?.raft_term())
    }
}

/// The clients share one connection, and each pauses before each call.
pub async fn mean_latency(
    member: &Member,
    call: Call,
    clients: usize,
    time: Duration,
) -> Result<Duration> {
    let mut connection = connect(member).await?.kv_client();
    // The first call after a change of leader is slower.
    call.send(&mut connection).await?;
    let end = Instant::now() + time;
    let run_client = async |number: usize| {
        let (mut client, mut latencies) = (connection.clone(), Vec::new());
        for pause in PAUSE_MILLISECONDS.into_iter().cycle().skip(number) {
            sleep(Duration::from_millis(pause)).await;
            let began = Instant::now();
            call.send(&mut client).await?;
            latencies.push(began.elapsed());
            if Instant::now() > end {
                break;
            }
        }
        anyhow::Ok(latencies)
    };
    let latencies = try_join_all((0..clients).map(run_client)).await?.concat();
    Ok(latencies.iter().sum::<Duration>() / u32::try_from(latencies.len())?)
}

/// The longest time in which `follower` acknowledges no put. The signal follows the first acknowledgement.
pub async fn pause(leader: &Member, loss: Loss, follower: &Member) -> Result<Duration> {
    let connection = connect(follower).await?.kv_client();
    let (mut probes, mut ticks) = (JoinSet::new(), interval(PROBE_INTERVAL));
    let deadline = Instant::now() + RECOVERY_LIMIT;
    let mut next_acknowledgement = async || loop {
        ensure!(Instant::now() < deadline, "the cluster does not recover");
        tokio::select! {
            _ = ticks.tick() => {
                let (mut client, began) = (connection.clone(), Instant::now());
                probes.spawn(async move { (began, Call::Put.send(&mut client).await) });
            }
            // A put may fail while the leader changes. That counts as a pause.
            Some(probe) = probes.join_next() => if let (began, Ok(term)) = probe? {
                return Ok((began, term));
            }
        }
    };
    let (_, old_term) = next_acknowledgement().await?;
    leader.signal(match loss {
        Loss::Kill => Signal::KILL,
        Loss::Stop => Signal::TERM,
    })?;
    let (mut previous, mut longest, mut new_term_since) = (Instant::now(), Duration::ZERO, None);
    loop {
        let (began, term) = next_acknowledgement().await?;
        let now = Instant::now();
        longest = longest.max(now - previous);
        previous = now;
        // A put of the old leader can be acknowledged with the new term, so only a later put proves the recovery.
        if term > old_term && began > *new_term_since.get_or_insert(now) {
            return Ok(longest);
        }
    }
}
