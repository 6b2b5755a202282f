//! The suites of `cargo xtask test`: their commands, time limits and requirements.

use std::time::Duration;

use xtask::peers;

/// How much of a suite runs when the user is not root.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WithoutRoot {
    Complete,
    /// All except the named part.
    Except(&'static str),
    Skipped,
}

/// A group of commands that pass or fail together.
pub struct Suite {
    pub name: &'static str,
    /// The time limit, chosen for a machine with two cores.
    pub time_limit: Duration,
    /// Commands that run one after another. The first word of each is `cargo`, `cargo-deny`, or a test program of the
    /// workspace, which the suite [`PROGRAMS`] builds.
    steps: &'static str,
    /// Needs programs from outside the workspace: [`peers::STORE`], or the pinned version of cargo-deny.
    pub needs_external: bool,
    /// Needs these peers in addition to [`peers::STORE`].
    pub more_peers: &'static [&'static str],
    /// Needs the programs of `tests/wire/clients`.
    pub needs_clients: bool,
    pub without_root: WithoutRoot,
    /// Runs only if `--only` names it, because it takes long.
    pub by_name_only: bool,
    /// No other suite runs at the same time, because this suite needs two cores or measures time.
    pub runs_alone: bool,
}

/// All suites in the order in which they start. Suites that find errors quickly come first. Suites
/// that need the peers come later, because the peers are built while the first suites run. In a group of
/// suites that run in parallel, the longest comes first.
pub const SUITES: &[Suite] = &[
    local("fmt", 1, "cargo fmt --all --check -- --color never"),
    // The first build also compiles RocksDB and all other dependencies.
    local("build", 60, "cargo test --locked --workspace --no-run"),
    // Needs no peers, so it runs while they are being built.
    local(
        "tests",
        12,
        "cargo test --locked --workspace --no-fail-fast && \
         cargo run --quiet --package mainstay-tidy",
    ),
    local(
        "clippy",
        15,
        "cargo clippy --locked --workspace --all-targets -- -D warnings",
    ),
    // This suite must run after the suite `tests`, because `tests` overwrites the server with a build that is not optimised.
    //
    // The second step builds the examples for the suite `client`. That step uses the profile `test`, so it reuses the work of
    // the suite `build`. The two steps must be separate: with `--examples`, cargo would also build the server with the
    // features that only tests need.
    local(
        PROGRAMS,
        30,
        "cargo build --locked --workspace --bins && \
         cargo build --locked --workspace --examples --profile test",
    ),
    Suite {
        needs_clients: true,
        without_root: WithoutRoot::Except("volumes of other owners, full disks"),
        ..parallel("installations", 15, "mainstay-wire installations")
    },
    Suite {
        without_root: WithoutRoot::Except("disconnected members"),
        ..parallel("client", 12, "mainstay-wire client")
    },
    Suite {
        without_root: WithoutRoot::Except("a volume that grows"),
        ..parallel("backup", 5, "mainstay-wire snapshot")
    },
    parallel(
        "diff",
        10,
        "mainstay-wire diff --seeds 20 && mainstay-wire diff --tls --seeds 10 --start-seed 21",
    ),
    parallel(
        "script",
        8,
        "mainstay-wire script && mainstay-wire script::cluster --tls",
    ),
    parallel("auth", 9, "mainstay-wire auth && mainstay-wire auth --tls"),
    Suite {
        more_peers: peers::CHARTS,
        ..parallel(
            "charts",
            12,
            "mainstay-charts lint && mainstay-charts api-server && mainstay-charts platforms",
        )
    },
    Suite {
        without_root: WithoutRoot::Except("SRV records"),
        ..parallel("member", 10, "mainstay-wire member")
    },
    parallel("json", 7, "mainstay-wire json && mainstay-wire json --tls"),
    parallel("lock", 7, "mainstay-wire lock && mainstay-wire lock --tls"),
    Suite {
        needs_clients: true,
        ..parallel(
            "clients",
            5,
            "mainstay-wire clients --plain && mainstay-wire clients",
        )
    },
    parallel(
        "apiserver",
        8,
        "mainstay-wire apiserver && mainstay-wire apiserver --tls --objects 1000",
    ),
    // The first run also builds the previous release.
    parallel("upgrade", 12, "mainstay-chaos upgrade"),
    parallel("etcdctl", 5, "mainstay-wire etcdctl"),
    parallel("http", 3, "mainstay-wire http"),
    parallel("bootstrap", 5, "mainstay-chaos bootstrap"),
    parallel("tls", 5, "mainstay-wire tls"),
    parallel("observe", 4, "mainstay-wire observe"),
    parallel("go-client", 4, "mainstay-wire go-client"),
    parallel("rust-client", 3, "mainstay-wire rust-client"),
    parallel("malformed", 3, "mainstay-chaos malformed"),
    Suite {
        without_root: WithoutRoot::Skipped,
        ..parallel("disk-full", 4, "mainstay-chaos disk-full")
    },
    Suite {
        without_root: WithoutRoot::Except("power cuts"),
        ..exclusive("chaos", 6, "mainstay-chaos run --seconds 90")
    },
    Suite {
        // Does not run by default, because it needs a second build of the server.
        by_name_only: true,
        ..exclusive(
            "planted",
            25,
            "cargo xtask server --planted && mainstay-chaos planted",
        )
    },
    exclusive("patterns", 6, "mainstay-chaos patterns --jobs 3"),
    exclusive("files", 6, "mainstay-chaos files --jobs 3"),
    Suite {
        without_root: WithoutRoot::Skipped,
        ..exclusive("names", 3, "mainstay-chaos names")
    },
    exclusive("members", 8, "mainstay-chaos members"),
    exclusive("replace", 6, "mainstay-chaos replace --rounds 6"),
    exclusive("quorum", 8, "mainstay-chaos quorum"),
    exclusive("unauthenticated", 6, "mainstay-chaos unauthenticated"),
    Suite {
        by_name_only: true,
        ..exclusive("abuse", 10, "mainstay-chaos abuse")
    },
    exclusive("snapshot", 8, "mainstay-chaos snapshot --megabytes 64"),
    Suite {
        more_peers: peers::NODE,
        without_root: WithoutRoot::Skipped,
        ..exclusive(
            "node",
            10,
            "cargo xtask kube test && cargo xtask kube test --datastore mainstay",
        )
    },
    Suite {
        more_peers: peers::NODE,
        without_root: WithoutRoot::Skipped,
        // Without `--core`, the suite would take eight minutes more: see tests/kubernetes/README.md.
        ..exclusive("operator", 12, "cargo xtask kube test operator --core")
    },
    Suite {
        more_peers: peers::NODE,
        without_root: WithoutRoot::Skipped,
        // `--platform arm64` is left out, because it needs a second build of RocksDB and the server.
        ..exclusive(
            "platforms",
            10,
            "cargo xtask kube test operator --platform ipv6 && \
             cargo xtask kube test operator --platform dual-stack && \
             cargo xtask kube test operator --platform openshift",
        )
    },
    exclusive(
        "deny",
        2,
        "cargo-deny --workspace --config .deny.toml check licenses bans sources",
    ),
];

