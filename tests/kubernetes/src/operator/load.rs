//! Clients that write and read through a cluster's client Service while scenarios run. They use the
//! client certificate that the operator issues for administrators.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use hyper_util::rt::TokioIo;
use mainstay_chaos::checkers;
use mainstay_chaos::client::Client;
use mainstay_chaos::collector::Collector;
use mainstay_chaos::connection::Connection;
use mainstay_chaos::load::{self, LoadConfig, SharedLeases};
use mainstay_chaos::recorder::Recorder;
use mainstay_harness::process::wait_until;
use mainstay_model::{History, Outcome, Request};
use mainstay_transport::ClientTls;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use super::cluster::{Cluster, LIMIT};
use super::times;

const CLIENTS: u32 = 4;
/// The time limit of a request. It is longer than a leader election takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The interval and the timeout of HTTP/2 keep-alive pings. A killed pod does not close its connections,
/// so a client needs these pings to notice that the pod behind the Service was killed.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// How often the certificate is read again from its Secret.
const REFRESH: Duration = Duration::from_secs(5);
/// After the clients have stopped, the watch event of the last write must arrive within this time.
const EVENT_LIMIT: Duration = Duration::from_secs(60);
const CONFIG: LoadConfig = LoadConfig {
    clients: CLIENTS,
    pause: 20,
    timeout: TIMEOUT,
    watchers: 0,
    leases: false,
    compaction: false,
    padding: 0,
};
/// How long each of the brief clients stays.
const VISIT: Duration = Duration::from_millis(100);

/// The client Service of a cluster, and the TLS settings of a client with the administrator's
/// certificate.
#[derive(Clone)]
pub struct ClientService {
    pub host: String,
    address: SocketAddr,
    /// New connections use the current settings.
    tls: Arc<Mutex<ClientTls>>,
}

pub struct Load {
    runtime: Runtime,
    recorder: Arc<Recorder>,
    clients: Vec<JoinHandle<()>>,
    collector: Collector,
    stop: watch::Sender<bool>,
    stop_collector: watch::Sender<bool>,
    /// The name, start and end of each scenario. The times are in nanoseconds on the recorder's clock.
    periods: Vec<(&'static str, RangeInclusive<u64>)>,
    /// The scenarios in which each request must succeed.
    flawless: Vec<&'static str>,
    service: ClientService,
    next_client: u32,
}

impl Load {
    /// Starts the clients. The cluster must be empty, because the checkers must know all writes.
    pub fn start(cluster: &Cluster) -> Result<Load> {
        Load::start_at(cluster, &format!("{}-client", cluster.name))
    }

    /// Like [`Load::start`], through the Service with this name.
    pub fn start_at(cluster: &Cluster, service: &str) -> Result<Load> {
        let runtime = Runtime::new().context("cannot start the runtime of the clients")?;
        let _guard = runtime.enter();
        let service = ClientService::named(cluster, service)?;
        let recorder = Arc::new(Recorder::default());
        let (stop, _) = watch::channel(false);
        let (stop_collector, _) = watch::channel(false);
        let collector = Collector::spawn(vec![service.connect()?], stop_collector.subscribe());
        let mut clients = Vec::new();
        for id in 0..CLIENTS {
            let client = Client::new(id, recorder.clone(), vec![service.connect()?], TIMEOUT);
            let leases = SharedLeases::default();
            let requests = load::run(client, CONFIG, 7, leases, stop.subscribe());
            clients.push(runtime.spawn(requests));
        }
        service
            .clone()
            .refresh_until(stop.subscribe(), cluster.clone());
        Ok(Load {
            runtime,
            recorder,
            clients,
            collector,
            stop,
            stop_collector,
            periods: Vec::new(),
            flawless: Vec::new(),
            service,
            next_client: CLIENTS,
        })
    }

    /// Runs a scenario and records when it started and ended.
    pub fn during<T>(
        &mut self,
        name: &'static str,
        scenario: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let from = self.recorder.now();
        let result = scenario();
        self.periods.push((name, from..=self.recorder.now()));
        result
    }

    /// Like [`Load::during`], with more clients that each have a new connection. [`Load::finish`] fails if a request has.
    pub fn without_failures(
        &mut self,
        name: &'static str,
        scenario: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.flawless.push(name);
        let (stop, stopped) = watch::channel(false);
        let visits = visit(
            self.service.clone(),
            self.recorder.clone(),
            self.next_client,
            stopped,
        );
        let visits = self.runtime.spawn(visits);
        let result = self.during(name, scenario);
        stop.send_replace(true);
        self.next_client = self.runtime.block_on(visits)??;
        result
    }

    /// Waits until a new write succeeds.
    pub fn wait_write(&self) -> Result<Duration> {
        let old_revision = self.recorder.revision();
        // Most requests are writes, so the newest revision increases quickly.
        wait_until("a write succeeds", LIMIT, || {
            Ok(self.recorder.revision() > old_revision)
        })
    }

