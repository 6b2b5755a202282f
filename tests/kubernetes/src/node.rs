//! Starts, uses and stops the Kubernetes node of the tests.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::process;
use xtask::paths;

use crate::addresses::IpFamilies;
use crate::boot::{self, WAIT_LIMIT};
use crate::cgroup::Group;
use crate::folder::{Folder, create_folder, remove_folder};
use crate::host_changes::HostChanges;
use crate::kubectl::Kubectl;
use crate::network::{self, Network};
use crate::node_config::{NodeConfig, Program, Role};
use crate::workers::name::{self, WorkerName};
use crate::workers::{Workers, links};
use crate::{NAME, identity, image, init, tools};

#[derive(Clone, Debug)]
pub struct Options {
    pub folder: Folder,
    /// The folder with the third-party programs that `tests/xtask/src/peers.rs` builds for a node.
    pub peers: PathBuf,
    /// The server program that stores the objects of the API server: etcd or Mainstay.
    pub datastore: PathBuf,
    /// Instead of `datastore`, run the static pod that kubeadm generates. Its image must be in `images`.
    pub has_static_datastore: bool,
    /// Image archives to load during the start, in addition to the pause image.
    pub images: Vec<PathBuf>,
    /// The folder with the programs `mainstay-kubernetes` and `mainstay-pause`.
    pub program_folder: PathBuf,
    pub ip_families: IpFamilies,
    /// The name server keeps each answer for 30 s.
    pub caches_names: bool,
    /// The worker nodes to start. With at least one, the first node runs only the control plane, the name server
    /// keeps its answers, and [`Workers`] can add more nodes.
    pub workers: Vec<WorkerName>,
}

impl Options {
    /// The options for a node that uses etcd and IPv4 and has its files in the cache folder. The field
    /// `program_folder` is set to the folder of the running program.
    pub fn of_cache() -> Result<Self> {
        let program = std::env::current_exe().context("the path of this program is unknown")?;
        let program_folder = program.parent().context("this program is in no folder")?;
        let peers = paths::peers()?;
        Ok(Self {
            folder: Folder::of_cache()?,
            datastore: peers.join("etcd"),
            has_static_datastore: false,
            peers,
            images: Vec::new(),
            program_folder: program_folder.to_path_buf(),
            ip_families: IpFamilies::Ipv4,
            caches_names: false,
            workers: Vec::new(),
        })
    }
}

/// A running node. It keeps running when this value is dropped; [`Node::down`] stops it.
#[derive(Debug)]
pub struct Node {
    pub folder: Folder,
    pub kubectl: Kubectl,
    /// The process that created the namespaces.
    unshare: Child,
    /// Prevents other programs from replacing the node while this program uses it.
    _lock: File,
}

impl Node {
    /// Starts a node in the background, waits until it is ready and prints each step.
    ///
    /// An earlier node is stopped and deleted first. Returns an error if another program is using
    /// that earlier node. If the start fails, everything except the logs is deleted.
    pub fn up(options: &Options) -> Result<Self> {
        tools::check()?;
        let lock = lock(&options.folder)?;
        stop(&options.folder)?;
        network::check_ranges_unused(options.ip_families)?;
        let unshare = prepare(options).and_then(|config| start(&config, &options.workers));
        match unshare {
            Ok(unshare) => Ok(Self {
                folder: options.folder.clone(),
                kubectl: Kubectl::new(&options.peers, &options.folder),
                unshare,
                _lock: lock,
            }),
            Err(error) => {
                stop(&options.folder).with_context(|| {
                    format!("cannot clean up after the failed start: {error:#}")
                })?;
                Err(error.context(format!(
                    "the logs are in {}",
                    options.folder.logs().display()
                )))
            }
        }
    }

    /// A command that runs in the node's network, with the files of this machine.
    pub fn in_network(&self, program: &Path) -> Command {
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--net", "--target", &self.unshare.id().to_string()]);
        nsenter.arg(program);
        nsenter
    }

    /// Returns an error if a program of the node has exited since the node was ready.
    pub fn check(&self) -> Result<()> {
        let mut errors = init::errors(&self.folder)?;
        for name in WorkerName::all() {
            // If the path is too long for a worker, no worker has started.
            if let Ok(folder) = self.folder.of_worker(name)
                && folder.init_log().exists()
            {
                let lines = init::errors(&folder)?.into_iter();
                errors.extend(lines.map(|line| format!("{name}: {line}")));
            }
        }
        if !errors.is_empty() {
            bail!("{}", errors.join("; "));
        }
        Ok(())
    }

