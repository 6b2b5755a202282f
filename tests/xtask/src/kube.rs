//! `cargo xtask kube`: runs a real Kubernetes node on this machine, with Mainstay's images.
//!
//! `tests/kubernetes` starts the node; this module builds and installs the programs it needs.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};
use clap::Subcommand;
use mainstay_harness::interrupt;
use xtask::tools::{self, Tool};
use xtask::{peers, server, setup, tasks};

use crate::{dist, image};

#[derive(Subcommand)]
pub enum Task {
    /// Start the node with our images; the node keeps running after this command ends
    Up {
        /// The flags of `mainstay-kubernetes up`, such as `--nodes 3` for three worker nodes
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Stop the node and delete everything except its logs
    Down,
    /// After `up --nodes N`: add worker nodes or let them fail, such as `worker off a1`
    #[command(disable_help_flag = true)]
    Worker {
        /// The arguments of `mainstay-kubernetes worker`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// After `up --nodes N`: `zone cut a` cuts a zone off, and `zone heal a` connects it again
    #[command(disable_help_flag = true)]
    Zone {
        /// The arguments of `mainstay-kubernetes zone`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Load one of our images, or an archive, into all running nodes
    Load { image: String },
    /// Test the node; `test operator`, `test chart` and `test gitops` test these on the node; `test nodes` lets nodes and zones fail; `test etcd-image`, `test kubeadm` and `test quick-start` follow these pages of the manual
    Test {
        /// Another version of Kubernetes in `tests/peers`, such as 1.38; must come before the other arguments
        #[arg(long)]
        kubernetes: Option<String>,
        /// The flags of `mainstay-kubernetes node`; or the word `operator` and the flags of `mainstay-kubernetes operator`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
}

pub fn run(task: &Task) -> Result<()> {
    if !setup::is_root() {
        // Code 2 means wrong usage; a failed node or suite ends with code 1.
        eprintln!("kube: a node needs namespaces and mounts, so only root can run one");
        std::process::exit(2);
    }
    match task {
        Task::Up { flags } => start_node("up", None, flags, &[]),
        Task::Down => tasks::run_command(&mut program("down")?),
        Task::Worker { arguments } => tasks::run_command(program("worker")?.args(arguments)),
        Task::Zone { arguments } => tasks::run_command(program("zone")?.args(arguments)),
        Task::Load { image } => load(image),
        Task::Test { kubernetes, flags } => test(kubernetes.as_deref(), flags),
    }
}

fn install_tools() -> Result<()> {
    setup::install_missing(&[tools::SERVER, tools::NODE, &[Tool::Go]].concat())
}

/// Loads an image into the running node: `image` is the name of one of our images or an archive.
fn load(image: &str) -> Result<()> {
    let archives = match Path::new(image).exists() {
        true => vec![std::path::absolute(image)?],
        false => image::ensure(&[image])?,
    };
    tasks::run_command(program("load")?.args(archives))
}

/// Tests a new node, or the operator on it if the first flag is `operator`.
fn test(kubernetes: Option<&str>, flags: &[String]) -> Result<()> {
    match flags {
        [first, flags @ ..] if first == "operator" || first == "nodes" => {
            server::test_program("kubectl-mainstay")?;
            start_node(first, kubernetes, flags, &[])
        }
        [first, flags @ ..] if first == "chart" => {
            start_node("chart", kubernetes, flags, &["mainstay"])
        }
        [first, flags @ ..] if first == "gitops" => {
            setup::install_missing(&[Tool::Git, Tool::Micromamba])?;
            start_node("gitops", kubernetes, flags, &[])
        }
        [first, flags @ ..] if first == "kubeadm" => {
            let names = [peers::NODE, peers::KUBEADM].concat();
            test_page("kubeadm", kubernetes, &names, flags)
        }
        [first, flags @ ..] if first == "etcd-image" => {
            test_page("etcd-image", kubernetes, peers::NODE, flags)
        }
        [first] if first == "quick-start" => {
            server::test_program("kubectl-mainstay")?;
            let archive = image::write(&image::path_in_cache("quick-start")?, &[])?;
            test_page("quick-start", kubernetes, peers::NODE, &[archive])
        }
        flags => start_node("node", kubernetes, flags, &["mainstay"]),
    }
}

/// Follows a page of the manual, on a node that has none of our images at first.
fn test_page(
    page: &str,
    kubernetes: Option<&str>,
    peer_names: &[&str],
    arguments: &[impl AsRef<OsStr>],
) -> Result<()> {
    if kubernetes.is_some() {
        bail!("the test {page} runs only with the usual version of Kubernetes");
    }
    install_tools()?;
    let mut program = program(page)?;
    program
        .args(arguments)
        .env("MAINSTAY_PEERS", peers::ensure(peer_names)?);
    tasks::run_command(program.env("MAINSTAY_BIN", server::dev_build()?))
}

/// Runs a command of `mainstay-kubernetes` that starts a node. Builds the peers, the server and the named images first.
/// If `images` is empty, builds all images.
fn start_node(
    command: &str,
    kubernetes: Option<&str>,
    flags: &[String],
    images: &[&str],
) -> Result<()> {
    install_tools()?;
    let archives = image::ensure(images)?;
    // `--flag value` and `--flag=value` are the same.
    let words = || flags.iter().flat_map(|flag| flag.split('='));
    let has_word = |wanted: &str| words().any(|word| word == wanted);
    if has_word("--platform") && has_word("arm64") {
        setup::install_missing(&[Tool::Qemu])?;
        dist::build("arm64", &["mainstay".to_owned()], dist::Optimisation::PLAIN)?;
    }
    let mut peer_names = peers::NODE.to_vec();
    if command == "operator"
        && ![
            "--core",
            "--cert-manager",
            "--migration",
            "--platform",
            "--upgrade",
        ]
        .into_iter()
        .any(has_word)
    {
        peer_names.extend(peers::S3);
    }
    if command == "nodes" || has_word("--nodes") {
        peer_names.extend(peers::WORKERS);
    }
    if command == "chart" {
        peer_names.extend(peers::S3);
    }
    if command == "operator" && (has_word("--cert-manager") || has_word("--long")) {
        peer_names.extend(peers::CERT_MANAGER);
    }
    if command == "operator" && (has_word("--migration") || has_word("--long")) {
        peer_names.push("etcdutl");
    }
    let mut program = program(command)?;
    program.args(flags).args(archives);
    let peers = match kubernetes {
        Some(version) => peers::ensure_with_kubernetes(version, &peer_names)?,
        None => peers::ensure(&peer_names)?,
    };
    program.env("MAINSTAY_PEERS", peers);
    tasks::run_command(program.env("MAINSTAY_BIN", server::dev_build()?))
}

/// Builds `mainstay-pause` and `mainstay-kubernetes`. Returns a call of `mainstay-kubernetes <command>`.
fn program(command: &str) -> Result<Command> {
    server::test_program("mainstay-pause")?;
    let mut program = Command::new(server::test_program("mainstay-kubernetes")?);
    program.arg(command);
    // Ctrl-C signals both processes: `mainstay-kubernetes` cleans up, and xtask waits for it.
    interrupt::listen()?;
    Ok(program)
}
