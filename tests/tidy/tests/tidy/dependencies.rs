//! Dependencies point one way, between the groups of crates and inside each group (ARCHITECTURE.md, "Crates").

use std::path::Path;

use anyhow::{Context, Result};
use mainstay_tidy::manifest::{self, Manifest};
use mainstay_tidy::tree::{self, Source};

/// For each group of crates, the other groups that it may use.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "store/server",
        &[
            "store/member",
            "store/tools",
            "store/client",
            "store/common",
        ],
    ),
    ("store/member", &["store/common"]),
    ("store/tools", &["store/client", "store/common"]),
    // The client library uses only the network API.
    ("store/client", &["store/common"]),
    ("store/common", &[]),
    // So the operator needs no RocksDB.
    ("operator", &["store/tools", "store/client", "store/common"]),
];

/// Every crate may use this one.
const FOR_ALL: &str = "ids";

/// For each crate of the store, the crates of the workspace that it may depend on.
const STORE_CRATES: &[(&str, &str)] = &[
    ("common/proto", ""),
    ("common/ids", ""),
    ("common/intent", ""),
    ("common/durable", ""),
    ("member/threads", ""),
    ("common/transport", ""),
    ("client", "proto transport"),
    ("common/bbolt", ""),
    ("tools/cli", "client"),
    ("tools/bucket", "cli transport"),
    ("tools/probe", "client transport"),
    ("tools/connect", "bbolt cli client probe proto"),
    ("tools/values", "cli proto"),
    ("tools/doctor", "cli client probe transport"),
    (
        "tools/archive",
        "bbolt bucket cli client connect intent proto values",
    ),
    (
        "tools/migrate",
        "bbolt cli client connect probe proto transport",
    ),
    ("member/wal", "durable"),
    ("member/rocksdb", ""),
    ("member/mvcc", "durable proto rocksdb"),
    ("member/lease", "mvcc proto"),
    ("member/auth", "mvcc proto"),
    ("member/admission", "proto"),
    ("member/wire", "admission proto threads transport"),
    ("member/watch", "admission mvcc proto threads"),
    (
        "member/apply",
        "admission mvcc lease auth watch proto threads",
    ),
    ("member/snapshot", "apply bbolt mvcc lease auth proto"),
    (
        "member/raft",
        "admission durable intent transport wal apply mvcc lease auth watch proto threads",
    ),
    (
        "member/logins",
        "admission apply auth mvcc threads transport",
    ),
    (
        "member/api",
        "admission logins wire raft snapshot intent transport apply mvcc lease auth watch proto threads",
    ),
    (
        "server",
        "admission api archive bucket cli client connect doctor durable values intent migrate raft snapshot transport wal apply mvcc lease auth watch proto threads",
    ),
];

/// For each crate of the operator, the crates of the operator that it may depend on.
const OPERATOR_CRATES: &[(&str, &str)] = &[
    ("api", ""),
    ("plan", "operator-api"),
    ("member", ""),
    ("act", "operator-plan operator-api operator-member"),
    (
        "observe",
        "operator-act operator-plan operator-api operator-member",
    ),
    ("agent", "operator-api operator-member"),
    (
        "plugin",
        "operator-observe operator-act operator-plan operator-api operator-member",
    ),
    (
        "controller",
        "operator-agent operator-observe operator-act operator-plan operator-api operator-member",
    ),
];

fn find<'a>(manifests: &'a [Manifest], folder: &str) -> Result<&'a Manifest> {
    let found = manifests.iter().find(|manifest| manifest.folder == folder);
    found.with_context(|| format!("{folder} does not exist: update the rules in this test"))
}

/// The group of the crate in `folder`, with the other groups that it may use.
fn group(folder: &str) -> Option<&'static (&'static str, &'static [&'static str])> {
    let mut groups = GROUPS.iter();
    groups.find(|(group, _)| Path::new(folder).starts_with(group))
}

/// Checks that every crate in `folder` has a rule. Of the crates in `folder`, it may depend only on those that its
/// rule lists, separated by spaces.
fn check_rules(folder: &str, rules: &[(&str, &str)]) -> Result<()> {
    let manifests = manifest::all()?;
    let is_in_folder = |name: &String| {
        let mut inside = manifests
            .iter()
            .filter(|it| Path::new(&it.folder).starts_with(folder));
        inside.any(|manifest| manifest.name == *name)
    };
    for (name, allowed) in rules {
        let manifest = find(&manifests, &format!("{folder}/{name}"))?;
        for dependency in manifest
            .dependencies
            .iter()
            .filter(|name| is_in_folder(name))
        {
            let used = dependency.trim_start_matches("mainstay-");
            let mut allowed = allowed.split(' ').chain([FOR_ALL]);
            assert!(
                allowed.any(|allowed| allowed == used),
                "{folder}/{name} must not depend on {dependency}"
            );
        }
    }
    let prefix = format!("{folder}/");
    for Manifest { folder, .. } in &manifests {
        if let Some(name) = folder.strip_prefix(&prefix) {
            let has_rule = rules.iter().any(|(known, _)| *known == name);
            assert!(has_rule, "{folder} has no rule in this test");
        }
    }
    Ok(())
}