    /// Stops the clients and runs the checkers on their history. For each scenario, returns the
    /// longest time without a successful write.
    pub fn finish(self) -> Result<Vec<(&'static str, Duration)>> {
        self.stop.send_replace(true);
        let collected_revision = self.collector.last_revision();
        let (runtime, clients) = (self.runtime, self.clients);
        runtime.block_on(async {
            for client in clients {
                client.await.context("a client panicked")?;
            }
            anyhow::Ok(())
        })?;
        let last_revision = self.recorder.revision();
        wait_until("the last event arrives", EVENT_LIMIT, || {
            Ok(collected_revision.load(Ordering::Relaxed) >= last_revision)
        })?;
        self.stop_collector.send_replace(true);
        let end = self.recorder.now();
        let mut history = self.recorder.take();
        history.end = end;
        history
            .members
            .push(runtime.block_on(self.collector.finish())?);
        for check in checkers::run(&history) {
            if let Some(first) = check.violations.first() {
                let count = check.violations.len();
                bail!("{}: {count} violations, the first: {first}", check.name);
            }
        }
        let gaps = Vec::from_iter(
            self.periods
                .iter()
                .map(|(name, period)| (*name, evaluate(name, period, &history))),
        );
        for (name, period) in self
            .periods
            .iter()
            .filter(|(name, _)| self.flawless.contains(name))
        {
            let mut operations = history
                .operations
                .iter()
                .filter(|op| period.contains(&op.call) && period.contains(&op.ret));
            if let Some(failed) = operations.find(|op| !is_answered(&op.outcome)) {
                bail!("a request has failed during {name}: {failed:?}");
            }
        }
        Ok(gaps)
    }
}

/// The clients ask for future revisions on purpose.
fn is_answered(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(_))
        || matches!(outcome, Outcome::Failed { code, .. } if code == "OutOfRange")
}

/// Runs one brief client after the other. Returns the next free id.
async fn visit(
    service: ClientService,
    recorder: Arc<Recorder>,
    mut id: u32,
    stop: watch::Receiver<bool>,
) -> Result<u32> {
    while !*stop.borrow() {
        let client = Client::new(id, recorder.clone(), vec![service.connect()?], TIMEOUT);
        let (leave, has_left) = watch::channel(false);
        tokio::join!(
            load::run(client, CONFIG, 7, SharedLeases::default(), has_left),
            async {
                tokio::time::sleep(VISIT).await;
                leave.send_replace(true);
            }
        );
        id += 1;
    }
    Ok(id)
}

/// Records what the clients experienced during a scenario. Returns the longest time in which no
/// client wrote successfully.
fn evaluate(scenario: &str, period: &RangeInclusive<u64>, history: &History) -> Duration {
    let operations = history.operations.iter();
    let operations: Vec<_> = operations.filter(|op| period.contains(&op.ret)).collect();
    let count = |accepts: fn(&Outcome) -> bool| {
        let outcomes = operations.iter().map(|op| &op.outcome);
        outcomes.filter(|outcome| accepts(outcome)).count()
    };
    let failed = count(|outcome| matches!(outcome, Outcome::Failed { .. }));
    let unknown = count(|outcome| matches!(outcome, Outcome::Unknown { .. }));
    let mut write_times: Vec<u64> = operations
        .iter()
        .filter(|op| matches!(op.outcome, Outcome::Ok(_)))
        .filter(|op| !matches!(op.request, Request::Range { .. }))
        .map(|op| op.ret)
        .collect();
    write_times.extend([*period.start(), *period.end()]);
    write_times.sort_unstable();
    let gaps = write_times.windows(2).map(|pair| pair[1] - pair[0]);
    let longest_gap = Duration::from_nanos(gaps.max().unwrap_or(0));
    times::add(format!(
        "clients during {scenario}: {} requests, {failed} failed, {unknown} with unknown outcome; \
         longest time without a successful write {:.1} s",
        operations.len(),
        longest_gap.as_secs_f64()
    ));
    longest_gap
}

fn client_tls(cluster: &Cluster) -> Result<ClientTls> {
    let [ca, certificate, key] = cluster.credentials(&cluster.administrator_secret())?;
    Ok(ClientTls::from_pem(&ca, (&certificate, &key), &[b"h2"])?)
}

impl ClientService {
    pub fn of(cluster: &Cluster) -> Result<Self> {
        Self::named(cluster, &format!("{}-client", cluster.name))
    }

    fn named(cluster: &Cluster, service: &str) -> Result<Self> {
        Ok(Self {
            host: format!("{service}.{}.svc", cluster.namespace),
            address: cluster.service_address(service)?,
            tls: Arc::new(Mutex::new(client_tls(cluster)?)),
        })
    }

    /// Starts a thread that reads the certificate again every few seconds, until `stop` changes.
    fn refresh_until(self, stop: watch::Receiver<bool>, cluster: Cluster) {
        std::thread::spawn(move || {
            while stop.has_changed().is_ok_and(|has_changed| !has_changed) {
                std::thread::sleep(REFRESH);
                // Errors are ignored because the next attempt follows soon.
                if let Ok(new_tls) = client_tls(&cluster) {
                    *self.tls.lock().unwrap_or_else(PoisonError::into_inner) = new_tls;
                }
            }
        });
    }

    /// Returns a connection that is opened by its first request. The TLS handshake verifies that the server's
    /// certificate is valid for `host`.
    pub fn connect(&self) -> Result<Connection> {
        // The scheme is http because the connector below adds TLS.
        let endpoint = Endpoint::from_shared(format!("http://{}:2379", self.host))?
            .connect_timeout(KEEP_ALIVE)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true);
        let service = self.clone();
        let connector = service_fn(move |_| {
            let ClientService { host, address, tls } = service.clone();
            async move {
                let tls = tls.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                let tls_stream = tls.connect(stream, &host).await;
                tls_stream.map(TokioIo::new).map_err(std::io::Error::other)
            }
        });
        let channel: Channel = endpoint.connect_with_connector_lazy(connector);
        Ok(Connection::over(0, channel))
    }
}
