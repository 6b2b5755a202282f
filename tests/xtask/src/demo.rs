//! `cargo xtask demo`: a controller that starts and stops worker processes according to keys in the
//! store. It shows how to use the client library.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::background::Background;
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::{command, interrupt, process};
use xtask::{paths, server, setup, tools};

/// The members must serve clients within this time.
const START_LIMIT: Duration = Duration::from_secs(120);
/// A process must exit within this time after SIGTERM.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// The replicas of the controller. One of them is the leader.
const REPLICAS: [&str; 2] = ["one", "two"];

pub fn run(workers: usize) -> Result<()> {
    interrupt::listen()?;
    setup::install_missing(tools::SERVER)?;
    let program = server::quick_build()?;
    let fleet = server::quick_program("mainstay-fleet")?;

    let folder = paths::cache()?.join("demo");
    let _ = fs::remove_dir_all(&folder);
    let mut cluster = Cluster::start(&ClusterConfig {
        program: program.clone(),
        folder: folder.clone(),
        ports: ClusterConfig::default_ports(3),
        token: "mainstay-demo".to_owned(),
        secure: false,
        flags: Vec::new(),
    })?;
    cluster.wait_until_serving(START_LIMIT)?;
    let endpoints = cluster.endpoints().join(",");
    let mut controllers = Vec::new();
    for name in REPLICAS {
        let mut controller = Command::new(&fleet);
        controller.args(["controller", "--endpoints", &endpoints, "--name", name]);
        let log = folder.join(format!("controller-{name}.log"));
        controllers.push(Background::start(&mut controller, &log)?);
    }
    let spec = format!(r#"{{"workers":{workers},"job":"paint"}}"#);
    let mut put = Command::new(&program);
    command::output(put.args(["put", "fleet/kinds/blue", &spec, "--endpoints", &endpoints]))?;
    print_example_commands(&program, &controllers, &cluster);
    let result = show_table(&fleet, &endpoints);
    println!("\nstopping the controllers, the workers and the members");
    for controller in &mut controllers {
        process::terminate(controller.child.id());
        let has_exited = || Ok(controller.child.try_wait()?.is_some());
        process::wait_uninterrupted("a controller exits", STOP_LIMIT, has_exited)?;
    }
    let stop_result = Command::new(&fleet)
        .args(["stop", "--endpoints", &endpoints])
        .status();
    cluster.stop(None)?;
    stop_result.context("cannot stop the workers")?;
    result
}

/// Shows the table of workers (`mainstay-fleet table`) until the user stops the demo.
fn show_table(fleet: &Path, endpoints: &str) -> Result<()> {
    let mut table = Command::new(fleet)
        .args(["table", "--endpoints", endpoints])
        .stdin(Stdio::null())
        .spawn()
        .context("cannot show the table")?;
    while !interrupt::requested() {
        if let Some(status) = table.try_wait()? {
            bail!("the table exited with {status}");
        }
        std::thread::sleep(process::POLL);
    }
    // Ctrl-C may have ended the table already.
    let _ = table.kill();
    table.wait().map(drop).context("cannot stop the table")
}

fn print_example_commands(program: &Path, controllers: &[Background], cluster: &Cluster) {
    println!("\nthe controller runs the workers that the keys under fleet/kinds/ describe");
    println!("to try in another terminal:");
    for line in [
        r#"put fleet/kinds/blue '{"workers":5,"job":"paint"}'"#,
        r#"put fleet/kinds/blue '{"workers":5,"job":"sing"}'"#,
        r#"put fleet/kinds/green '{"workers":2}'"#,
        "del fleet/kinds/green",
    ] {
        println!("  {} {line}", program.display());
    }
    println!("  kill -9 <the pid of a worker in the table>");
    for (name, controller) in REPLICAS.iter().zip(controllers) {
        println!("  kill -9 {}    # controller {name}", controller.child.id());
    }
    for (member, pid) in cluster.members.iter().zip(cluster.pids()) {
        println!("  kill -9 {pid}    # member {}", member.name);
    }
    println!("Ctrl-C stops everything\n");
}
