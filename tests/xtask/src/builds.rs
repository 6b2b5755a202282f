//! The options of the two builds for development. All tasks use them, so that each crate is compiled once for each.

use std::process::Command;

use anyhow::Result;

use crate::paths;

/// Features of dependencies that only some tests enable. Without this list, the programs and the tests would each have
/// their own build of these crates, and of all that depend on them.
const SHARED_FEATURES: &str =
    "--features=kube/cel,parking_lot/arc_lock,tokio/test-util,tonic/default";

/// The same for our own crates. Earlier releases lack these features.
const OWN_FEATURES: &str = "--features=mainstay-client/http";

/// The build of `cargo xtask up`, of the tests of the crates, and of `.ci/run`. It is hardly optimised, and leaves out
/// jemalloc, which takes more than a minute to compile. It can plant faults, so these need no build of their own.
pub fn quick(arguments: &str) -> Result<Command> {
    let mut cargo = with_shared_features(arguments)?;
    cargo.args([
        OWN_FEATURES,
        "--profile=test",
        "--no-default-features",
        "--features=planted-faults",
    ]);
    Ok(cargo)
}

/// The build for load and for images: the profile `dev`.
pub fn optimised(arguments: &str) -> Result<Command> {
    with_shared_features(&format!("{arguments} {OWN_FEATURES}"))
}

/// A cargo command that reuses the compiled dependencies. The words of `arguments` are separated by spaces.
pub fn with_shared_features(arguments: &str) -> Result<Command> {
    let mut cargo = paths::cargo(&Vec::from_iter(arguments.split(' ')))?;
    cargo.arg(SHARED_FEATURES);
    Ok(cargo)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use mainstay_harness::command;

    use super::*;

    fn crates_with_features(selection: &str) -> BTreeSet<String> {
        let tree = format!("tree --locked --prefix=none --format={{p}}:{{f}} {selection}");
        let lines = command::output(&mut optimised(&tree).unwrap()).unwrap();
        lines.lines().map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    fn programs_and_tests_share_all_dependencies() {
        let all = crates_with_features("--workspace");
        for selection in ["--workspace --edges=no-dev", "--edges=normal,build,dev"] {
            let twice = &crates_with_features(selection) - &all;
            assert!(
                twice.is_empty(),
                "add to SHARED_FEATURES what these lack: {twice:?}"
            );
        }
    }
}
