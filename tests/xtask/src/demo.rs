//! `cargo xtask demo`: runs the job scheduler of `tests/demo`, which shows how to use the client library.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::{command, interrupt, process};
use xtask::{paths, server, setup, tools};

/// The members must serve clients within this time.
const START_LIMIT: Duration = Duration::from_secs(120);
/// A process must exit within this time after SIGTERM.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// The replicas of the scheduler. One of them is the leader.
const SCHEDULERS: [&str; 2] = ["one", "two"];

/// A scheduler or a worker. It prints to the terminal, and logs to a file. Dropping it kills the process.
struct Part {
    title: String,
    child: Child,
}

impl Drop for Part {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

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
    let start = |(role, name): (&str, String)| {
        let log = File::create(folder.join(format!("{role}-{name}.log")))?;
        let mut command = Command::new(&fleet);
        // The user's variables may belong to another cluster.
        command
            .args([role, &name])
            .env_clear()
            .env("MAINSTAY_ENDPOINTS", &endpoints);
        let child = command.stdin(Stdio::null()).stderr(log).spawn();
        Ok(Part {
            title: format!("{role} {name}"),
            child: child.context("cannot start the demo")?,
        })
    };
    let workers = (1..=workers).map(|number| ("worker", format!("w{number}")));
    let schedulers = SCHEDULERS.map(|name| ("scheduler", name.to_owned()));
    let mut parts: Vec<Part> = workers
        .chain(schedulers)
        .map(start)
        .collect::<Result<_>>()?;
    print_example_commands(&program, &parts, &cluster, &folder);
    let mut put = Command::new(&program);
    command::output(put.args([
        "put",
        "fleet/batches/blue",
        "jobs: 6",
        "--endpoints",
        &endpoints,
    ]))?;
    while !interrupt::requested() {
        std::thread::sleep(process::POLL);
    }
    println!("\nstopping the schedulers, the workers and the members");
    for part in parts.iter_mut().rev() {
        process::terminate(part.child.id());
        let has_exited = || Ok(part.child.try_wait()?.is_some());
        if let Err(error) = process::wait_uninterrupted("a process exits", STOP_LIMIT, has_exited) {
            eprintln!("{}: {error:#}", part.title);
        }
    }
    cluster.stop(None).map(drop)
}

fn print_example_commands(program: &Path, parts: &[Part], cluster: &Cluster, folder: &Path) {
    println!(
        "\nthe scheduler keeps each job of the batches under fleet/batches/ on one live worker"
    );
    println!("to try in another terminal:");
    for line in [
        "put fleet/batches/green 'jobs: 4'",
        "edit fleet/batches/blue",
        "get fleet/batches.status/ --prefix",
        "del fleet/batches/green",
        "get fleet/leader/ --prefix",
    ] {
        println!("  {} {line}", program.display());
    }
    for part in parts {
        println!("  kill -9 {}    # {}", part.child.id(), part.title);
    }
    for (member, pid) in cluster.members.iter().zip(cluster.pids()) {
        println!("  kill -9 {pid}    # member {}", member.name);
    }
    println!(
        "the logs are in {}. Ctrl-C stops everything\n",
        folder.display()
    );
}
