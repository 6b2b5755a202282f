//! Limits the time that unauthenticated connections get on the client threads.
//!
//! This module measures the time that these connections and their requests use. When they have used
//! up their common share, each connection must wait before it continues. A lock (`fair_lock.rs`)
//! decides which one is next. Requests that have started do not wait, so that their memory is
//! released soon. A connection reads its socket in small parts (`UNAUTHENTICATED_READ_BYTES`), so that
//! it cannot start thousands of requests at once.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyper::rt::Executor;
use mainstay_threads::{client_task, cpu_time};
use parking_lot::Mutex;

use super::ConnectionState;
use super::fair_lock::{FairLock, Network};
use crate::limits::{UNAUTHENTICATED_CPU_BURST, UNAUTHENTICATED_CPU_DIVISOR};

/// The pause of a virtual machine can count as CPU time. Probes usually wait for a second.
const DEBT_MAX: Duration = Duration::from_millis(500);

/// Limits the time of the unauthenticated connections of one kind of listener: client URLs or metrics URLs.
pub struct CpuLimiter {
    /// The time at which work can start again. This time can be in the past.
    available_at: Mutex<Instant>,
    queue: FairLock,
}

impl CpuLimiter {
    pub fn new() -> Arc<CpuLimiter> {
        Arc::new(CpuLimiter {
            available_at: Mutex::new(Instant::now()),
            queue: FairLock::default(),
        })
    }

    /// Does some work and counts its CPU time. A thread that has lost its core has done no work.
    fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let before = cpu_time();
        let result = work();
        let debt = cpu_time().saturating_sub(before) * UNAUTHENTICATED_CPU_DIVISOR;
        let mut available_at = self.available_at.lock();
        *available_at = ((*available_at).max(start) + debt).min(Instant::now() + DEBT_MAX);
        result
    }

    /// How long an unauthenticated connection must wait now.
    fn delay(&self) -> Duration {
        let available_at = *self.available_at.lock();
        let wait = available_at.saturating_duration_since(Instant::now());
        wait.saturating_sub(UNAUTHENTICATED_CPU_BURST)
    }

    /// Whether a connection can continue without waiting. If others are waiting, it must wait too.
    fn is_free(&self) -> bool {
        self.queue.is_unlocked() && self.delay().is_zero()
    }

    async fn wait(self: Arc<Self>, network: Network) {
        let _guard = self.queue.lock(network).await;
        loop {
            match self.delay() {
                Duration::ZERO => return,
                wait => tokio::time::sleep(wait).await,
            }
        }
    }
}

/// Polls a connection. An unauthenticated connection must first wait if the unauthenticated
/// connections have used up their share of the time.
pub struct CpuLimited<'a, F> {
    inner: Pin<&'a mut F>,
    executor: ConnectionExecutor,
    wait_for_cpu: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<F: Future> Future for CpuLimited<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = &mut *self;
        let ConnectionExecutor {
            connection,
            cpu_limiter,
            network,
        } = &this.executor;
        if connection.is_authenticated() || connection.handle.is_closing() {
            // Dropping this future releases the `FairLock`, for which other connections wait.
            this.wait_for_cpu = None;
            return this.inner.as_mut().poll(cx);
        }
        if this.wait_for_cpu.is_none() && !cpu_limiter.is_free() {
            this.wait_for_cpu = Some(Box::pin(cpu_limiter.clone().wait(*network)));
        }
        if let Some(wait_for_cpu) = &mut this.wait_for_cpu {
            ready!(wait_for_cpu.as_mut().poll(cx));
            this.wait_for_cpu = None;
        }
        connection.allow_reading();
        cpu_limiter.run(|| this.inner.as_mut().poll(cx))
    }
}

/// Runs the HTTP/2 requests of one connection.
#[derive(Clone)]
pub struct ConnectionExecutor {
    pub connection: Arc<ConnectionState>,
    pub cpu_limiter: Arc<CpuLimiter>,
    pub network: Network,
}

