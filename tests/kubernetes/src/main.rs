//! `mainstay-kubernetes`: starts and stops the Kubernetes node, and runs the test suites on it.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand, ValueEnum};
use mainstay_harness::interrupt;
use mainstay_kubernetes::operator::{self, Platform, Programs, TestScope};
use mainstay_kubernetes::{
    Folder, Node, Options, WorkerName, Workers, Zone, chart, etcd_image, gitops, image, init,
    kubeadm, nodes, provisioner, quick_start, suite,
};
use xtask::paths;

/// Starts and stops the Kubernetes node, and runs the test suites on it
///
/// `--datastore mainstay` and the rolling updates in the operator tests use the server program at
/// MAINSTAY_BIN. If this variable is not set, they use the development build.
#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a node in the background
    Up {
        /// Start only the node, without the operator and the sample cluster
        #[arg(long = "bare")]
        node_only: bool,
        /// Also start this many worker nodes in three zones: a1, b1, c1, a2 and so on
        #[arg(long, value_name = "N", default_value_t = 0)]
        nodes: usize,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Add worker nodes, or let them fail
    Worker {
        action: WorkerAction,
        /// A zone from a to c and a number from 1 to 9, such as a2
        #[arg(required = true)]
        names: Vec<WorkerName>,
    },
    /// Cut a zone off, or connect it again
    Zone { action: ZoneAction, zone: Zone },
    /// Stop the node and delete everything except its logs
    Down,
    /// Load an image archive into all nodes
    Load { image: PathBuf },
    /// Write an archive with images for this machine
    Image {
        archive: PathBuf,
        #[arg(value_name = "NAME=PROGRAM")]
        images: Vec<String>,
    },
    /// Write an image archive for several architectures (amd64, arm64)
    ReleaseImage {
        archive: PathBuf,
        name: String,
        #[arg(value_name = "ARCHITECTURE=PROGRAM")]
        programs: Vec<String>,
    },
    /// Test the node itself; if image archives are given, also test the server image
    Node(NodeArguments),
    /// Test the operator with the images of the server and the operator
    Operator {
        #[command(flatten)]
        scope: ScopeArguments,
        /// Of the selected tests, only those whose name contains one of these texts
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Test the chart without the operator, with the image of the server
    Chart {
        /// Also a new installation on old volumes, and more and fewer members
        #[arg(long)]
        long: bool,
        /// Only the tests whose name contains one of these texts
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Test the chart and the operator under Argo CD, and upgrades from the previous release
    Gitops {
        /// Only the tests whose name contains one of these texts
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Test the operator and the chart on several nodes in three zones, which fail and are drained
    Nodes {
        /// Only the tests whose name contains one of these texts
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Test the replacement for etcd's image in the definitions of other products
    EtcdImage {
        /// Only the tests whose name contains one of these texts
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Test docs/kubeadm.md on a node whose datastore is the static pod of kubeadm
    Kubeadm,
    /// Test docs/kubernetes/quick-start.md with an archive of the images of the server and the operator
    QuickStart { archive: PathBuf },
    /// The first process of the node
    #[command(hide = true)]
    Init { config: PathBuf },
    /// The volume provisioner of the node
    #[command(hide = true)]
    Provisioner { folder: PathBuf },
}

#[derive(Clone, Copy, ValueEnum)]
enum WorkerAction {
    /// Boot it, also if it is new, and wait until it is ready
    On,
    /// Cut its power
    Off,
    /// Cut its power and erase its disk; its Node object stays
    Wipe,
    /// Stop only its kubelet; its pods keep running
    StopKubelet,
    /// Start its kubelet again
    StartKubelet,
}

#[derive(Clone, Copy, ValueEnum)]
enum ZoneAction {
    /// Drop all packets between the zone and everything else
    Cut,
    /// Let them pass again
    Heal,
}

#[derive(Args)]
struct NodeArguments {
    /// Where the API server stores its objects
    #[arg(long, default_value = "etcd", value_parser = ["etcd", "mainstay"])]
    datastore: String,
    /// The name server keeps each answer for 30 s, as in many clusters
    #[arg(long)]
    cached_dns: bool,
    /// Image archives that are loaded into the node
    images: Vec<PathBuf>,
}

#[derive(Args)]
struct ScopeArguments {
    /// Only the basic operations of clusters
    #[arg(long, group = "scope")]
    core: bool,
    /// Only users, roles and key sets; with --core, both groups of tests run on one node
    #[arg(long, conflicts_with_all = ["backups", "cert_manager", "long", "migration", "platform", "upgrade"])]
    access: bool,
    /// Only backups
    #[arg(long, group = "scope")]
    backups: bool,
    /// Only the sample for cert-manager, with the controllers of cert-manager
    #[arg(long, group = "scope")]
    cert_manager: bool,
    /// Only the live migration from etcd
    #[arg(long, group = "scope")]
    migration: bool,
    /// Only the upgrades from earlier releases
    #[arg(long, group = "scope")]
    upgrade: bool,
    /// The standard tests, and additional tests and measurements
    #[arg(long, group = "scope")]
    long: bool,
    /// Only a few operations, on a special platform
    #[arg(long, group = "scope")]
    platform: Option<Platform>,
}

impl ScopeArguments {
    fn scope(&self) -> TestScope {
        if let Some(platform) = self.platform {
            return TestScope::Platform(platform);
        }
        let scopes = [
            (self.core && self.access, TestScope::CoreAndAccess),
            (self.core, TestScope::Core),
            (self.access, TestScope::Access),
            (self.backups, TestScope::Backups),
            (self.cert_manager, TestScope::CertManager),
            (self.migration, TestScope::Migration),
            (self.upgrade, TestScope::Upgrade),
            (self.long, TestScope::Long),
        ];
        let chosen = scopes.into_iter().find(|(is_chosen, _)| *is_chosen);
        chosen.map_or(TestScope::Standard, |(_, scope)| scope)
    }
}

impl NodeArguments {
    fn options(&self) -> Result<Options> {
        interrupt::listen()?;
        let mut options = Options::of_cache()?;
        options.caches_names = self.cached_dns;
        if self.datastore == "mainstay" {
            options.datastore = server()?;
        }
        for archive in &self.images {
            options.images.push(std::path::absolute(archive)?);
        }
        Ok(options)
    }
}

fn main() -> ExitCode {
    let command = CommandLine::parse().command;
    let needs_root = !matches!(
        command,
        Command::Image { .. } | Command::ReleaseImage { .. }
    );
    if needs_root && !rustix::process::geteuid().is_root() {
        eprintln!("mainstay-kubernetes: only root can run a node; use sudo");
        return ExitCode::from(2);
    }
    match run(command) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("mainstay-kubernetes: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns false if a test case failed.
fn run(command: Command) -> Result<bool> {
    match command {
        Command::Up {
            node_only,
            nodes,
            node,
        } => {
            let mut options = node.options()?;
            options.workers = WorkerName::first(nodes)?;
            let node = Node::up(&options)?;
            if !node_only {
                operator::install_with_sample(&node, &programs(&options)?)?;
            }
            print_hints(&node, node_only);
        }
        Command::Worker { action, names } => control_workers(action, &names)?,
        Command::Zone { action, zone } => {
            let workers = Workers::of(&Folder::of_cache()?)?;
            match action {
                ZoneAction::Cut => workers.cut(zone)?,
                ZoneAction::Heal => workers.heal(zone)?,
            }
        }
        Command::Down => mainstay_kubernetes::down(&Folder::of_cache()?)?,
        Command::Load { image } => mainstay_kubernetes::load(&Folder::of_cache()?, &image)?,
        Command::Image { archive, images } => write_images(&archive, &images)?,
        Command::ReleaseImage {
            archive,
            name,
            programs,
        } => write_release_image(&archive, &name, &programs)?,
        Command::Node(node) => return suite::run(&node.options()?),
        Command::Operator { scope, only, node } => {
            let options = node.options()?;
            return operator::run(&options, &programs(&options)?, scope.scope(), &only);
        }
        Command::Chart { long, only, node } => return chart::run(&node.options()?, long, &only),
        Command::Gitops { only, node } => {
            let options = node.options()?;
            return gitops::run(&options, &programs(&options)?, &only);
        }
        Command::Nodes { only, node } => {
            let options = node.options()?;
            return nodes::run(&options, &programs(&options)?, &only);
        }
        Command::EtcdImage { only } => {
            interrupt::listen()?;
            return etcd_image::run(&Options::of_cache()?, &server()?, &only);
        }
        Command::Kubeadm => {
            interrupt::listen()?;
            return Ok(kubeadm::run(&Options::of_cache()?, server()?));
        }
        Command::QuickStart { archive } => {
            interrupt::listen()?;
            return Ok(quick_start::run(&Options::of_cache()?, archive));
        }
        Command::Init { config } => init::run(&config)?,
        Command::Provisioner { folder } => provisioner::run(&Folder::new(folder)?)?,
    }
    Ok(true)
}

fn control_workers(action: WorkerAction, names: &[WorkerName]) -> Result<()> {
    interrupt::listen()?;
    let workers = Workers::of(&Folder::of_cache()?)?;
    let act = match action {
        WorkerAction::On => return workers.switch_on(names),
        WorkerAction::Off => Workers::switch_off,
        WorkerAction::Wipe => Workers::wipe,
        WorkerAction::StopKubelet => Workers::stop_kubelet,
        WorkerAction::StartKubelet => Workers::start_kubelet,
    };
    names.iter().try_for_each(|name| act(&workers, *name))
}

fn programs(options: &Options) -> Result<Programs> {
    Ok(Programs {
        server: server()?,
        checkout: paths::checkout()?,
        helm: options.peers.join("helm"),
        s3_server: options.peers.join("versitygw"),
        cert_manager: options.peers.join("cert-manager"),
    })
}

/// The server program at `MAINSTAY_BIN`, or the development build.
fn server() -> Result<PathBuf> {
    match std::env::var_os("MAINSTAY_BIN") {
        Some(server) => Ok(server.into()),
        None => paths::debug_program("mainstay"),
    }
}

fn write_images(archive: &Path, words: &[String]) -> Result<()> {
    let mut images = Vec::new();
    for (name, program) in programs_by_name(words)? {
        images.push(image::program(name, env!("CARGO_PKG_VERSION"), program)?);
    }
    image::write_all(&Vec::from_iter(&images), archive)
}

fn write_release_image(archive: &Path, name: &str, words: &[String]) -> Result<()> {
    let programs = programs_by_name(words)?;
    image::write_release(name, env!("CARGO_PKG_VERSION"), &programs, archive)
}

fn programs_by_name(words: &[String]) -> Result<Vec<(&str, &Path)>> {
    let pairs = words.iter().map(|word| {
        let (name, program) = word
            .split_once('=')
            .with_context(|| format!("{word} has no ="))?;
        Ok((name, Path::new(program)))
    });
    pairs.collect()
}

fn print_hints(node: &Node, node_only: bool) {
    println!("logs: {}\n", node.folder.logs().display());
    println!("commands to try:");
    println!("  export KUBECONFIG={}", node.kubectl.kubeconfig.display());
    if let Some(folder) = node.kubectl.program.parent() {
        println!("  export PATH={}:$PATH", folder.display());
    }
    println!("  kubectl get nodes,pods --all-namespaces");
    if node_only {
        return;
    }
    for line in [
        "kubectl get msc",
        "kubectl get pods -L mainstay.dev/role -w",
        "kubectl scale msc db --replicas 5",
        "kubectl delete pod -l mainstay.dev/role=leader",
        "kubectl describe msc db",
    ] {
        println!("  {line}");
    }
}
