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
use rustix::process::{Signal, WaitOptions};
use signal_hook::iterator::Signals;

use crate::folder::Folder;
use crate::kubectl::Kubectl;
use crate::network::{self, Network};
use crate::node_config::{NodeConfig, Program, Role};
use crate::workers::name::WorkerName;
use crate::workers::{images, links};
use crate::{NAME, control_plane, host_changes, kubeadm, node_programs, provisioner};

/// The line that is printed when the node is ready.
pub const READY: &str = "the node is ready";
/// The signals with which `workers.rs` asks the first process to stop and to start the kubelet.
pub const STOP_KUBELET: Signal = Signal::USR1;
pub const START_KUBELET: Signal = Signal::USR2;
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
    let mut signals =
        Signals::new([Signal::CHILD, STOP_KUBELET, START_KUBELET].map(Signal::as_raw))?;
    println!("{READY}");
    while init.reap_processes()? {
        for signal in signals.wait() {
            if signal == STOP_KUBELET.as_raw() {
                init.kill("kubelet");
            } else if signal == START_KUBELET.as_raw() && !init.runs("kubelet") {
                init.spawn(node_programs::kubelet(&init.config)?)?;
            }
        }
    }
    Ok(())
}

impl Init {
    fn start(&mut self) -> Result<()> {
        mount_file_systems()?;
        self.wait("the network link", || {
            Network::Own.has_link(network::UPLINK)
        })?;
        match self.config.worker() {
            Some(name) => self.start_worker(name),
            None => self.start_control_plane(),
        }
    }

    fn start_worker(&mut self, name: WorkerName) -> Result<()> {
        links::configure_worker(name)?;
        self.spawn(node_programs::containerd(&self.config)?)?;
        self.load_images()?;
        self.spawn(node_programs::csi_plugin(&self.config))?;
        self.spawn(node_programs::kubelet(&self.config)?)?;
        self.spawn(node_programs::proxy(&self.config)?)?;
        self.wait_for_kubelet()?;
        let kubectl = self.kubectl();
        self.wait("the CSI plugin", || {
            let drivers = kubectl.field(&format!("csinode {name}"), "{.spec.drivers[*].name}");
            drivers.is_ok_and(|names| names == provisioner::CSI_DRIVER)
        })
    }

    fn start_control_plane(&mut self) -> Result<()> {
        let families = self.config.ip_families;
        let has_workers = matches!(self.config.role, Role::ControlPlane);
        network::configure_node(families)?;
        self.spawn(node_programs::containerd(&self.config)?)?;
        let has_static_datastore = self.config.has_static_datastore;
        if has_static_datastore {
            self.load_images()?;
            kubeadm::write_static_pod(&self.config)?;
            self.spawn(node_programs::kubelet(&self.config)?)?;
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
        if has_workers {
            links::configure_router()?;
            self.kill("containerd");
            images::save_template(&self.config.folder)?;
            self.spawn(node_programs::containerd(&self.config)?)?;
            self.wait_for_containerd()?;
        }
        let kubectl = self.kubectl();
        let succeeds = |command: &str| kubectl.run(command).is_ok();
        self.wait("the API server", || succeeds("get --raw /readyz"))?;
        self.spawn(control_plane::controller_manager(&self.config))?;
        self.spawn(control_plane::scheduler(&self.config))?;
        if !has_static_datastore {
            self.spawn(node_programs::kubelet(&self.config)?)?;
        }
        self.spawn(node_programs::proxy(&self.config)?)?;
        self.spawn(control_plane::name_server(&self.config)?)?;
        kubectl.apply(&provisioner::objects(has_workers))?;
        self.spawn(provisioner::program(&self.config.folder)?)?;
        let get_account = "get serviceaccount default";
        self.wait("the controllers", || succeeds(get_account))?;
        self.wait_for_kubelet()?;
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

    fn runs(&self, program: &str) -> bool {
        self.running.iter().any(|(name, _)| *name == program)
    }

    /// Kills a program and waits until it has exited.
    fn kill(&mut self, program: &str) {
        self.running.retain(|(name, _)| *name != program);
    }

    fn kubectl(&self) -> Kubectl {
        Kubectl::new(&self.config.peers, self.config.cluster())
    }

    fn wait_for_kubelet(&mut self) -> Result<()> {
        let (kubectl, name) = (self.kubectl(), self.config.name());
        let wait = format!("wait --for=condition=Ready --timeout=1s node/{name}");
        self.wait("the node's kubelet", || kubectl.run(&wait).is_ok())
    }

    fn wait_for_containerd(&mut self) -> Result<()> {
        let folder = self.config.folder.clone();
        self.wait("containerd", || {
            command::output(ctr(&folder).arg("version")).is_ok()
        })
    }

    /// Waits for containerd and loads the configured images.
    fn load_images(&mut self) -> Result<()> {
        self.wait_for_containerd()?;
        for archive in &self.config.images {
            import(&self.config.folder, archive)?;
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

    /// Reaps the programs of the node and orphaned processes of its pods that have exited. Returns false if no
    /// process is left.
    fn reap_processes(&self) -> Result<bool> {
        loop {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) => {
                    let pid = pid.as_raw_nonzero().get().unsigned_abs();
                    let mut programs = self.running.iter();
                    let exited = programs.find(|(_, program)| program.child.id() == pid);
                    if let Some((name, _)) = exited {
                        println!("{name} exited: {status:?}");
                    }
                }
                Ok(None) => return Ok(true),
                Err(rustix::io::Errno::CHILD) => return Ok(false),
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