/// Checks that no crate in `names` depends on a crate in `forbidden`. The names are subfolders of `folder`.
fn forbid(folder: &str, names: &[&str], forbidden: &[&str]) -> Result<()> {
    let manifests = manifest::all()?;
    for name in names {
        let dependencies = &find(&manifests, &format!("{folder}/{name}"))?.dependencies;
        let mut forbidden = forbidden.iter();
        let found = forbidden.find(|used| dependencies.contains(**used));
        assert_eq!(found, None, "{folder}/{name} must not depend on this crate");
    }
    Ok(())
}

#[test]
fn a_group_uses_only_the_groups_below_it() -> Result<()> {
    let manifests = manifest::all()?;
    for (folder, _) in GROUPS {
        tree::ensure_exists(&format!("{folder}/README.md"))?;
    }
    for user in manifests
        .iter()
        .filter(|it| !it.folder.starts_with("tests/"))
    {
        let (own, allowed) =
            group(&user.folder).with_context(|| format!("{} is in no group", user.folder))?;
        for used in manifests
            .iter()
            .filter(|it| user.dependencies.contains(&it.name))
        {
            let is_allowed = group(&used.folder)
                .is_some_and(|(other, _)| other == own || allowed.contains(other));
            assert!(
                is_allowed,
                "{} must not depend on {}",
                user.folder, used.folder
            );
        }
    }
    Ok(())
}

#[test]
fn store_crates_depend_only_on_allowed_crates() -> Result<()> {
    check_rules("store", STORE_CRATES)
}

#[test]
fn operator_crates_depend_only_on_allowed_crates() -> Result<()> {
    check_rules("operator", OPERATOR_CRATES)
}

#[test]
fn every_store_crate_is_named_after_its_folder() -> Result<()> {
    for manifest in manifest::all()? {
        if manifest.folder.starts_with("store/")
            && let Some((_, name)) = manifest.folder.rsplit_once('/')
        {
            assert_eq!(manifest.name, format!("mainstay-{name}"));
        }
    }
    Ok(())
}

/// A user of the client library or of a released program must not get tokio's pausable clock.
#[test]
fn only_tests_enable_test_util() -> Result<()> {
    for Source { path, text } in tree::sources("Cargo.toml")? {
        let released = text.split("[dev-dependencies]").next().unwrap_or_default();
        assert!(
            path.starts_with("tests/") || !released.contains("test-util"),
            "{path}"
        );
    }
    Ok(())
}

/// A user of the client compiles no more crates than a user of kube with its runtime. Within this workspace, kube has a few more
/// features than that user gets, so the limit is a number: kube 5.0 with the feature `runtime` needs 150.
#[test]
fn the_client_is_no_heavier_than_kube() -> Result<()> {
    const CRATES_OF_KUBE: usize = 150;
    let arguments = "tree --locked --package=mainstay-client --edges=normal,build --prefix=none";
    let mut cargo = std::process::Command::new(env!("CARGO"));
    let output = cargo.args(arguments.split(' ')).output()?;
    assert!(output.status.success(), "{output:?}");
    let lines = String::from_utf8(output.stdout)?;
    let crates = std::collections::BTreeSet::from_iter(
        lines.lines().map(|line| line.trim_end_matches(" (*)")),
    );
    assert!(crates.len() <= CRATES_OF_KUBE, "{crates:?}");
    Ok(())
}

/// The output of the planner depends only on its arguments.
#[test]
fn the_planner_depends_on_no_io_crate() -> Result<()> {
    let io = ["kube", "tokio", "rand", "tonic", "hyper"];
    forbid("operator", &["plan"], &io)
}

#[test]
fn state_machine_and_log_depend_on_no_network_crate() -> Result<()> {
    let names = [
        "admission",
        "wal",
        "mvcc",
        "lease",
        "auth",
        "watch",
        "apply",
        "snapshot",
    ];
    let network = ["tonic", "hyper", "http", "axum", "tower"];
    forbid("store/member", &names, &network)
}

/// Every `cargo xtask` command waits for the harness, and unit tests in `store/` use `tests/network`.
#[test]
fn shared_test_crates_depend_on_no_crate_of_the_workspace() -> Result<()> {
    let manifests = manifest::all()?;
    let workspace = Vec::from_iter(manifests.iter().map(|manifest| manifest.name.as_str()));
    forbid("tests", &["harness", "network"], &workspace)?;
    forbid("tests", &["harness"], &["tokio"])
}

#[test]
fn only_store_raft_depends_on_openraft() -> Result<()> {
    tree::ensure_exists("store/member/raft")?;
    for manifest in manifest::all()? {
        let mut dependencies = manifest.dependencies.iter();
        let uses_openraft = dependencies.any(|name| name.starts_with("openraft"));
        assert!(
            !uses_openraft || manifest.folder == "store/member/raft",
            "{} must not depend on openraft",
            manifest.folder
        );
    }
    Ok(())
}

/// The state machine must be deterministic, so that all members reach the same state.
#[test]
fn the_state_machine_depends_on_no_clock_or_random_crate() -> Result<()> {
    let names = ["mvcc", "lease", "auth", "apply"];
    let nondeterministic = ["rand", "fastrand", "getrandom", "jiff", "time", "uuid"];
    forbid("store/member", &names, &nondeterministic)
}

#[test]
fn every_crate_inherits_the_workspace_lints() -> Result<()> {
    for manifest in manifest::all()? {
        assert!(
            manifest.inherits_lints,
            "{} lacks `[lints] workspace = true`",
            manifest.folder
        );
    }
    Ok(())
}