    /// Stops the node, see [`down`].
    pub fn down(mut self) -> Result<()> {
        stop(&self.folder)?;
        let exited = self.unshare.wait();
        exited.context("cannot wait for the node's process")?;
        Ok(())
    }
}

/// Starts a program on this machine, outside of the node's namespaces. The program is killed when the
/// node stops.
pub(crate) fn spawn(folder: &Folder, program: Program) -> Result<Background> {
    let background = program.spawn(folder)?;
    Group::cluster().add(background.child.id())?;
    Ok(background)
}

/// Stops the node and deletes everything except the logs. Also cleans up after a run that was
/// killed. Does nothing if there is no node.
pub fn down(folder: &Folder) -> Result<()> {
    let _lock = lock(folder)?;
    stop(folder)
}

/// Loads an image archive into all nodes of the cluster that another program has started.
pub fn load(folder: &Folder, archive: &Path) -> Result<()> {
    if Group::cluster().first_process()?.is_none() {
        bail!("no node is running");
    }
    init::import(folder, archive)?;
    match NodeConfig::read(&folder.node_config())?.role {
        Role::ControlPlane => Workers::of(folder)?.load(archive),
        Role::Single | Role::Worker { .. } => Ok(()),
    }
}

/// Locks the node. A program holds the lock while it starts, uses or stops the node. Returns an
/// error if another program holds it.
fn lock(folder: &Folder) -> Result<File> {
    let path = folder.path().with_extension("lock");
    if let Some(parent) = path.parent() {
        create_folder(parent)?;
    }
    let file = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!("another run is using the node; wait for it or stop it")
        }
        Err(TryLockError::Error(error)) => Err(error).context("cannot lock the node"),
    }
}

/// Writes the files that the node needs to start, and returns its configuration.
fn prepare(options: &Options) -> Result<NodeConfig> {
    let (folder, has_workers) = (&options.folder, !options.workers.is_empty());
    if has_workers {
        ensure!(
            options.ip_families == IpFamilies::Ipv4 && !options.has_static_datastore,
            "a cluster with workers can have neither IPv6 nor kubeadm's datastore"
        );
        network::check_range_unused(name::RANGE)?;
    }
    remove_folder(&folder.logs())?;
    folder.create()?;
    // The folder holds private keys and the Secrets of all pods.
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700))?;
    HostChanges::prepare(folder)?;
    identity::write(folder, options.ip_families, has_workers)?;
    let pause = folder.join("etc/pause.tar");
    image::pause(&options.program_folder.join("mainstay-pause"))?.write(&pause)?;
    Ok(NodeConfig {
        folder: folder.clone(),
        role: if has_workers {
            Role::ControlPlane
        } else {
            Role::Single
        },
        program_folder: options.program_folder.clone(),
        peers: fs::canonicalize(&options.peers).context("cannot find the folder of the peers")?,
        datastore: options.datastore.clone(),
        has_static_datastore: options.has_static_datastore,
        images: [vec![pause], options.images.clone()].concat(),
        ip_families: options.ip_families,
        caches_names: options.caches_names || has_workers,
    })
}

/// Starts the node and then its workers, and prints each step. Returns the node's `unshare` process.
fn start(config: &NodeConfig, workers: &[WorkerName]) -> Result<Child> {
    let connect = |pid| network::connect(pid, config.ip_families);
    let unshare = boot::start(config, connect, |line| println!("{NAME}: {line}"))?;
    if !workers.is_empty() {
        links::add_machine_route()?;
        Workers::of(&config.folder)?.switch_on(workers)?;
        let names = Vec::from_iter(workers.iter().map(WorkerName::to_string));
        println!("{NAME}: the workers {} are ready", names.join(", "));
    }
    Ok(unshare)
}

/// Kills all processes of the node, restores the settings of the machine, and deletes the node's
/// folder except the logs.
fn stop(folder: &Folder) -> Result<()> {
    Group::cluster().destroy()?;
    // The kernel deletes the link together with the namespace, a moment after the last process has exited.
    Network::Own.delete_link(NAME)?;
    process::wait_uninterrupted("the network link is deleted", WAIT_LIMIT, || {
        Ok(!Network::Own.has_link(NAME))
    })?;
    HostChanges::undo(folder)?;
    for entry in fs::read_dir(folder.path()).into_iter().flatten().flatten() {
        let path = entry.path();
        if path == folder.logs() {
            continue;
        }
        let removed = if entry.file_type()?.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        removed.with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}
