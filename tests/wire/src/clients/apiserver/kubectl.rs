use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::ChildStdout;
use tokio::process::Command;
use tokio::time::timeout;

use super::Fixture;
use super::control_plane::ControlPlane;
use crate::support::command;
use crate::support::options::Options;

const COMMAND_WAIT: Duration = Duration::from_secs(120);
const EVENT_WAIT: Duration = Duration::from_secs(20);
/// Number of objects for the paged list.
const PAGED_OBJECTS: usize = 25;
/// Prints the type, name and value of each event.
const WATCH: &str = "get configmaps --watch --output-watch-events --no-headers -o \
                     custom-columns=TYPE:.type,NAME:.object.metadata.name,VALUE:.object.data.x";

/// Tests these kubectl commands: `create`, `patch`, `apply`, `get --watch`, `get` with paging, and `delete`.
pub(super) async fn run(_: &Options, fixture: &mut Fixture) -> Result<()> {
    let plane = &fixture.plane;
    expect(plane, "create namespace wire", "", "namespace/wire created").await?;
    let mut watch = command(plane, WATCH)
        .stdout(Stdio::piped())
        .stdin(Stdio::null())
        .spawn()?;
    let mut events = BufReader::new(watch.stdout.take().context("stdout")?).lines();
    let manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: one, namespace: wire}\n\
                    data: {x: \"1\"}\n";
    expect(plane, "create -f -", manifest, "configmap/one created").await?;
    // This event shows that the watch has started, so it cannot miss the next changes.
    expect_event(&mut events, "ADDED one 1").await?;
    let second_create = kubectl(plane, "create -f -", manifest).await;
    ensure!(second_create.is_err(), "the same object was created twice");
    let patch = "patch configmap one -p {\"data\":{\"x\":\"2\"}}";
    expect(plane, patch, "", "configmap/one patched").await?;
    expect(plane, "get configmap one -o jsonpath={.data.x}", "", "2").await?;
    let changed = manifest.replace("\"1\"", "\"3\"");
    let apply = "apply --server-side --force-conflicts -f -";
    expect(plane, apply, &changed, "serverside-applied").await?;
    let deleted = "configmap \"one\" deleted";
    expect(plane, "delete configmap one", "", deleted).await?;
    for expected in ["MODIFIED one 2", "MODIFIED one 3", "DELETED one 3"] {
        expect_event(&mut events, expected).await?;
    }
    watch.kill().await?;
    let manifests: Vec<String> = (0..PAGED_OBJECTS)
        .map(|at| manifest.replace("name: one", &format!("name: paged-{at:02}")))
        .collect();
    kubectl(plane, "create -f -", &manifests.join("---\n")).await?;
    check_count(plane, "wire", PAGED_OBJECTS).await?;
    kubectl(plane, "delete configmaps --all", "").await?;
    check_count(plane, "wire", 0).await?;
    expect(plane, "get configmap one --ignore-not-found", "", "").await
}

/// Lists a namespace by pages and checks the number of its ConfigMaps.
pub async fn check_count(plane: &ControlPlane, namespace: &str, expected: usize) -> Result<()> {
    let page_size = (expected / 7).max(2);
    let line = format!("get configmaps -n {namespace} --chunk-size={page_size} -o name");
    let found = kubectl(plane, &line, "").await?.lines().count();
    ensure!(
        found == expected,
        "kubectl lists {found} ConfigMaps in {namespace} by pages of {page_size}, expected {expected}"
    );
    Ok(())
}

/// Runs a kubectl command, whose output must contain `expected`, or be empty if `expected` is empty.
async fn expect(plane: &ControlPlane, line: &str, input: &str, expected: &str) -> Result<()> {
    let out = kubectl(plane, line, input).await?;
    let is_expected = out.contains(expected) && expected.is_empty() == out.is_empty();
    ensure!(is_expected, "kubectl {line}: {out:?}, not {expected:?}");
    Ok(())
}

/// A kubectl command for the namespace `wire`, unless `line` names another namespace. The arguments
/// in `line` are separated by single spaces.
fn command(plane: &ControlPlane, line: &str) -> Command {
    let mut command = Command::new(&plane.kubectl);
    command.arg("--kubeconfig").arg(&plane.server.kubeconfig);
    command.arg("--namespace=wire").args(line.split(' '));
    command.kill_on_drop(true);
    command
}

/// Runs a kubectl command, which must succeed, and returns its standard output.
pub async fn kubectl(plane: &ControlPlane, line: &str, input: &str) -> Result<String> {
    let mut command = command(plane, line);
    let output = command::run(&mut command, input, COMMAND_WAIT).await?;
    output.into_stdout(command.as_std())
}

/// Reads the next line of `kubectl get --watch` and compares its words with `expected`.
async fn expect_event(events: &mut Lines<BufReader<ChildStdout>>, expected: &str) -> Result<()> {
    let line = timeout(EVENT_WAIT, events.next_line()).await;
    let line = line.with_context(|| format!("no event {expected}"))??;
    let line = line.unwrap_or_default();
    let is_expected = line.split_whitespace().eq(expected.split(' '));
    ensure!(is_expected, "the watch printed {line:?}, not {expected}");
    Ok(())
}
