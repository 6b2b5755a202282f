//! Counts calls, their messages, and their status codes.
//!
//! The counters of a method are found by the number of the method, without hashing a label.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use prometheus::{Histogram, HistogramOpts};
use tokio::time::Instant as Deadline;
use tonic::{Code, Status};

use super::ActiveSpan;
use crate::error::CODE_NAMES;

/// Counters of all methods, and of the bytes of all messages.
pub struct CallMetrics {
    methods: Vec<MethodCounters>,
    measures_durations: bool,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// Counters of one method.
#[derive(Default)]
pub struct MethodCounters {
    pub started: AtomicU64,
    /// Messages from clients.
    pub received: AtomicU64,
    /// Messages to clients.
    pub sent: AtomicU64,
    /// Ended calls, by status code.
    pub handled: [AtomicU64; CODE_NAMES.len()],
    /// Durations of calls. `None` unless `--metrics=extensive` is set.
    pub seconds: Option<Histogram>,
}

impl CallMetrics {
    pub fn new(method_count: usize, measures_durations: bool) -> Arc<CallMetrics> {
        let counters = |_| MethodCounters {
            seconds: measures_durations.then(unnamed_histogram),
            ..Default::default()
        };
        Arc::new(CallMetrics {
            methods: (0..method_count).map(counters).collect(),
            measures_durations,
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        })
    }

    /// Counts the start of a call. `method` is the number of the method.
    pub fn start(self: &Arc<Self>, method: usize) -> Call {
        let call = Call {
            calls: self.clone(),
            method,
            started_at: self.measures_durations.then(Instant::now),
            span: None,
            deadline: None,
            ended: false,
        };
        call.count(|counters| &counters.started);
        call
    }

    pub fn is_any_open(&self) -> bool {
        self.methods.iter().any(|method| {
            let ended: u64 = method.handled.iter().map(|count| count.load(Relaxed)).sum();
            ended < method.started.load(Relaxed)
        })
    }

    /// The counters of a method.
    pub fn method(&self, method: usize) -> Option<&MethodCounters> {
        self.methods.get(method)
    }
}

/// Has the default buckets of Prometheus. It gets its name when the metrics page is written.
fn unnamed_histogram() -> Histogram {
    let options = HistogramOpts::new("unnamed", "Durations of requests.");
    Histogram::with_opts(options).expect("the name is valid")
}

/// A call that is running. If it is dropped before its end, the client has cancelled it or its
/// deadline has passed.
pub struct Call {
    calls: Arc<CallMetrics>,
    method: usize,
    /// `None` if durations are not measured.
    started_at: Option<Instant>,
    /// `None` if the call is not traced.
    span: Option<ActiveSpan>,
    /// `None` if the client has set no deadline.
    deadline: Option<Deadline>,
    ended: bool,
}

impl Call {
    /// Sets the span of the call. The span ends when the call ends.
    pub fn with_span(mut self, span: Option<ActiveSpan>) -> Call {
        self.span = span;
        self
    }

    /// Sets the deadline of the client.
    pub fn with_deadline(mut self, deadline: Option<Deadline>) -> Call {
        self.deadline = deadline;
        self
    }

    pub fn deadline(&self) -> Option<Deadline> {
        self.deadline
    }

    pub fn span(&self) -> Option<ActiveSpan> {
        self.span.clone()
    }

    /// Returns a counter for the messages of the client.
    pub fn received_counter(&self) -> ReceivedCounter {
        ReceivedCounter {
            calls: self.calls.clone(),
            method: self.method,
        }
    }

    /// Counts a message to the client.
    pub fn count_sent(&self, bytes: usize) {
        self.calls.sent_bytes.fetch_add(bytes as u64, Relaxed);
        self.count(|counters| &counters.sent);
    }

    /// Ends the call. Does nothing if it has already ended.
    pub fn end(&mut self, code: Code) {
        self.end_with(&Status::new(code, ""));
    }

    /// Like `end`, with an error text for the span.
    pub fn end_with(&mut self, status: &Status) {
        if std::mem::replace(&mut self.ended, true) {
            return;
        }
        if let Some(span) = self.span.take() {
            span.end(status);
        }
        let Some(counters) = self.calls.method(self.method) else {
            return;
        };
        if let Some(counter) = counters.handled.get(status.code() as usize) {
            counter.fetch_add(1, Relaxed);
        }
        if let (Some(started_at), Some(seconds)) = (self.started_at, &counters.seconds) {
            seconds.observe(started_at.elapsed().as_secs_f64());
        }
    }

    fn count(&self, select_counter: impl Fn(&MethodCounters) -> &AtomicU64) {
        if let Some(counters) = self.calls.method(self.method) {
            select_counter(counters).fetch_add(1, Relaxed);
        }
    }
}

/// Counts the messages that the client sends in one call.
pub struct ReceivedCounter {
    calls: Arc<CallMetrics>,
    method: usize,
}

impl ReceivedCounter {
    /// Counts a message from the client.
    pub fn count(&self, bytes: usize) {
        self.calls.received_bytes.fetch_add(bytes as u64, Relaxed);
        if let Some(counters) = self.calls.method(self.method) {
            counters.received.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        let is_late = self
            .deadline
            .is_some_and(|deadline| deadline <= Deadline::now());
        self.end(if is_late {
            Code::DeadlineExceeded
        } else {
            Code::Cancelled
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_end_of_a_call_counts() {
        let calls = CallMetrics::new(2, true);
        let mut call = calls.start(1);
        call.received_counter().count(10);
        call.count_sent(20);
        call.end(Code::NotFound);
        call.end(Code::Ok);
        drop(call);
        drop(calls.start(1));
        let counters = calls.method(1).unwrap();
        assert_eq!(counters.started.load(Relaxed), 2);
        assert_eq!(counters.handled[Code::NotFound as usize].load(Relaxed), 1);
        assert_eq!(counters.handled[Code::Cancelled as usize].load(Relaxed), 1);
        assert_eq!(counters.handled[Code::Ok as usize].load(Relaxed), 0);
        assert_eq!(counters.seconds.as_ref().unwrap().get_sample_count(), 2);
        assert_eq!(calls.sent_bytes.load(Relaxed), 20);
    }
}
