//! Starts, uses and stops the Kubernetes node of the tests.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::background::Background;
use mainstay_harness::{interrupt, process};
use xtask::paths;

use crate::addresses::IpFamilies;
use crate::folder::{Folder, create_folder};
use crate::host_changes::HostChanges;
use crate::kubectl::Kubectl;
use crate::node_config::{NodeConfig, Program};
use crate::{NAME, cgroup, identity, image, init, network, tools};

/// The time limit of two separate waits. The start of the node waits until the first process runs. The
/// stop of the node waits until the network link is deleted.
const WAIT_LIMIT: Duration = Duration::from_secs(20);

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
        let unshare = prepare(options).and_then(|()| start(options));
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
        let errors = init::errors(&self.folder)?;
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
    cgroup::add(background.child.id())?;
    Ok(background)
}

/// Stops the node and deletes everything except the logs. Also cleans up after a run that was
/// killed. Does nothing if there is no node.
pub fn down(folder: &Folder) -> Result<()> {
    let _lock = lock(folder)?;
    stop(folder)
}

/// Loads an image archive into the node that another program has started.
pub fn load(folder: &Folder, archive: &Path) -> Result<()> {
    if cgroup::first_process()?.is_none() {
        bail!("no node is running");
    }
    init::import(folder, archive)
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

/// Writes the files that the node needs to start.
fn prepare(options: &Options) -> Result<()> {
    let folder = &options.folder;
    let _ = fs::remove_dir_all(folder.logs());
    for path in ["logs", "etc", "cni/conf", "pods", "volumes", "containerd"] {
        create_folder(&folder.join(path))?;
    }
    // The folder holds private keys and the Secrets of all pods.
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700))?;
    HostChanges::prepare(folder)?;
    identity::write(folder, options.ip_families)?;
    let pause = folder.join("etc/pause.tar");
    image::pause(&options.program_folder.join("mainstay-pause"))?.write(&pause)?;
    let config = NodeConfig {
        folder: folder.clone(),
        peers: fs::canonicalize(&options.peers).context("cannot find the folder of the peers")?,
        datastore: options.datastore.clone(),
        has_static_datastore: options.has_static_datastore,
        images: [vec![pause], options.images.clone()].concat(),
        ip_families: options.ip_families,
        caches_names: options.caches_names,
    };
    config.write()
}

/// Starts the first process in new namespaces, connects its network and waits until the node is
/// ready. Returns the `unshare` process.
fn start(options: &Options) -> Result<Child> {
    let folder = &options.folder;
    let group = cgroup::create()?;
    let log = File::create(folder.init_log()).context("cannot write the log of the node")?;
    // The shell joins the control group before it starts other processes, so all of them are in the
    // group. `setsid` keeps the node running after the terminal is closed.
    let script = "echo $$ > \"$0\" && exec setsid unshare --mount --net --pid --fork --kill-child \
                  --mount-proc -- \"$@\"";
    let mut unshare = Command::new("sh")
        .args(["-c", script])
        .arg(&group)
        .arg(options.program_folder.join("mainstay-kubernetes"))
        .arg("init")
        .arg(folder.node_config())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the node's first process")?;
    let mut first_pid = None;
    process::wait_until("the node's first process", WAIT_LIMIT, || {
        first_pid = cgroup::first_process()?;
        Ok(first_pid.is_some() || unshare.try_wait()?.is_some())
    })?;
    let first_pid = first_pid.context("the node's first process exited immediately")?;
    network::connect(first_pid, options.ip_families)?;
    print_progress(&folder.init_log(), &mut unshare)?;
    Ok(unshare)
}

/// Prints the output of the first process until the node is ready.
fn print_progress(log: &Path, unshare: &mut Child) -> Result<()> {
    let mut printed_lines = 0;
    loop {
        // Read the exit status first, then the log, so that the last lines are not missed.
        let exit_status = unshare.try_wait()?;
        let text = fs::read_to_string(log).context("cannot read the log of the node")?;
        let lines = text.split_inclusive('\n');
        for line in lines
            .filter(|line| line.ends_with('\n'))
            .skip(printed_lines)
        {
            print!("{NAME}: {line}");
            printed_lines += 1;
        }
        if text.lines().any(|line| line == init::READY) {
            return Ok(());
        }
        if let Some(status) = exit_status {
            bail!("the node exited with {status}");
        }
        if interrupt::requested() {
            bail!("interrupted");
        }
        std::thread::sleep(process::POLL);
    }
}

/// Kills all processes of the node, restores the settings of the machine, and deletes the node's
/// folder except the logs.
fn stop(folder: &Folder) -> Result<()> {
    cgroup::destroy()?;
    // The kernel deletes the link together with the namespace, a moment after the last process has exited.
    let _ = network::disconnect();
    process::wait_uninterrupted("the network link is deleted", WAIT_LIMIT, || {
        Ok(!network::exists(NAME))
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