impl ConnectionExecutor {
    pub fn limit<'a, F: Future>(&self, inner: Pin<&'a mut F>) -> CpuLimited<'a, F> {
        CpuLimited {
            inner,
            executor: self.clone(),
            wait_for_cpu: None,
        }
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for ConnectionExecutor {
    fn execute(&self, request: F) {
        let ConnectionExecutor {
            connection,
            cpu_limiter,
            ..
        } = self.clone();
        tokio::spawn(async move {
            let request = pin!(request);
            let mut request = pin!(client_task(request));
            poll_fn(|cx| {
                let _in_store = connection.budget.span.enter();
                if connection.is_authenticated() {
                    request.as_mut().poll(cx)
                } else {
                    cpu_limiter.run(|| request.as_mut().poll(cx))
                }
            })
            .await;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures::FutureExt;
    use mainstay_admission::RefusalCounters;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::budget::Budget;
    use crate::limits::UNAUTHENTICATED_READ_BYTES;
    use crate::socket::Socket;

    const STEP: Duration = Duration::from_millis(1);

    fn executor() -> ConnectionExecutor {
        ConnectionExecutor {
            connection: ConnectionState::new(Budget::new(RefusalCounters::default())),
            cpu_limiter: CpuLimiter::new(),
            network: None,
        }
    }

    fn spin(time: Duration) {
        let end = cpu_time() + time;
        while cpu_time() < end {}
    }

    #[test]
    fn waiting_is_no_work_and_the_debt_has_a_limit() {
        let limiter = CpuLimiter::new();
        limiter.run(|| std::thread::sleep(STEP * 100));
        assert!(limiter.is_free());
        limiter.run(|| spin(DEBT_MAX / 2));
        assert!(limiter.delay() <= DEBT_MAX);
    }

    /// Blocks the thread for a millisecond per poll.
    async fn busy(steps: usize) {
        for _ in 0..steps {
            spin(STEP);
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn unauthenticated_connections_get_a_part_of_the_time() {
        let executor = executor();
        let cpu_limiter = executor.cpu_limiter.clone();
        let steps = 40;
        let started = Instant::now();
        executor.limit(pin!(busy(steps))).await;
        let expected = STEP * u32::try_from(steps).unwrap() * UNAUTHENTICATED_CPU_DIVISOR;
        assert!(started.elapsed() + 2 * UNAUTHENTICATED_CPU_BURST >= expected);
        let busy_until = Instant::now() + UNAUTHENTICATED_CPU_BURST * UNAUTHENTICATED_CPU_DIVISOR;
        cpu_limiter.run(|| spin(UNAUTHENTICATED_CPU_BURST));
        assert!(*cpu_limiter.available_at.lock() >= busy_until);
        // The wait must not end by itself during the rest of the test.
        *cpu_limiter.available_at.lock() += Duration::from_secs(3600);
        assert!(!cpu_limiter.is_free());
        // A connection that becomes authenticated stops waiting.
        let mut inner = pin!(std::future::ready(7));
        let mut limited = executor.limit(inner.as_mut());
        assert_eq!((&mut limited).now_or_never(), None);
        executor.connection.mark_authenticated();
        assert_eq!((&mut limited).now_or_never(), Some(7));
        assert!(cpu_limiter.queue.is_unlocked());
    }

    #[tokio::test]
    async fn other_work_runs_while_an_unauthenticated_connection_reads() {
        let executor = executor();
        let sent = vec![b'a'; 4 * UNAUTHENTICATED_READ_BYTES];
        let (mut client, io) = tokio::io::duplex(sent.len());
        client.write_all(&sent).await.unwrap();
        let mut socket = Socket::new(io, executor.connection.clone(), STEP);
        let (received, mut buffer) = (AtomicUsize::new(0), vec![0; sent.len()]);
        let mut reading = pin!(async {
            loop {
                let count = socket.read(&mut buffer).await.unwrap();
                received.fetch_add(count, Relaxed);
            }
        });
        // The number of bytes that the connection reads the next time it gets the thread.
        let mut read_next = async || {
            let before = received.load(Relaxed);
            while received.load(Relaxed) == before {
                let pending: Option<()> = executor.limit(reading.as_mut()).now_or_never();
                assert_eq!(pending, None);
                tokio::time::sleep(STEP).await;
            }
            received.load(Relaxed) - before
        };
        assert_eq!(read_next().await, UNAUTHENTICATED_READ_BYTES);
        assert_eq!(read_next().await, UNAUTHENTICATED_READ_BYTES);
        executor.connection.mark_authenticated();
        assert_eq!(read_next().await, 2 * UNAUTHENTICATED_READ_BYTES);
    }
}
