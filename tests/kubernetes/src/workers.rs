//! Worker nodes in three zones, and their faults. Each worker is a process tree in its own namespaces, like the
//! control plane's node, with its own containerd, kubelet and kube-proxy.
//!
//! All state is in the cluster's folder and control groups, so any process can control the workers.

pub(crate) mod images;
pub(crate) mod links;
pub(crate) mod name;

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use mainstay_harness::process;
use rustix::process::{Pid, Signal, kill_process};

use crate::boot::{self, WAIT_LIMIT};
use crate::cgroup::Group;
use crate::folder::{Folder, remove_folder};
use crate::init;
use crate::network::Network;
use crate::node_config::{NodeConfig, Role};
use name::{WorkerName, Zone};

/// Controls the workers of the running cluster.
#[derive(Clone, Debug)]
pub struct Workers {
    control_plane: NodeConfig,
    router: Network,
}

impl Workers {
    /// Returns an error unless a cluster with workers is running in `folder`.
    pub fn of(folder: &Folder) -> Result<Self> {
        let pid = Group::cluster().first_process()?;
        let pid = pid.context("no cluster is running")?;
        let control_plane = NodeConfig::read(&folder.node_config())?;
        ensure!(
            matches!(control_plane.role, Role::ControlPlane),
            "this cluster cannot have workers; start one with `cargo xtask kube up --nodes 3`"
        );
        let router = Network::Of(pid);
        Ok(Self {
            control_plane,
            router,
        })
    }

    /// Boots these workers side by side, and waits until they are ready. A worker that is new, or was wiped,
    /// starts with an empty disk. Does nothing for a worker that is on.
    pub fn switch_on(&self, names: &[WorkerName]) -> Result<()> {
        let names = BTreeSet::from_iter(names);
        thread::scope(|scope| {
            let boots = names.iter().map(|name| scope.spawn(|| self.boot(**name)));
            let mut boots = Vec::from_iter(boots).into_iter();
            boots.try_for_each(|boot| boot.join().map_err(|_| anyhow!("a boot has panicked"))?)
        })
    }

    fn boot(&self, name: WorkerName) -> Result<()> {
        if self.is_on(name)? {
            return Ok(());
        }
        // Its first process may have died by itself.
        self.switch_off(name)?;
        let cluster = &self.control_plane.folder;
        let folder = cluster.of_worker(name)?;
        folder.create()?;
        folder.forget_containers()?;
        images::copy_template(cluster, &folder)?;
        let config = NodeConfig {
            folder: folder.clone(),
            role: Role::Worker {
                name,
                cluster: cluster.clone(),
            },
            images: images::kept(cluster),
            ..self.control_plane.clone()
        };
        let connect = |pid| links::plug_in(self.router, name, pid);
        match boot::start(&config, connect, |_| {}) {
            Ok(mut unshare) => {
                // The worker may outlive this program. Until then, the thread reaps it when it is switched off.
                thread::spawn(move || unshare.wait());
                Ok(())
            }
            Err(error) => {
                self.switch_off(name)?;
                let logs = folder.logs();
                Err(error.context(format!("{name} has not booted; see {}", logs.display())))
            }
        }
    }

    pub fn is_on(&self, name: WorkerName) -> Result<bool> {
        Ok(Group::worker(name).first_process()?.is_some())
    }

    /// A power loss: the worker sends no further packet, so its connections stay open at their other ends. The page
    /// cache of the machine survives, so writes that were not synced are not lost.
    pub fn switch_off(&self, name: WorkerName) -> Result<()> {
        links::unplug(self.router, name)?;
        let group = Group::worker(name);
        // The first process would report the exits of the others as errors.
        group.first_process()?.into_iter().for_each(process::kill);
        group.destroy()
    }

    /// Switches a worker off and erases its disk, with its local volumes. Its Node object stays.
    pub fn wipe(&self, name: WorkerName) -> Result<()> {
        self.switch_off(name)?;
        remove_folder(self.control_plane.folder.of_worker(name)?.path())
    }

    /// Stops only the kubelet. The pods of the worker keep running.
    pub fn stop_kubelet(&self, name: WorkerName) -> Result<()> {
        signal_and_wait(name, init::STOP_KUBELET, false)
    }

    pub fn start_kubelet(&self, name: WorkerName) -> Result<()> {
        signal_and_wait(name, init::START_KUBELET, true)
    }

    /// Drops all packets between a zone and the other zones, the control plane and this machine.
    pub fn cut(&self, zone: Zone) -> Result<()> {
        links::set_cut(self.router, zone, true)
    }

    pub fn heal(&self, zone: Zone) -> Result<()> {
        links::set_cut(self.router, zone, false)
    }

    /// The pods of a slow worker receive only a few packets in a second, so their downloads last.
    pub fn set_slow(&self, name: WorkerName, is_slow: bool) -> Result<()> {
        links::set_slow(self.router, name, is_slow)
    }

    /// Loads an image archive into the workers that are on. The others load it when they boot.
    pub(crate) fn load(&self, archive: &Path) -> Result<()> {
        let cluster = &self.control_plane.folder;
        images::keep(cluster, archive)?;
        for name in WorkerName::all() {
            if self.is_on(name)? {
                init::import(&cluster.of_worker(name)?, archive)?;
            }
        }
        Ok(())
    }
}

/// Sends a signal to the first process of a worker, and waits until the kubelet runs or has stopped.
fn signal_and_wait(name: WorkerName, signal: Signal, must_run: bool) -> Result<()> {
    let group = Group::worker(name);
    let first = group.first_process()?;
    let first = first.and_then(|pid| Pid::from_raw(pid.cast_signed()));
    kill_process(first.with_context(|| format!("{name} is off"))?, signal)?;
    let what = format!("the kubelet of {name} follows the signal");
    let has_followed = || Ok(group.find_program("kubelet")?.is_some() == must_run);
    process::wait_until(&what, WAIT_LIMIT, has_followed).map(drop)
}
