//! All suites. Of those that can start, the one that stands first does. So the builds come first, then
//! the chains of suites that share a resource, and then the suites that take longest.
//!
//! The first column is the tier: the first command that runs the suite. The number is the time limit in minutes.
//! A short form makes the same random choices in each run. With `--test-threads`, cases that mostly wait overlap.

use xtask::tools::CLIENTS;
use xtask::tools::Tool::{
    Busybox, Dpkg, Git, Ip, Jq, Micromamba, Mkfs, Npm, Openssl, Perf, Protoc, Qemu, QemuSystem,
    Strace,
};

use super::Kind::{Compiling, Simulated};
use super::Programs::{Core, Optimised, Quick};
use super::Requirement::{History, Root};
use super::Resource::{Cargo, Cores};
use super::Tier::{All, ByName, Ci, Full, Test};
use super::{Suite, compiler, demanding, peers, programs, suite};
use crate::installed;

#[rustfmt::skip]
pub const SUITES: &[Suite] = &[
    compiler(Ci, "fmt", "cargo fmt --all --check -- --color never"),
    // The first build also compiles RocksDB and all other dependencies.
    programs(Core, "xtask step programs core"),
    programs(Quick, "xtask step programs quick").with(&[Protoc]),
    programs(Optimised, "xtask step programs optimised").with(&[Protoc]),
    compiler(ByName, "build", "xtask step build-tests product").uses(Cargo),
    compiler(ByName, "build-tools", "xtask step build-tests workspace").uses(Cargo).with(&[Protoc]),
    compiler(ByName, "old-servers", "xtask step old-servers").uses(Cargo).with(&[Git]),
    compiler(ByName, "old-operator", "xtask step old-operator").uses(Cargo).with(&[Git]),
    compiler(Ci, "clippy", "xtask step clippy").uses(Cargo).with(&[Protoc]),
    compiler(Ci, "doc", "xtask step doc-tests").uses(Cargo).with(&[Protoc]),
    // Releases build each program alone, and users the client. Their dependencies then lack the features that only other crates enable.
    compiler(Full, "alone", "cargo check --locked --package mainstay-server && cargo check --locked --package mainstay-client && \
        cargo check --locked --package mainstay-operator && cargo check --locked --package kubectl-mainstay").uses(Cargo),
    compiler(All, "packages", "cargo package --allow-dirty --package mainstay-proto --package mainstay-transport --package mainstay-client").uses(Cargo),
    compiler(Full, "site", "xtask docs --build").uses(Cargo).with(&[Micromamba]),
    compiler(Ci, "deny", "xtask step deny licenses bans sources"),
    // Downloads a database with git, which not every machine can.
    compiler(ByName, "advisories", "xtask step deny advisories").with(&[Git]),
    peers("etcd", "xtask peers etcd etcdctl etcdutl benchmark"),
    peers("old-etcds", "xtask step old-etcds").with(&[Micromamba]),
    peers("api-server", "xtask peers kube-apiserver kubectl").with(&[Openssl]),
    peers("node-peers", "xtask peers kube-controller-manager kube-scheduler kubelet kube-proxy coredns csi-plugin helm"),
    peers("helm", "xtask peers helm"),
    peers("s3", "xtask peers versitygw kube-controller-manager"),
    peers("linters", "xtask peers promtool actionlint"),
    peers("outside-tests", "xtask step outside --build"),
    peers("azurite", "xtask clients azurite").with(&[Npm]),
    peers("other-clients", "xtask clients").with(CLIENTS),
    compiler(Ci, "go-lint", "xtask step go-lint").after("etcd"),

    demanding(Full, "operator", 45, "xtask kube test operator --core --only rolling")
        .long("xtask kube test operator --long && xtask kube test operator --core --only backup")
        .after("etcd api-server node-peers")
        .on_node(),
    demanding(Full, "nodes", 30, "xtask kube test nodes --only kubelet-stops")
        .long("xtask kube test nodes")
        .after("etcd api-server node-peers")
        .on_node(),
    demanding(Full, "gitops", 45, "xtask kube test gitops --only lost")
        .long("xtask kube test gitops")
        .after("etcd api-server node-peers")
        .long_after("old-servers old-operator")
        .requires(History)
        .with(&[Git, Micromamba])
        .on_node(),
    demanding(Full, "plain-chart", 20, "xtask kube test chart --only rollouts")
        .long("xtask kube test chart --long")
        .after("etcd api-server node-peers s3")
        .on_node(),
    demanding(Full, "etcd-image", 20, "xtask kube test etcd-image --only exchanged")
        .long("xtask kube test etcd-image")
        .after("etcd api-server node-peers")
        .on_node(),

    demanding(Full, "disks", 12, "mainstay-chaos disks --skip slow").long("mainstay-chaos disks --long --timed").requires(Root).uses(Cores),
    demanding(Full, "half", 12, "mainstay-chaos half --seconds 20 --seed 1 --seeds 4 --jobs 4")
        .long("mainstay-chaos half --seconds 20 --seeds 200 --jobs 4 --timed")
        .root_part("faults of disks and name servers")
        .with(&[Mkfs])
        .uses(Cores),
    demanding(Full, "quorum", 12, "mainstay-chaos quorum --seconds 10").long("mainstay-chaos quorum --timed").uses(Cores),
    demanding(Full, "migration-faults", 15, "mainstay-chaos migrate").long("mainstay-chaos migrate --long").after("etcd").uses(Cores),

    suite(Ci, "last-release", 60, "xtask last-release").uses(Cargo).after("etcd").requires(History).with(&[Ip]).of_kind(Compiling),
    suite(Full, "guide", 30, "mainstay-wire guide").after("etcd").requires(History).with(&[Ip]).of_kind(Compiling),

    suite(Test, "unit", 25, "xtask step run-tests unit").after("build"),
    suite(Test, "tests", 25, "xtask step run-tests integration").after("build"),
    suite(Test, "stories", 30, "mainstay-simulation stories").after("build").of_kind(Simulated),
    suite(Test, "seeds", 15, "mainstay-simulation search --seeds 3 --jobs 1").after("build").of_kind(Simulated),
    suite(Test, "leaders", 10, "mainstay-chaos leaders"),
    suite(Test, "disasters", 10, "mainstay-chaos histories::search --seed 2 --seeds 3")
        .long("mainstay-chaos histories::search --seeds 200"),
    suite(Test, "frozen", 10, "mainstay-chaos upgrade::frozen"),
    suite(Test, "readme", 5, "xtask step readme"),
    suite(Ci, "tools", 15, "xtask step run-tests tools").after("build-tools").with(&[Git]),
    suite(Full, "charts", 35, "mainstay-charts lint && mainstay-charts api-server")
        .long("mainstay-charts lint && mainstay-charts api-server && mainstay-charts platforms")
        .after("etcd api-server helm linters")
        .with(&[Micromamba]),
    suite(Ci, "script", 15, "mainstay-wire script")
        .long("mainstay-wire script --long && mainstay-wire script::cluster --tls")
        .after("etcd"),
    demanding(Ci, "planted", 25, "mainstay-chaos planted").after("etcd").root_part("power cuts").with(&[Mkfs]),
    demanding(Full, "regions", 15, "mainstay-chaos regions --seconds 20").long("mainstay-chaos regions --seconds 300 --timed"),
    suite(Full, "mainstay-client", 15, "mainstay-wire mainstay-client --seeds 1 --skip etcd --skip reflector")
        .long("mainstay-wire mainstay-client --long --seeds 3")
        .after("etcd")
        .long_after("api-server")
        .root_part("disconnected members")
        .with(&[Ip]),
    suite(Full, "drop-in", 20, "mainstay-wire drop-in::etcd")
        .long("mainstay-wire drop-in --long")
        .after("etcd")
        .long_after("other-clients")
        .root_part("volumes of other owners, full disks, containers")
        .with(&[Ip, Openssl, Qemu])
        .long_with(&[Micromamba, Strace]),
    suite(Full, "backup-resources", 20, "mainstay-charts backups").after("etcd api-server helm"),
    // The short form keeps the release that began each spelling of the resources, and the last release.
    suite(Full, "resources", 25, "mainstay-charts mistakes && \
        mainstay-charts releases --skip 6f1d977b --skip 97f8afc5 --skip e7019a42 --skip 4f24a158")
        .long("mainstay-charts mistakes && mainstay-charts releases")
        .after("etcd api-server helm"),
    suite(Full, "upgrade", 20, "mainstay-chaos upgrade --skip frozen --test-threads 2").after("old-servers"),
    suite(Full, "manual", 15, "mainstay-wire manual").after("etcd old-servers").with(&[Ip, Jq]),
    suite(Ci, "backup", 20, "mainstay-wire snapshot --test-threads 2")
        .long("mainstay-wire snapshot --long")
        .after("etcd")
        .root_part("a volume that grows"),
    suite(Full, "archive", 20, "mainstay-wire archive --test-threads 2")
        .long("mainstay-wire archive --long")
        .after("etcd api-server s3 old-servers")
        .root_part("a slow link")
        .with(&[Ip])
        .long_with(&[Micromamba]),
    suite(Full, "buckets", 15, "mainstay-wire buckets").after("etcd s3 azurite"),
    demanding(Full, "migrate", 20, "mainstay-wire migrate").long("mainstay-wire migrate --long --timed")
        .after("etcd api-server old-servers").long_after("old-etcds"),
    // In seed 85, each member has its own hash of a password.
    suite(Full, "old-data", 40, "mainstay-wire old-data --seeds 6 && mainstay-wire old-data --seed 85")
        .long("mainstay-wire old-data --seeds 100").after("etcd old-etcds"),
    demanding(Full, "diagnostics", 30, "mainstay-wire diagnostics").long("mainstay-wire diagnostics --long")
        .after("etcd api-server").root_part("the doctor").with(&[Ip, Strace]),
    suite(Ci, "controllers", 15, "mainstay-wire controllers --seeds 1").long("mainstay-wire controllers --long --seeds 3").after("etcd"),
    suite(Ci, "commands", 15, "mainstay-wire commands").after("etcd").root_part("the default endpoint"),
    suite(Ci, "histories", 40, "mainstay-chaos histories --skip search --skip far && mainstay-wire histories --test-threads 2")
        .after("etcd api-server").root_part("a full volume"),
    suite(Full, "admin-mistakes", 10, "mainstay-wire admin-mistakes --test-threads 2").after("etcd old-servers"),
    suite(Ci, "replicas", 7, "mainstay-wire replicas --test-threads 2").after("etcd"),
    demanding(Full, "regions-apiserver", 10, "mainstay-wire regions").long("mainstay-wire regions --timed").after("etcd api-server"),
    suite(Ci, "member", 15, "mainstay-wire member --test-threads 2").long("mainstay-wire member --long").after("etcd")
        .root_part("SRV records, cut links").with(&[Ip]),
    demanding(Ci, "auth", 15, "mainstay-wire auth")
        .long("mainstay-wire auth --long --timed && mainstay-wire auth --tls --timed")
        .after("etcd"),
    suite(Ci, "json", 7, "mainstay-wire json && mainstay-wire json --tls").after("etcd"),
    suite(Ci, "apiserver", 10, "mainstay-wire apiserver --tls --objects 1000")
        .long("mainstay-wire apiserver && mainstay-wire apiserver --tls")
        .after("etcd api-server"),
    suite(Full, "stores", 15, "mainstay-wire stores --seeds 2 --skip search").long("mainstay-wire stores --seeds 30").after("etcd api-server"),
    suite(Full, "within-limits", 15, "mainstay-wire within-limits --seeds 2").long("mainstay-wire within-limits --long").after("etcd api-server"),
    suite(Ci, "random", 15, "mainstay-wire random --seeds 8")
        .long("mainstay-wire random --seeds 100 && mainstay-wire random --tls --seeds 20 --start-seed 101")
        .after("etcd"),
    suite(Ci, "etcdctl", 5, "mainstay-wire etcdctl").long("mainstay-wire etcdctl --long").after("etcd"),
    suite(Ci, "failed-calls", 7, "mainstay-wire failed-calls").after("etcd"),
    suite(Ci, "client-expectations", 5, "mainstay-wire client-expectations").after("etcd"),
    suite(Ci, "http", 5, "mainstay-wire http").after("etcd"),
    demanding(Ci, "bootstrap", 5, "mainstay-chaos bootstrap").long("mainstay-chaos bootstrap --timed"),
    suite(Ci, "disk-full", 8, "mainstay-chaos disk-full").requires(Root).with(&[Mkfs]),
    suite(Full, "installed", 30, "xtask installed").long("xtask installed --from-git").with(installed::TOOLS),
    suite(Ci, "tls", 5, "mainstay-wire tls").after("etcd"),
    suite(Ci, "malformed", 5, "mainstay-chaos malformed"),
    suite(Ci, "lock", 7, "mainstay-wire lock").long("mainstay-wire lock && mainstay-wire lock --tls").after("etcd"),
    demanding(Ci, "chaos", 10, "mainstay-chaos run --seconds 45")
        .long("mainstay-chaos run --seconds 300 --timed && mainstay-chaos run --seconds 120 --members 5 --timed")
        .root_part("power cuts")
        .with(&[Mkfs]),
    demanding(Ci, "application", 10, "mainstay-chaos application --seconds 40")
        .long("mainstay-chaos application --seconds 300")
        .after("etcd")
        .root_part("hung disks"),
    demanding(Full, "store-faults", 12, "mainstay-chaos stores --seconds 20")
        .long("mainstay-chaos stores --seconds 300 --timed")
        .with(&[Mkfs]),
    demanding(Full, "patterns", 12, "mainstay-chaos patterns --break cut --jobs 3")
        .long("mainstay-chaos patterns --pattern all --break cut --jobs 3 --timed && \
            mainstay-chaos patterns --break black-hole --break slow --break lossy --jobs 3 --timed"),
    demanding(Ci, "files", 12, "mainstay-chaos files --jobs 3"),
    demanding(Full, "names", 6, "mainstay-chaos names").long("mainstay-chaos names --timed").requires(Root),
    demanding(Full, "members", 12, "mainstay-chaos members --skip without").long("mainstay-chaos members --timed"),
    suite(Full, "failovers", 15, "mainstay-chaos histories::far"),
    demanding(Full, "replace", 10, "mainstay-chaos replace --rounds 6").long("mainstay-chaos replace --rounds 6 --timed"),
    demanding(Full, "snapshot", 12, "mainstay-chaos snapshot --megabytes 32").long("mainstay-chaos snapshot"),

    demanding(All, "memory-mix", 120, "mainstay-wire memory-mix --long --seeds 1").after("etcd").requires(Root),
    suite(All, "kernel", 15, "mainstay-wire kernel").with(&[Busybox, Dpkg, QemuSystem]),
    // A store of 200 MB whose members need snapshots after 3,000 entries.
    demanding(All, "large", 90, "mainstay-bench large --alone --gigabytes 0.2 --seconds 5 --restore --soak-seconds 30 \
        --soak-rate 200 --link-megabytes 10 --flag --snapshot-catchup-entries=3000 --flag --snapshot-count=100 \
        --flag --memory-bytes=134217728 --flag --election-timeout=3000 --timed")
        .after("etcd"),
    suite(All, "simulation", 120,
        "mainstay-simulation stories --long && mainstay-simulation search --new --seeds 5000 && mainstay-simulation-planted planted")
        .of_kind(Simulated),
    suite(All, "node-search", 30, "xtask step node-search 0..1000").after("build").of_kind(Simulated),
    suite(All, "languages", 5, "mainstay-wire languages --plain && mainstay-wire languages").after("etcd other-clients"),
    suite(All, "etcd-benchmark", 4, "mainstay-wire etcd-benchmark").after("etcd"),
    suite(All, "telemetry", 4, "mainstay-wire telemetry").after("etcd"),
    suite(All, "etcd-client-crate", 3, "mainstay-wire etcd-client-crate").after("etcd"),
    demanding(All, "unauthenticated", 6, "mainstay-chaos unauthenticated"),
    demanding(All, "abuse", 10, "mainstay-chaos abuse"),
    demanding(All, "kubernetes-load", 20, "mainstay-bench kubernetes --alone --rounds 1 --scale 0.05 && \
        mainstay-bench kubernetes --memory-mib 256")
        .after("etcd api-server")
        .requires(Root)
        .with(&[Perf]),
    demanding(All, "operator-upgrade", 45, "xtask kube test operator --upgrade")
        .after("etcd api-server node-peers old-servers old-operator")
        .requires(History)
        .on_node(),
    demanding(All, "node", 10, "xtask kube test && xtask kube test --datastore mainstay")
        .after("etcd api-server node-peers")
        .on_node(),
    demanding(All, "cached-dns", 30, "xtask kube test chart --cached-dns --long --only rollouts && \
        xtask kube test operator --cached-dns --only rolling")
        .after("etcd api-server node-peers")
        .on_node(),
    demanding(All, "kubernetes-pages", 20, "xtask kube test kubeadm && xtask kube test quick-start")
        .after("etcd api-server node-peers")
        .on_node(),
    // The first run of the next two also builds their version of Kubernetes.
    demanding(All, "oldest-kubernetes", 40, "mainstay-charts api-server --kubernetes 1.31 && \
        mainstay-charts mistakes --kubernetes 1.31")
        .after("etcd api-server helm linters"),
    demanding(All, "newest-kubernetes", 60, "mainstay-wire apiserver --kubernetes 1.38 && \
        mainstay-wire compressed --kubernetes 1.38 && \
        xtask kube test --kubernetes 1.38 --datastore mainstay && \
        xtask kube test --kubernetes 1.38 operator --core --datastore mainstay")
        .after("etcd api-server node-peers")
        .on_node(),
    // `--platform arm64` is left out, because it needs a second build of RocksDB and the server.
    demanding(All, "platforms", 10, "xtask kube test operator --platform ipv6 && \
        xtask kube test operator --platform dual-stack && \
        xtask kube test operator --platform openshift")
        .after("etcd api-server node-peers")
        .on_node(),
    demanding(All, "outside", 40, "xtask step outside").after("etcd outside-tests").with(&[Ip]),
    demanding(All, "fuzz", 30, "xtask fuzz --seconds 60").uses(Cargo),
];