/// The suite that builds the server and the test programs.
pub const PROGRAMS: &str = "programs";

/// If one of these suites fails, no further suite runs: the later suites would fail too, or would test old programs.
pub const BUILDS: &[&str] = &["build", PROGRAMS];

impl Suite {
    pub fn steps(&self) -> impl Iterator<Item = &'static str> {
        self.steps.split(" && ")
    }

    /// Whether it runs programs that the suite [`PROGRAMS`] builds.
    pub fn runs_programs(&self) -> bool {
        let runs = |step: &str| step.starts_with("mainstay-") || step.starts_with("cargo xtask ");
        self.steps().any(runs)
    }

    pub fn runs_cargo_deny(&self) -> bool {
        self.steps().any(|step| step.starts_with("cargo-deny "))
    }
}

/// A suite that runs exclusively and needs no programs from outside the workspace.
const fn local(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        name,
        time_limit: Duration::from_secs(60 * minutes),
        steps,
        needs_external: false,
        more_peers: &[],
        needs_clients: false,
        without_root: WithoutRoot::Complete,
        by_name_only: false,
        runs_alone: true,
    }
}

/// A suite that needs the peers and runs exclusively.
const fn exclusive(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        needs_external: true,
        ..local(name, minutes, steps)
    }
}

/// A suite that needs the peers and may run in parallel with others.
const fn parallel(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        runs_alone: false,
        ..exclusive(name, minutes, steps)
    }
}
