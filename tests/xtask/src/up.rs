//! `cargo xtask up`: runs a cluster on loopback and shows the status of its members.

mod stores;

use std::fs;
use std::io::{BufRead, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::{interrupt, process};
use xtask::{paths, peers, server, setup, tools};

pub use self::stores::Certificates;
use crate::status;

/// The members must serve clients within this time.
const START_LIMIT: Duration = Duration::from_secs(120);
/// How often the table is updated on a terminal.
const REFRESH: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Options {
    /// Number of members
    #[arg(long, default_value = "3", value_parser = ["1", "3", "5"])]
    members: String,
    /// Create this many stores; the cluster then uses TLS and authentication
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=2000))]
    stores: Option<u16>,
    /// Delete the data of earlier runs
    #[arg(long)]
    reset: bool,
    /// Client port of the first member; by default the members use etcd's ports
    #[arg(long)]
    port: Option<u16>,
    /// Build etcdctl if it is not installed; this needs Go
    #[arg(long)]
    etcdctl: bool,
}

pub fn run(options: &Options) -> Result<()> {
    interrupt::listen()?;
    setup::install_missing(tools::SERVER)?;
    let etcdctl = find_etcdctl(options.etcdctl)?;
    let program = server::quick_build()?;

    let folder = paths::cache()?.join("up").join(folder_name(options));
    let mut config = ClusterConfig {
        program,
        folder: folder.clone(),
        ports: ports(options)?,
        token: format!("mainstay-up-{}", options.members),
        secure: options.stores.is_some(),
        flags: Vec::new(),
    };
    config.check_ports()?;
    if options.reset && folder.exists() {
        fs::remove_dir_all(&folder)
            .with_context(|| format!("cannot delete {}", folder.display()))?;
    }
    let certificates = options
        .stores
        .map(|_| Certificates::open(&folder))
        .transpose()?;
    let certificates = certificates.as_ref();
    config.flags.extend(
        certificates
            .into_iter()
            .flat_map(Certificates::member_flags),
    );
    let has_data = folder.join("m1").exists();
    let mut cluster = Cluster::start(&config)?;
    let took = cluster.wait_until_serving(START_LIMIT)?;
    let data = match has_data {
        true => "the data of the last run",
        false => "empty data",
    };
    let (seconds, members) = (took.as_secs_f64(), &options.members);
    println!("\nserving after {seconds:.1} s with {data}; members: {members}");
    println!("data and logs: {}\n", folder.display());
    println!(
        "to use the program in another terminal:\n  export PATH={}:$PATH",
        link_program(&config.program)?.display()
    );
    let endpoints = cluster.endpoints();
    match (certificates, options.stores, endpoints.first()) {
        (Some(certificates), Some(count), Some(first)) => {
            certificates.create_stores(&config.program, first, count)?
        }
        _ => print_example_commands(etcdctl.as_deref(), &endpoints),
    }
    let result = run_until_stopped(&mut cluster, certificates);
    stop(&mut cluster, certificates)?;
    result
}

/// Returns a folder with the program, which is the same for each kind of build.
fn link_program(program: &Path) -> Result<PathBuf> {
    let folder = paths::cache()?.join("bin");
    fs::create_dir_all(&folder)?;
    let new = folder.join(format!(".{}", std::process::id()));
    std::os::unix::fs::symlink(program.canonicalize()?, &new)?;
    fs::rename(new, folder.join("mainstay"))?;
    Ok(folder)
}

/// The data contains the peer URLs of the members, so each set of ports needs its own folder.
fn folder_name(options: &Options) -> String {
    let port = options.port.map(|port| format!("-at-{port}"));
    let stores = options.stores.map(|_| "-with-stores");
    format!(
        "{}{}{}",
        options.members,
        port.unwrap_or_default(),
        stores.unwrap_or_default()
    )
}

/// The client port and the peer port of each member. By default these are etcd's usual ports. With `--port 5000`
/// they are 5000 and 5001 for the first member, 5010 and 5011 for the second, and so on.
fn ports(options: &Options) -> Result<Vec<(u16, u16)>> {
    let members = options.members.parse()?;
    let Some(first) = options.port else {
        return Ok(ClusterConfig::default_ports(usize::from(members)));
    };
    let pair = |index: u16| {
        let client = first.checked_add(index.checked_mul(10)?)?;
        Some((client, client.checked_add(1)?))
    };
    (0..members)
        .map(|index| pair(index).context("--port is too high"))
        .collect()
}

