//! The first process in the node's namespaces, like `init` in a container. It starts all programs
//! of the node and reaps processes that have exited.
//!
//! When this process exits, the kernel kills all other processes of the node. While the node starts, this
//! process prints a line for each step and finally [`READY`]. After that it prints only errors.

use std::net::{IpAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};
use rustix::process::WaitOptions;

use crate::folder::Folder;
use crate::kubectl::Kubectl;
use crate::node_config::{NodeConfig, Program};
use crate::{NAME, control_plane, host_changes, kubeadm, network, provisioner, worker};

/// The line that is printed when the node is ready.
pub const READY: &str = "the node is ready";
/// How long each step may take. The API server needs three seconds on two idle cores.
const STEP_LIMIT: Duration = Duration::from_secs(120);

struct Init {
    config: NodeConfig,
    running: Vec<(&'static str, Background)>,
    started_at: Instant,
}

/// Starts the programs of the node, and returns when all of them have exited. `config` is the path
/// of the [`NodeConfig`].
pub fn run(config: &Path) -> Result<()> {
    let mut init = Init {
        config: NodeConfig::read(config)?,
        running: Vec::new(),
        started_at: Instant::now(),
    };
    init.start()?;
    println!("{READY}");
    init.reap_processes()
}

impl Init {
    fn start(&mut self) -> Result<()> {
        mount_file_systems()?;
        self.wait("the network link to the machine", || {
            network::exists(network::UPLINK)
        })?;
        let families = self.config.ip_families;
        network::configure_node(families)?;
        self.spawn(worker::containerd(&self.config)?)?;
        let has_static_datastore = self.config.has_static_datastore;
        if has_static_datastore {
            self.load_images()?;
            kubeadm::write_static_pod(&self.config)?;
            self.spawn(worker::kubelet(&self.config)?)?;
        } else {
            self.spawn(control_plane::datastore(&self.config))?;
        }
        self.wait("the datastore", || {
            TcpStream::connect("127.0.0.1:2379").is_ok()
        })?;
        self.spawn(control_plane::api_server(&self.config))?;
        if !has_static_datastore {
            self.load_images()?;
        }
        let kubectl = Kubectl::new(&self.config.peers, &self.config.folder);
        let succeeds = |command: &str| kubectl.run(command).is_ok();
        self.wait("the API server", || succeeds("get --raw /readyz"))?;
        self.spawn(control_plane::controller_manager(&self.config))?;
        self.spawn(control_plane::scheduler(&self.config))?;
        if !has_static_datastore {
            self.spawn(worker::kubelet(&self.config)?)?;
        }
        self.spawn(worker::proxy(&self.config)?)?;
        self.spawn(control_plane::name_server(&self.config)?)?;
        kubectl.apply(&provisioner::storage_classes())?;
        self.spawn(provisioner::program(&self.config.folder)?)?;
        let get_account = "get serviceaccount default";
        self.wait("the controllers", || succeeds(get_account))?;
        let wait_node = format!("wait --for=condition=Ready --timeout=1s node/{NAME}");
        self.wait("the node's kubelet", || succeeds(&wait_node))?;
        self.wait("the name server", || {
            resolves("kubernetes.default.svc.cluster.local", families.node())
        })
    }

    fn spawn(&mut self, program: Program) -> Result<()> {
        let name = program.name;
        let running = program.spawn(&self.config.folder)?;
        self.running.push((name, running));
        Ok(())
    }

    /// Waits for containerd and loads the configured images.
    fn load_images(&mut self) -> Result<()> {
        let folder = self.config.folder.clone();
        self.wait("containerd", || {
            command::output(ctr(&folder).arg("version")).is_ok()
        })?;
        for archive in &self.config.images {
            import(&folder, archive)?;
        }
        Ok(())
    }

    /// Waits until `condition` returns true. If a program of the node exits meanwhile, returns an
    /// error with the end of that program's log.
    fn wait(&mut self, what: &str, condition: impl Fn() -> bool) -> Result<()> {
        let running = &mut self.running;
        process::wait_until(what, STEP_LIMIT, || {
            for (_, program) in running.iter_mut() {
                if let Err(error) = program.check_running() {
                    bail!("{error}:\n{}", program.log_tail());
                }
            }
            Ok(condition())
        })?;
        println!("{:5.1} s  {what}", self.started_at.elapsed().as_secs_f64());
        Ok(())
    }

    /// Reaps the programs of the node and orphaned processes of its pods. Returns when no process
    /// is left.
    fn reap_processes(self) -> Result<()> {
        loop {
            match rustix::process::wait(WaitOptions::empty()) {
                Ok(Some((pid, status))) => {
                    let pid = pid.as_raw_nonzero().get().unsigned_abs();
                    let mut programs = self.running.iter();
                    let exited = programs.find(|(_, program)| program.child.id() == pid);
                    if let Some((name, _)) = exited {
                        println!("{name} exited: {status:?}");
                    }
                }
                Ok(None) | Err(rustix::io::Errno::INTR) => {}
                Err(rustix::io::Errno::CHILD) => return Ok(()),
                Err(error) => return Err(error).context("cannot wait for processes"),
            }
        }
    }
}

/// Mounts an empty file system over `/run` and over the folders that the kubelet, CNI and containerd
/// use at fixed paths. Only the node sees these mounts.
fn mount_file_systems() -> Result<()> {
    // The kubelet needs mounts that propagate into pods.
    command::output(Command::new("mount").args(["--make-rshared", "/"]))?;
    for folder in host_changes::FIXED_FOLDERS.iter().chain(&["/run"]) {
        command::output(Command::new("mount").args(["-t", "tmpfs", NAME, folder]))?;
    }
    Ok(())
}

/// containerd's command line client. It uses the containerd namespace in which the kubelet looks for images.
pub(crate) fn ctr(folder: &Folder) -> Command {
    let mut command = Command::new("ctr");
    command.arg("--address").arg(folder.containerd_socket());
    command.args(["--namespace", "k8s.io"]);
    command
}

/// Loads an image archive into containerd.
pub(crate) fn import(folder: &Folder, archive: &Path) -> Result<()> {
    command::output(ctr(folder).args(["images", "import"]).arg(archive)).map(drop)
}

fn resolves(name: &str, name_server: IpAddr) -> bool {
    let name_server = name_server.to_string();
    command::output(Command::new("busybox").args(["nslookup", name, &name_server])).is_ok()
}

/// The lines that the first process has printed since the node was ready: errors, and programs
/// that have exited.
pub(crate) fn errors(folder: &Folder) -> Result<Vec<String>> {
    let text =
        std::fs::read_to_string(folder.init_log()).context("cannot read the log of the node")?;
    let lines = text.lines().skip_while(|line| *line != READY).skip(1);
    Ok(lines.map(str::to_owned).collect())
}
