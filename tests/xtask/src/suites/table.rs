//! All suites, in the order in which they start. Suites that find errors quickly come first. Suites that need
//! the peers come later, because the peers are built while the first suites run. In a group of suites that run
//! in parallel, the longest comes first.

use xtask::peers;

use super::Tier::{All, ByName, Check};
use super::WithoutRoot::{Except, Skipped};
use super::{PROGRAMS, Suite, exclusive, local, parallel};

#[rustfmt::skip]
pub const SUITES: &[Suite] = &[
    local("fmt", 1, "cargo fmt --all --check -- --color never").tier(Check),
    // The first build also compiles RocksDB and all other dependencies.
    local("build", 60, "cargo test --locked --workspace --no-run").tier(Check),
    local("unit", 10, "cargo test --locked --workspace --no-fail-fast --lib --bins \
        --test dependencies --test links --test sources").tier(Check),
    local("clippy", 15, "cargo clippy --locked --workspace --all-targets -- -D warnings").tier(Check),
    // The tests in the folders `tests` of the crates, and those in doc comments.
    local("tests", 15, "cargo test --locked --workspace --no-fail-fast --test * && \
        cargo test --locked --workspace --doc"),
    // This suite must run after those above, which overwrite the server with a build that is not optimised.
    //
    // The second step builds the examples for the suite `client`. That step uses the profile `test`, so it reuses the work of
    // the suite `build`. The two steps must be separate: with `--examples`, cargo would also build the server with the
    // features that only tests need.
    local(PROGRAMS, 30, "cargo build --locked --workspace --bins && \
        cargo build --locked --workspace --examples --profile test"),

    // Releases build each program alone. Its dependencies then lack the features that only other crates enable.
    local("alone", 15, "cargo check --locked --package mainstay-server && \
        cargo check --locked --package mainstay-operator && cargo check --locked --package kubectl-mainstay"),

    parallel("operator", 25, "cargo xtask kube test operator --core")
        .long("cargo xtask kube test operator --long")
        .on_node(),
    parallel("client", 12, "mainstay-wire client --skip etcd --skip reflector --skip fleet")
        .long("mainstay-wire client --long")
        .without_root(Except("disconnected members")),
    parallel("installations", 15, "mainstay-wire installations::etcd")
        .long("mainstay-wire installations --long")
        .with_clients()
        .without_root(Except("volumes of other owners, full disks")),
    parallel("script", 12, "mainstay-wire script")
        .long("mainstay-wire script --long && mainstay-wire script::cluster --tls"),
    parallel("backup-resources", 90, "mainstay-charts backups").with_peers(peers::CHARTS),
    parallel("charts", 20, "mainstay-charts lint && mainstay-charts api-server")
        .long("mainstay-charts lint && mainstay-charts api-server && mainstay-charts platforms")
        .with_peers(peers::CHARTS),
    parallel("resources", 15, "mainstay-charts mistakes && mainstay-charts releases").with_peers(peers::CHARTS),
    // The first run of the next two also builds the previous release.
    parallel("upgrade", 25, "mainstay-chaos upgrade"),
    parallel("manual", 25, "mainstay-wire manual"),
    parallel("backup", 10, "mainstay-wire snapshot")
        .long("mainstay-wire snapshot --long")
        .without_root(Except("a volume that grows")),
    parallel("archive", 10, "mainstay-wire archive")
        .long("mainstay-wire archive --long")
        .with_peers(peers::ARCHIVE),
    parallel("member", 10, "mainstay-wire member")
        .long("mainstay-wire member --long")
        .without_root(Except("SRV records")),
    parallel("auth", 9, "mainstay-wire auth").long("mainstay-wire auth --long && mainstay-wire auth --tls"),
    parallel("json", 7, "mainstay-wire json && mainstay-wire json --tls").tier(All),
    parallel("clients", 5, "mainstay-wire clients --plain && mainstay-wire clients").with_clients().tier(All),
    parallel("apiserver", 8, "mainstay-wire apiserver --tls --objects 1000")
        .long("mainstay-wire apiserver && mainstay-wire apiserver --tls"),
    parallel("stores", 15, "mainstay-wire stores --seeds 2").long("mainstay-wire stores --seeds 30"),
    parallel("diff", 10, "mainstay-wire diff --seeds 8")
        .long("mainstay-wire diff --seeds 100 && mainstay-wire diff --tls --seeds 20 --start-seed 101"),
    // The first run also checks the dependencies of the client library.
    parallel("old-programs", 25, "cargo xtask old-programs"),
    parallel("etcdctl", 5, "mainstay-wire etcdctl").tier(All),
    parallel("http", 3, "mainstay-wire http"),
    parallel("bootstrap", 5, "mainstay-chaos bootstrap"),
    parallel("disk-full", 4, "mainstay-chaos disk-full").without_root(Skipped),
    parallel("go-client", 4, "mainstay-wire go-client").tier(All),
    parallel("installed", 30, "cargo xtask installed").long("cargo xtask installed --from-git"),
    parallel("tls", 5, "mainstay-wire tls"),
    parallel("malformed", 3, "mainstay-chaos malformed"),
    parallel("lock", 7, "mainstay-wire lock").long("mainstay-wire lock && mainstay-wire lock --tls"),
    parallel("observe", 4, "mainstay-wire observe").tier(All),
    parallel("rust-client", 3, "mainstay-wire rust-client").tier(All),

    exclusive("chaos", 6, "mainstay-chaos run --seconds 45")
        .long("mainstay-chaos run --seconds 300 && mainstay-chaos run --seconds 120 --members 5")
        .without_root(Except("power cuts")),
    exclusive("store-faults", 8, "mainstay-chaos stores --seconds 20").long("mainstay-chaos stores --seconds 300"),
    exclusive("planted", 25, "cargo xtask server --planted && mainstay-chaos planted").tier(All),
    exclusive("patterns", 6, "mainstay-chaos patterns --break cut --jobs 3")
        .long("mainstay-chaos patterns --pattern all --break cut --jobs 3 && \
            mainstay-chaos patterns --break black-hole --break slow --break lossy --jobs 3"),
    exclusive("disks", 8, "mainstay-chaos disks --skip slow")
        .long("mainstay-chaos disks --long")
        .without_root(Skipped),
    exclusive("half", 8, "mainstay-chaos half --seconds 20 --seed 1 --seeds 4 --jobs 4")
        .long("mainstay-chaos half --seconds 20 --seeds 200 --jobs 4")
        .without_root(Except("faults of disks and name servers")),
    exclusive("files", 6, "mainstay-chaos files --jobs 3"),
    exclusive("names", 3, "mainstay-chaos names").without_root(Skipped),
    exclusive("members", 8, "mainstay-chaos members --skip without").long("mainstay-chaos members"),
    exclusive("replace", 6, "mainstay-chaos replace --rounds 6"),
    exclusive("quorum", 8, "mainstay-chaos quorum --seconds 10").long("mainstay-chaos quorum"),
    exclusive("unauthenticated", 6, "mainstay-chaos unauthenticated").tier(All),
    exclusive("abuse", 10, "mainstay-chaos abuse").tier(All),
    exclusive("snapshot", 8, "mainstay-chaos snapshot --megabytes 32").long("mainstay-chaos snapshot"),
    // A store of 200 MB whose members need snapshots after 3,000 entries.
    exclusive("large", 10, "mainstay-bench large --alone --gigabytes 0.2 --seconds 5 --restore --soak-seconds 30 \
        --soak-rate 200 --link-megabytes 10 --flag --snapshot-catchup-entries=3000 --flag --snapshot-count=100 \
        --flag --memory-bytes=134217728 --flag --election-timeout=3000"),
    exclusive("node", 10, "cargo xtask kube test && cargo xtask kube test --datastore mainstay")
        .on_node()
        .tier(All),
    // The first run of the next two also builds their version of Kubernetes.
    exclusive("oldest-kubernetes", 40, "mainstay-charts api-server --kubernetes 1.31 && \
        mainstay-charts mistakes --kubernetes 1.31")
        .with_peers(peers::CHARTS)
        .tier(All),
    exclusive("newest-kubernetes", 60, "cargo xtask kube test --kubernetes 1.37 --datastore mainstay && \
        cargo xtask kube test --kubernetes 1.37 operator --core --datastore mainstay")
        .on_node()
        .tier(All),
    // `--platform arm64` is left out, because it needs a second build of RocksDB and the server.
    exclusive("platforms", 10, "cargo xtask kube test operator --platform ipv6 && \
        cargo xtask kube test operator --platform dual-stack && \
        cargo xtask kube test operator --platform openshift")
        .on_node()
        .tier(All),
    exclusive("fuzz", 30, "cargo xtask fuzz --seconds 60").tier(All),
    exclusive("deny", 2, "cargo-deny --workspace --config .deny.toml check licenses bans sources"),
    // Downloads a database with git, which not every machine can.
    exclusive("advisories", 5, "cargo-deny --workspace --config .deny.toml check advisories").tier(ByName),
];
