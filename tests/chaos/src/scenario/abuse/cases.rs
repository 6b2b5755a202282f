//! The table of all cases. Those of unauthenticated clients come first.

use futures::{FutureExt, future::BoxFuture};

use super::{
    heavy::{
        bursts, cold_keys, deletes, json,
        lists::{self, CONCURRENCY as CONCURRENT_LISTS},
        puts, reconnects, watches,
    },
    test_cluster::Target,
    unauthenticated::{
        bombs, floods, idle, incomplete, long_names, passwords, silent_watches, unread,
    },
};

const MIB: u64 = 1 << 20;

/// How much memory all unauthenticated clients together may cost a member
/// (docs/reference/limits.md).
const UNAUTHENTICATED_BUDGET: u64 = 256 * MIB;

/// The cache (64 MiB) and RocksDB's memtables (4 of 32 MiB). They are empty when a member starts, and the data of
/// authenticated clients fills them.
const ROCKSDB_MEMORY: u64 = 192 * MIB;

type Step<T> = Box<dyn Fn(Target) -> BoxFuture<'static, anyhow::Result<T>> + Send>;

/// A group of hostile or heavy clients.
pub struct Case {
    pub name: &'static str,
    /// Whether its clients log in.
    pub is_authenticated: bool,
    /// The unit of the number that `run` returns.
    pub unit: &'static str,
    /// How many bytes a member may use in addition to its idle memory.
    pub budget: u64,
    /// Writes the data that the case needs. Then the members restart with an empty page cache.
    pub prepare: Option<Step<()>>,
    pub run: Step<usize>,
}

fn step<T: 'static, F>(function: fn(Target) -> F) -> Step<T>
where
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    Box::new(move |target| function(target).boxed())
}

fn unauthenticated<F>(name: &'static str, run: fn(Target) -> F) -> Case
where
    F: Future<Output = anyhow::Result<usize>> + Send + 'static,
{
    Case {
        name,
        is_authenticated: false,
        unit: "requests",
        budget: UNAUTHENTICATED_BUDGET,
        prepare: None,
        run: step(run),
    }
}

/// A case of authenticated clients. `in_flight` is how many bytes they send or request at the same time
/// through one member. The budget includes these bytes twice, because the member holds both the encoded and
/// the decoded form.
fn heavy<F>(name: &'static str, in_flight: usize, run: fn(Target) -> F) -> Case
where
    F: Future<Output = anyhow::Result<usize>> + Send + 'static,
{
    let mut case = unauthenticated(name, run);
    case.is_authenticated = true;
    case.budget += 2 * in_flight as u64;
    case
}

impl Case {
    fn counting(mut self, unit: &'static str) -> Case {
        self.unit = unit;
        self
    }

    /// For cases that fill the memory of RocksDB.
    fn filling_rocksdb(mut self) -> Case {
        self.budget += ROCKSDB_MEMORY;
        self
    }

    fn prepared_by<F>(mut self, prepare: fn(Target) -> F) -> Case
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        self.prepare = Some(step(prepare));
        self
    }
}

/// The bytes of all concurrent puts of large values. Followers forward their puts, so all these bytes go
/// through the leader. A list of all large values has the same size.
const PUT_BYTES: usize = puts::CONCURRENCY * puts::VALUE_BYTES;

/// The bytes of all lists that one of three members sends at the same time.
const LIST_BYTES: usize = CONCURRENT_LISTS.div_ceil(3) * PUT_BYTES;

/// The bytes of all concurrent puts as JSON.
const JSON_PUT_BYTES: usize = 3 * json::CONCURRENCY * (2 << 20);

pub fn all() -> Vec<Case> {
    vec![
        // An ordinary client runs during every case. In this case it runs alone, as a baseline for the other cases.
        unauthenticated("no other client", idle::baseline).counting("clients"),
        unauthenticated("gzip bombs on open streams", bombs::send_on_open_streams)
            .counting("streams"),
        unauthenticated("gzip bombs", bombs::send_complete),
        unauthenticated("JSON with millions of operations", bombs::send_json),
        unauthenticated("incomplete gRPC messages", incomplete::send_grpc).counting("streams"),
        unauthenticated("incomplete JSON", incomplete::send_json),
        unauthenticated("incomplete short JSON", incomplete::send_short_json),
        unauthenticated("incomplete HTTP/1.1 headers", incomplete::send_http1)
            .counting("connections"),
        unauthenticated("incomplete HTTP/2 headers", incomplete::send_http2)
            .counting("connections"),
        unauthenticated("incomplete websocket frames", incomplete::send_websockets)
            .counting("connections"),
        unauthenticated("silent watches while others log in", silent_watches::run)
            .counting("streams"),
        unauthenticated("huge user names", long_names::log_in).counting("logins"),
        unauthenticated("huge keys, paths and headers", long_names::send_requests),
        unauthenticated("wrong passwords", passwords::run).counting("logins"),
        unauthenticated("idle connections", idle::run).counting("connections"),
        unauthenticated("pages, not read", unread::request_pages).counting("streams"),
        unauthenticated("error responses, not read", unread::request_errors)
            .counting("connections"),
        unauthenticated("floods of page requests", floods::request_pages).counting("batches"),
        unauthenticated("floods of empty watch messages", floods::send_messages),
        unauthenticated(
            "floods of websocket messages",
            floods::send_websocket_messages,
        )
        .counting("batches"),
        unauthenticated("headers with thousands of fields", floods::send_fields)
            .counting("batches"),
        unauthenticated("reflection", unread::request_reflection),
        unauthenticated("HTTP/2 rapid reset", floods::send_resets).counting("batches"),
        unauthenticated("HTTP/2 CONTINUATION", floods::send_continuations).counting("batches"),
        unauthenticated("HTTP/2 PING, SETTINGS, empty DATA", floods::send_control)
            .counting("batches"),
        heavy("simultaneous TLS reconnects", 0, reconnects::run).counting("clients"),
        heavy("bursts of 8,000 reads", 0, bursts::read),
        heavy("100 concurrent puts of 1 MiB", PUT_BYTES, puts::run).counting("puts"),
        heavy("puts of 1.5 MiB as JSON", JSON_PUT_BYTES, json::run).counting("puts"),
        heavy("lists of 100 MiB", LIST_BYTES, lists::read)
            .counting("lists")
            .prepared_by(puts::prepare),
        heavy(
            "lists of 100 MiB, not read",
            LIST_BYTES,
            lists::leave_unread,
        )
        .counting("lists")
        .prepared_by(puts::prepare),
        heavy("watches of 1 MiB values, not read", PUT_BYTES, watches::run).counting("watches"),
        heavy("a delete that returns 100 MiB", PUT_BYTES, lists::delete)
            .counting("keys")
            .prepared_by(puts::prepare),
        heavy("prev_kv watches of cold keys", 0, cold_keys::run)
            .counting("txns")
            .filling_rocksdb()
            .prepared_by(cold_keys::prepare),
        heavy("one delete of very many keys", 0, deletes::run)
            .counting("keys")
            .prepared_by(deletes::prepare),
    ]
}
