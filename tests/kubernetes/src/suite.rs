//! Tests of the node itself: common Kubernetes features work on it, and stopping it leaves nothing
//! on the machine.

mod machine;
mod server;
mod undelete;
mod workload;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use mainstay_harness::process;
use mainstay_harness::stage::{self, Case, Stage};

use crate::expect::expect_error;
use crate::node::{Node, Options, down, load};
use crate::{cgroup, image, network};
use machine::MachineState;
use workload::Workload;
pub(crate) use workload::fetch;

/// Runs all test cases on a new node. Returns true if all passed.
pub fn run(options: &Options) -> Result<bool> {
    down(&options.folder)?;
    let before = Arc::new(MachineState::read()?);
    // `cargo xtask kube test` passes the images of Mainstay in `options.images`.
    let has_mainstay_image = !options.images.is_empty();
    let mut options = options.clone();
    let busybox = image::busybox()?.write_temporary()?;
    options.images.push(busybox.to_path_buf());
    let conclusion = stage::run(&[], |first| {
        let stage_options = options.clone();
        let machine = first.map(|()| stage_options);
        let node = machine.case("up", |options| Node::up(options));
        add_on_node(&node, options, busybox.to_path_buf(), has_mainstay_image);
        let expected = Arc::clone(&before);
        node.finish("down-restores-the-machine", move |node| {
            node.down()?;
            expected.expect_same(&MachineState::read()?)
        });
        machine.case("up-after-a-killed-run", |options| {
            start_after_killed_run(options)
        });
        machine.finish("second-down-restores-the-machine", move |options| {
            down(&options.folder)?;
            before.expect_same(&MachineState::read()?)
        });
    });
    Ok(!conclusion.has_failed())
}

/// Adds the cases that need a running node.
fn add_on_node(node: &Stage<Node>, options: Options, busybox: PathBuf, has_mainstay_image: bool) {
    node.case("load-image", move |node| load(&node.folder, &busybox));
    node.map(Workload::new).cases(WORKLOAD_CASES);
    node.case("api-server-reachable-after-bridge-change", |node| {
        check_bridge_change(node)
    });
    if has_mainstay_image {
        node.case("mainstay-image", |node| server::check_server(&node.kubectl));
        node.case("deleted-namespace-comes-back", |node| undelete::check(node));
    }
    node.case("lists-use-range-stream", |node| check_range_stream(node));
    node.case("node-is-locked", move |_| check_node_is_locked(&options));
    node.case("no-program-has-exited", |node| {
        if let Err(error) = machine::print_memory() {
            println!("      memory: {error:#}");
        }
        node.check()
    });
    node.case("program-exit-is-reported", |node| {
        check_program_exit_reported(node)
    });
}

/// Each case uses the objects that earlier cases created.
const WORKLOAD_CASES: &[(&str, Case<Workload>)] = &[
    ("stateful-set", Workload::start),
    ("headless-names", Workload::check_headless_names),
    ("cluster-ip", Workload::check_cluster_ip),
    ("exec-and-logs", Workload::check_exec_and_logs),
    ("secret-updated", Workload::update_secret),
    ("claim-expanded", Workload::expand_claim),
    ("volume-outlives-pod", Workload::replace_pod),
    ("volume-deleted-with-claim", Workload::delete_claims),
    ("invalid-manifest-rejected", Workload::apply_invalid),
];

/// The API server stays reachable when a port is added to the bridge and removed again. The MAC address of
/// this port is lower than those of the pods; `network.rs` explains why that matters.
fn check_bridge_change(node: &Node) -> Result<()> {
    let pid = cgroup::Group::cluster()
        .first_process()?
        .context("the node has no process")?;
    let request = || node.kubectl.run("get --raw /readyz");
    network::set_test_port(pid, true)?;
    let result = request();
    network::set_test_port(pid, false)?;
    result.and_then(|()| request())
}

/// Since Kubernetes 1.37, the API server lists objects with the RPC `RangeStream`. If the datastore does not know this RPC, the
/// API server silently uses `Range`, so only its metrics show the difference.
fn check_range_stream(node: &Node) -> Result<()> {
    let metrics = node.kubectl.output("get --raw /metrics")?;
    let has_row = |name: &str, label: &str| {
        let mut rows = metrics.lines();
        rows.any(|row| row.starts_with(name) && row.contains(label) && !row.ends_with(" 0"))
    };
    let is_enabled = has_row("kubernetes_feature_enabled{", "\"EtcdRangeStream\"");
    let is_used = has_row("etcd_requests_total{", "\"listStream\"");
    let has_failed = has_row("etcd_request_errors_total{", "\"listStream\"");
    if is_enabled != is_used || has_failed {
        bail!("RangeStream is enabled: {is_enabled}, is used: {is_used}, has failed: {has_failed}");
    }
    Ok(())
}

/// After a program of the node has exited, [`Node::check`] returns an error with the name of this program.
fn check_program_exit_reported(node: &Node) -> Result<()> {
    let scheduler = cgroup::Group::cluster().find_program("kube-scheduler")?;
    process::kill(scheduler.context("the scheduler is not running")?);
    let is_reported = || Ok(expect_error(node.check(), "kube-scheduler exited").is_ok());
    process::wait_until("the exit is reported", node.kubectl.limit, is_reported).map(drop)
}

/// Another run can neither replace nor stop a node that is in use.
fn check_node_is_locked(options: &Options) -> Result<()> {
    expect_error(Node::up(options), "another run")?;
    expect_error(down(&options.folder), "another run")
}

/// A new run replaces the node of a run that was killed.
fn start_after_killed_run(options: &Options) -> Result<()> {
    // Starts three nodes. The first node is still running when the second one starts. The second node
    // is killed, so only its folder remains when the third one starts.
    drop(Node::up(options)?);
    let first_processes = cgroup::Group::cluster().processes()?;
    let node = Node::up(options)?;
    let second_processes = cgroup::Group::cluster().processes()?;
    if let Some(pid) = first_processes
        .iter()
        .find(|pid| second_processes.contains(pid))
    {
        bail!("process {pid} of the first node is still running");
    }
    let init = cgroup::Group::cluster()
        .first_process()?
        .context("the second node has no process")?;
    process::kill(init);
    let have_exited = || Ok(cgroup::Group::cluster().processes()?.is_empty());
    let what = "all processes exit after the node's init process was killed";
    process::wait_until(what, node.kubectl.limit, have_exited)?;
    drop(node);
    Node::up(options)?.check()
}
