//! The ordinary client. It writes and reads continuously, logs in every second, and requests the health
//! page of the members like a Kubernetes probe.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, bail};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{
    pages,
    test_cluster::{METRICS_ADDRESS, Target, log_in},
};
use crate::{connection::Connection, convert};

/// A new request starts after this time, even if earlier ones have no response yet. So a slow member
/// does not get fewer requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

const LOGIN_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout of etcdctl, and of the liveness probes that the operator configures.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

const KEYS: usize = 64;

/// Latencies and failures of the ordinary client.
#[derive(Debug, Default)]
pub struct ClientStats {
    /// One for each successful read or write.
    latencies: Vec<Duration>,
    /// How many times each error occurred.
    pub failures: BTreeMap<String, usize>,
}

impl ClientStats {
    /// The number of successful reads and writes, plus the number of all failures.
    pub fn count(&self) -> usize {
        self.latencies.len() + self.failed()
    }

    pub fn failed(&self) -> usize {
        self.failures.values().sum()
    }

    /// The 99th percentile of the latencies.
    pub fn p99(&self) -> Duration {
        let mut sorted = self.latencies.clone();
        sorted.sort_unstable();
        let at = (sorted.len() * 99).div_ceil(100).saturating_sub(1);
        sorted.get(at).copied().unwrap_or_default()
    }

    fn add(&mut self, result: anyhow::Result<Option<Duration>>) {
        match result {
            Ok(latency) => self.latencies.extend(latency),
            Err(error) => *self.failures.entry(format!("{error:#}")).or_default() += 1,
        }
    }
}

/// Sends requests until `stop` is true, then waits for the last responses.
pub async fn run(target: Target, mut stop: watch::Receiver<bool>) -> anyhow::Result<ClientStats> {
    let connections = target.connect()?;
    let mut stats = ClientStats::default();
    let mut in_flight = JoinSet::new();
    let mut requests = interval(REQUEST_INTERVAL);
    let mut logins = interval(LOGIN_INTERVAL);
    requests.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (mut request_number, mut login_number) = (0, 0);
    loop {
        tokio::select! {
            due = requests.tick() => {
                let connection = connections[request_number % connections.len()].clone();
                let number = request_number / connections.len();
                in_flight.spawn(send_request(target.clone(), connection, number, due));
                request_number += 1;
            }
            _ = logins.tick() => {
                let port = target.port(login_number);
                in_flight.spawn(connect_and_log_in(port));
                in_flight.spawn(probe(port));
                login_number += 1;
            }
            Some(result) = in_flight.join_next() => stats.add(result?),
            _ = stop.changed() => break,
        }
    }
    while let Some(result) = in_flight.join_next().await {
        stats.add(result?);
    }
    Ok(stats)
}

/// Sends a put if `number` is even, otherwise a get. Returns the latency. It is measured from
/// `due`, the time when the request should have started.
async fn send_request(
    target: Target,
    connection: Connection,
    number: usize,
    due: Instant,
) -> anyhow::Result<Option<Duration>> {
    let key = format!("ordinary/{}", number % KEYS);
    let mut kv = connection.kv();
    let is_put = number.is_multiple_of(2);
    let response = async {
        if is_put {
            let put = convert::put(&key, "value", 0, false);
            kv.put(target.request(put)).await.map(drop)
        } else {
            let get = convert::range(&key, "", 0, 0, false);
            kv.range(target.request(get)).await.map(drop)
        }
    };
    let what = if is_put { "a put" } else { "a get" };
    with_timeout(what, response).await?;
    Ok(Some(due.elapsed()))
}

/// Opens a connection, logs in and reads a key.
async fn connect_and_log_in(port: u16) -> anyhow::Result<Option<Duration>> {
    let connection = Connection::new(0, port)?;
    with_timeout("a login", log_in(&connection)).await?;
    Ok(None)
}

/// Gets `/health` from the metrics port.
async fn probe(port: u16) -> anyhow::Result<Option<Duration>> {
    let health = pages::get(METRICS_ADDRESS.into(), port, "/health");
    with_timeout("a health probe", health).await?;
    Ok(None)
}

async fn with_timeout<T, E>(
    what: &str,
    response: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T>
where
    Result<T, E>: Context<T, E>,
{
    match timeout(RESPONSE_TIMEOUT, response).await {
        Ok(response) => response.with_context(|| format!("{what} failed")),
        Err(_) => bail!("{what} got no response within {RESPONSE_TIMEOUT:?}"),
    }
}
