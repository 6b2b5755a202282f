//! Tests the server from the outside, through its program and its network API. Many suites send the same requests to
//! etcd 3.7.5, and expect the same responses. The server under test is called the *subject*.
//!
//! [`SUITES`] lists the suites. [`support`] and [`compare`] contain no suite, only the code that the suites share.

pub mod api;
pub mod clients;
pub mod compare;
pub mod from_etcd;
pub mod manual;
pub mod operations;
pub mod support;

use mainstay_harness::suite;
use support::case::Suite;
use support::options::Options;

pub const SUITES: &[Suite] = &[
    Suite {
        name: "random",
        about: "random requests on new clusters of one or three members: responses, errors, events, hashes",
        cases: api::random::cases,
    },
    Suite {
        name: "script",
        about: "fixed sequences of requests; a case has the name of its function",
        cases: api::script::cases,
    },
    Suite {
        name: "json",
        about: "the JSON gateway: every path, invalid input, streams, websockets, CORS, random requests",
        cases: api::json::cases,
    },
    Suite {
        name: "http",
        about: "health endpoints in all states, /version, and the names of metrics",
        cases: api::http::cases,
    },
    Suite {
        name: "lock",
        about: "the lock and election services, and `etcdctl lock` and `elect`",
        cases: api::lock::cases,
    },
    Suite {
        name: "auth",
        about: "users, roles, tokens and permissions, and one case for each security advisory",
        cases: api::auth::cases,
    },
    Suite {
        name: "tls",
        about: "TLS on every listener: refused clients, rotation under load, idle connections",
        cases: api::tls::cases,
    },
    Suite {
        name: "client-expectations",
        about: "what real programs expect of etcd, although its API does not promise it",
        cases: api::client_expectations::cases,
    },
    Suite {
        name: "within-limits",
        about: "large lists, many watchers, slow readers and restarts end as with etcd, in little memory",
        cases: api::within_limits::cases,
    },
    Suite {
        name: "memory-mix",
        about: "a seeded mix of large writes, lists, watchers, backups and faults, with 256 MiB, 1 GiB and no limit",
        cases: api::memory_mix::cases,
    },
    Suite {
        name: "kernel",
        about: "idle memory, limits and sockets on Debian's kernel under QEMU, with cgroup v2 and 32 CPUs",
        cases: api::kernel::cases,
    },
    Suite {
        name: "failed-calls",
        about: "what an application sees of a call that fails or is abandoned",
        cases: api::failed_calls::cases,
    },
    Suite {
        name: "etcdctl",
        about: "exit codes and output of etcdctl; each case builds on the earlier ones",
        cases: clients::etcdctl::cases,
    },
    Suite {
        name: "apiserver",
        about: "kube-apiserver on three members of the subject, whose leader is killed",
        cases: clients::apiserver::cases,
    },
    Suite {
        name: "mainstay-client",
        about: "our client `store/client` with both servers, also while members are killed; its examples",
        cases: clients::mainstay_client::cases,
    },
    Suite {
        name: "controllers",
        about: "managers, caches, owners, registrations and fences of `store/client`; the demo under seeded faults",
        cases: clients::controllers::cases,
    },
    Suite {
        name: "languages",
        about: "client libraries of Go, Python, Java, Node and Rust, and `curl`, over TLS and as users",
        cases: clients::languages::cases,
    },
    Suite {
        name: "etcd-client-crate",
        about: "the `etcd-client` crate",
        cases: clients::etcd_client_crate::cases,
    },
    Suite {
        name: "etcd-benchmark",
        about: "every workload of etcd's `benchmark`, which uses the Go client; only on the subject",
        cases: clients::etcd_benchmark::cases,
    },
    Suite {
        name: "drop-in",
        about: "replacing an etcd installation: data directories, flags, certificates, addresses",
        cases: from_etcd::drop_in::cases,
    },
    Suite {
        name: "old-data",
        about: "etcd 3.4 to 3.7 with a random past: restores and imports must give what etcd has shown",
        cases: from_etcd::old_data::cases,
    },
    Suite {
        name: "migrate",
        about: "live migration: the pages, an API server, bad input, backups; with --long also from etcd 3.5 and 3.6",
        cases: from_etcd::migrate::cases,
    },
    Suite {
        name: "member",
        about: "members added, promoted, removed, moved and lost; discovery of a cluster",
        cases: operations::member::cases,
    },
    Suite {
        name: "replicas",
        about: "what a replica serves, its lag, and the consents for a switch and a forced start",
        cases: operations::replicas::cases,
    },
    Suite {
        name: "regions",
        about: "kube-apiserver through a switch and a failover, with 80 ms between the regions",
        cases: operations::replicas::kubernetes::cases,
    },
    Suite {
        name: "snapshot",
        about: "backups of each server restored by the other, import of a stopped etcd, damaged files",
        cases: operations::snapshot::cases,
    },
    Suite {
        name: "archive",
        about: "continuous backup of both servers, with faults; restores to revisions and times",
        cases: operations::archive::cases,
    },
    Suite {
        name: "buckets",
        about: "backups in S3, Azure and Google's service, and in services with quirks",
        cases: operations::buckets::cases,
    },
    Suite {
        name: "stores",
        about: "many stores in one cluster: isolation, limits, backups, API servers, and the comparison with etcd",
        cases: operations::stores::cases,
    },
    Suite {
        name: "telemetry",
        about: "traces, log rotation, and limits for pings and streams",
        cases: operations::telemetry::cases,
    },
    Suite {
        name: "commands",
        about: "the help, examples, output formats and exit codes of all commands, and what a newcomer types",
        cases: operations::commands::cases,
    },
    Suite {
        name: "diagnostics",
        about: "get and history, doctor, top and the audit log",
        cases: operations::diagnostics::cases,
    },
    Suite {
        name: "admin-mistakes",
        about: "mistakes in a restore, and what --check-flags must find before an import",
        cases: operations::admin_mistakes::cases,
    },
    Suite {
        name: "histories",
        about: "first starts, forced starts and imports: what is refused, and what must still work",
        cases: operations::histories::cases,
    },
    Suite {
        name: "manual",
        about: "the commands of the manual: three members with TLS, upgrade, restore, migration, regions",
        cases: manual::cases,
    },
    Suite {
        name: "guide",
        about: "the page on controllers, in a new crate that depends on the last commit",
        cases: manual::controller::cases,
    },
    Suite {
        name: "last-release",
        about: "the examples, the demo and the guides of the last release, with today's client library",
        cases: manual::last_release::cases,
    },
];

/// Runs the cases that the command line selects.
pub fn run() -> std::process::ExitCode {
    suite::run(SUITES, Options::prepare)
}