/// Looks for an installed `etcdctl`, then for one that `cargo xtask peers` has built. If neither exists and `may_build`
/// is true, builds `etcdctl`.
fn find_etcdctl(may_build: bool) -> Result<Option<PathBuf>> {
    if tools::output_of("etcdctl", &["version"]).is_some() {
        return Ok(Some("etcdctl".into()));
    }
    let built = paths::peers()?.join("etcdctl");
    if built.exists() {
        return Ok(Some(built));
    }
    match may_build {
        true => Ok(Some(peers::ensure(&["etcdctl"])?.join("etcdctl"))),
        false => Ok(None),
    }
}

fn print_example_commands(etcdctl: Option<&Path>, endpoints: &[String]) {
    println!("to try:");
    if let Some(first) = endpoints.first() {
        for line in [
            "put greeting hello",
            "get greeting",
            "watch --prefix ''",
            "doctor",
        ] {
            println!("  mainstay {line} --endpoints {first}");
        }
        println!("  curl http://{first}/v3/cluster/member/list -d '{{}}'");
    }
    let Some(etcdctl) = etcdctl else {
        println!("`cargo xtask up --etcdctl` also builds etcdctl, with Go\n");
        return;
    };
    let tool = format!("{} --endpoints {}", etcdctl.display(), endpoints.join(","));
    for line in [
        "put greeting hello",
        "get greeting",
        "watch --prefix '' --rev 1",
        "lease grant 60",
        "endpoint status --write-out table",
        "member list --write-out table",
        "check perf",
    ] {
        println!("  {tool} {line}");
    }
    println!();
}

/// Shows the status table until the user stops the program. On a terminal the table is updated in
/// place every few seconds, and Enter prints a new one below. Without a terminal, the table is printed once.
fn run_until_stopped(cluster: &mut Cluster, certificates: Option<&Certificates>) -> Result<()> {
    let endpoints = cluster.endpoints();
    let is_terminal = std::io::stdout().is_terminal();
    let enter_presses = is_terminal.then(watch_enter_key);
    let mut printed_at: Option<Instant> = None;
    while !interrupt::requested() {
        if remove_exited_members(cluster)? {
            printed_at = None;
        }
        let enter_pressed = enter_presses
            .as_ref()
            .is_some_and(|presses| presses.try_recv().is_ok());
        let is_due = printed_at.is_none_or(|time| is_terminal && time.elapsed() > REFRESH);
        if enter_pressed || is_due {
            let members = status::fetch(&endpoints, certificates);
            if printed_at.is_some() && !enter_pressed {
                // Move the cursor above the old table and clear the screen below it.
                print!("\x1b[{}A\x1b[J", endpoints.len() + 2);
            }
            println!("{}", status::table(&endpoints, &members));
            match is_terminal {
                true => println!("Ctrl-C stops the members, Enter prints a new table"),
                false => println!("Ctrl-C stops the members"),
            }
            printed_at = Some(Instant::now());
        }
        std::thread::sleep(process::POLL);
    }
    Ok(())
}

/// Removes members that exited unexpectedly and prints a report for each. Returns true if there were
/// any.
///
/// # Errors
/// When no member is running any more.
fn remove_exited_members(cluster: &mut Cluster) -> Result<bool> {
    let before = cluster.members.len();
    let mut running = Vec::new();
    for mut member in cluster.members.drain(..) {
        match member.exit_report() {
            Some(report) => println!("\n{report}\n"),
            None => running.push(member),
        }
    }
    cluster.members = running;
    if cluster.members.is_empty() {
        bail!("all members have exited");
    }
    Ok(cluster.members.len() < before)
}

/// Starts a thread that sends a message each time the user presses Enter. The thread runs until the program ends.
fn watch_enter_key() -> Receiver<()> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            if line.is_err() || sender.send(()).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Stops the followers first. If the leader stopped before them, it would have to transfer leadership.
fn stop(cluster: &mut Cluster, certificates: Option<&Certificates>) -> Result<()> {
    let members = status::fetch(&cluster.endpoints(), certificates);
    let leader = members.iter().find(|member| member.role() == "leader");
    println!("\nstopping the followers, then the leader");
    cluster.stop(leader.map(|member| member.endpoint.as_str()))?;
    println!("stopped; the next `cargo xtask up` continues with this data");
    Ok(())
}
