//! The configuration of the node's first process, and the programs that this process starts.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::background::Background;
use serde::{Deserialize, Serialize};

use crate::NAME;
use crate::addresses::IpFamilies;
use crate::cgroup::Group;
use crate::folder::{Folder, keep_old_log};
use crate::workers::name::WorkerName;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Role {
    /// The only node: it runs the control plane and all pods.
    Single,
    /// A tainted node that runs the control plane and connects the workers.
    ControlPlane,
    /// `cluster` is the folder of the control plane's node.
    Worker { name: WorkerName, cluster: Folder },
}

/// [`crate::Node::up`] writes this configuration to a file, and the first process (`init.rs`) reads
/// it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeConfig {
    pub folder: Folder,
    pub role: Role,
    /// See [`crate::Options::program_folder`].
    pub program_folder: PathBuf,
    /// The folder with the programs of Kubernetes and CoreDNS.
    pub peers: PathBuf,
    /// The server program of etcd or Mainstay.
    pub datastore: PathBuf,
    /// See [`crate::Options::has_static_datastore`].
    pub has_static_datastore: bool,
    /// Image archives that are loaded during the start.
    pub images: Vec<PathBuf>,
    pub ip_families: IpFamilies,
    /// The name server keeps each answer for 30 s.
    pub caches_names: bool,
}

impl NodeConfig {
    /// The name of the Node object.
    pub fn name(&self) -> String {
        self.worker()
            .map_or(NAME.to_owned(), |name| name.to_string())
    }

    pub fn worker(&self) -> Option<WorkerName> {
        match self.role {
            Role::Worker { name, .. } => Some(name),
            Role::Single | Role::ControlPlane => None,
        }
    }

    /// The folder with the certificates and the volumes that all nodes share.
    pub fn cluster(&self) -> &Folder {
        match &self.role {
            Role::Worker { cluster, .. } => cluster,
            Role::Single | Role::ControlPlane => &self.folder,
        }
    }

    /// The node's address in the primary family.
    pub fn address(&self) -> IpAddr {
        self.worker()
            .map_or(self.ip_families.node(), |name| name.address().into())
    }

    pub fn group(&self) -> Group {
        self.worker().map_or_else(Group::cluster, Group::worker)
    }

    /// A third-party program from the folder [`NodeConfig::peers`].
    pub fn peer(&self, name: &'static str) -> Program {
        Program::new(name, &self.peers.join(name))
    }

    pub fn write(&self) -> Result<()> {
        mainstay_pki::write_atomically(&self.folder.node_config(), &serde_json::to_string(self)?)
    }

    pub fn read(path: &Path) -> Result<Self> {
        let text =
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_str(&text)
            .with_context(|| format!("{} is not a valid node configuration", path.display()))
    }
}

/// A program with its arguments. It writes its output to `logs/<name>.log`.
#[derive(Debug)]
pub struct Program {
    pub name: &'static str,
    command: Command,
}

impl Program {
    pub fn new(name: &'static str, program: &Path) -> Self {
        let command = Command::new(program);
        Self { name, command }
    }

    /// Adds arguments, one on each line. Lines that start with `//` are comments.
    pub fn arguments(mut self, arguments: &str) -> Self {
        let lines = arguments.lines().map(str::trim);
        let arguments = lines.filter(|line| !line.starts_with("//"));
        self.command.args(arguments);
        self
    }

    /// Starts the program. It is killed when the returned value is dropped.
    pub fn spawn(mut self, folder: &Folder) -> Result<Background> {
        let log = folder.logs().join(format!("{}.log", self.name));
        keep_old_log(&log)?;
        Background::start(self.command.current_dir(folder.path()), &log)
    }
}
