//! The differential suite: sends the same requests to etcd 3.7.1 and to a server under test, the
//! *subject*. The normalised responses, event streams and hashes must be equal.
//!
//! The suite knows only the binary of Mainstay and its network API, so an etcd client would see
//! every difference that the suite reports. The results of etcd are the expected ones, with two
//! exceptions: the intentional differences in `deviations`, and the rules in `stream`, which every
//! watch stream must follow.
//!
//! Read next: [`SUITES`], `request` and `outcome` (what is compared), `server_pair` (how), `generate`
//! (random requests), `script` (fixed sequences of requests).

pub mod apiserver;
pub mod archive;
pub mod auth;
pub mod case;
pub mod certificates;
pub mod client;
pub mod clients;
pub mod cluster;
pub mod command;
pub mod compare;
pub mod coverage;
pub mod deviations;
pub mod diff;
pub mod disk;
pub mod etcdctl;
pub mod generate;
pub mod go_client;
pub mod habits;
pub mod http;
pub mod http_endpoint;
pub mod installations;
pub mod json;
pub mod known_state;
mod lawful;
pub mod lock;
pub mod manual;
pub mod member;
pub mod migrate;
pub mod network;
pub mod normalise;
pub mod observe;
pub mod on_call;
pub mod options;
pub mod outcome;
pub mod outcomes;
pub mod pasts;
pub mod perform;
pub mod plain_http;
pub mod probes;
pub mod raw;
pub mod reflect;
pub mod request;
pub mod required_coverage;
pub mod rust_client;
pub mod script;
pub mod script_runner;
pub mod server_pair;
pub mod slips;
pub mod snapshot;
pub mod sort_ties;
pub mod special_comparisons;
pub mod stores;
pub mod stream;
pub mod target;
pub mod tls;

use case::Suite;
use mainstay_harness::suite;
use options::Options;

pub const SUITES: &[Suite] = &[
    Suite {
        name: "diff",
        about: "random requests on new clusters of one or three members: responses, errors, events, hashes",
        cases: diff::cases,
    },
    Suite {
        name: "script",
        about: "fixed sequences of requests; a case has the name of its function",
        cases: script::cases,
    },
    Suite {
        name: "etcdctl",
        about: "exit codes and output of etcdctl; each case builds on the earlier ones",
        cases: etcdctl::cases,
    },
    Suite {
        name: "http",
        about: "health endpoints in all states, /version, and the names of metrics",
        cases: http::cases,
    },
    Suite {
        name: "observe",
        about: "traces, log rotation, and limits for pings and streams",
        cases: observe::cases,
    },
    Suite {
        name: "go-client",
        about: "every workload of etcd's `benchmark`, which uses the Go client; only on the subject",
        cases: go_client::cases,
    },
    Suite {
        name: "installations",
        about: "replacing an etcd installation: data directories, flags, certificates, addresses",
        cases: installations::cases,
    },
    Suite {
        name: "pasts",
        about: "etcd 3.4 to 3.7 with a random past: restores and imports must give what etcd has shown",
        cases: pasts::cases,
    },
    Suite {
        name: "on-call",
        about: "get and history, doctor, top and the audit log",
        cases: on_call::cases,
    },
    Suite {
        name: "slips",
        about: "mistakes in a restore, and what --check-flags must find before an import",
        cases: slips::cases,
    },
    Suite {
        name: "habits",
        about: "what real programs expect of etcd, although its API does not promise it",
        cases: habits::cases,
    },
    Suite {
        name: "json",
        about: "the JSON gateway: every path, invalid input, streams, websockets, CORS, random requests",
        cases: json::cases,
    },
    Suite {
        name: "lock",
        about: "the lock and election services, and `etcdctl lock` and `elect`",
        cases: lock::cases,
    },
    Suite {
        name: "outcomes",
        about: "what an application sees of a call that fails or is abandoned",
        cases: outcomes::cases,
    },
    Suite {
        name: "member",
        about: "members added, promoted, removed, moved and lost; discovery of a cluster",
        cases: member::cases,
    },
    Suite {
        name: "rust-client",
        about: "the `etcd-client` crate",
        cases: rust_client::cases,
    },
    Suite {
        name: "client",
        about: "our client `store/client` with both servers, also while members are killed; its examples",
        cases: client::cases,
    },
    Suite {
        name: "clients",
        about: "client libraries of Go, Python, Java, Node and Rust, and `curl`, over TLS and as users",
        cases: clients::cases,
    },
    Suite {
        name: "snapshot",
        about: "backups of each server restored by the other, import of a stopped etcd, damaged files",
        cases: snapshot::cases,
    },
    Suite {
        name: "archive",
        about: "continuous backup of both servers, with faults; restores to revisions and times",
        cases: archive::cases,
    },
    Suite {
        name: "migrate",
        about: "live migration: the pages, an API server, bad input, backups; with --long also from etcd 3.5 and 3.6",
        cases: migrate::cases,
    },
    Suite {
        name: "manual",
        about: "the commands of the manual: three members with TLS, upgrade, restore, migration",
        cases: manual::cases,
    },
    Suite {
        name: "guide",
        about: "the page on controllers, in a new crate that depends on the last commit",
        cases: manual::controller::cases,
    },
    Suite {
        name: "tls",
        about: "TLS on every listener: refused clients, rotation under load, idle connections",
        cases: tls::cases,
    },
    Suite {
        name: "auth",
        about: "users, roles, tokens and permissions, and one case for each security advisory",
        cases: auth::cases,
    },
    Suite {
        name: "stores",
        about: "many stores in one cluster: isolation, limits, backups, API servers, and the comparison with etcd",
        cases: stores::cases,
    },
    Suite {
        name: "lawful",
        about: "large lists, many watchers, slow readers and restarts end as with etcd, in little memory",
        cases: lawful::cases,
    },
    Suite {
        name: "apiserver",
        about: "kube-apiserver on three members of the subject, whose leader is killed",
        cases: apiserver::cases,
    },
];

/// Runs the cases that the command line selects.
pub fn run() -> std::process::ExitCode {
    suite::run(SUITES, Options::prepare)
}
