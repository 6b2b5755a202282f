//! What a story works with: a namespace of its own, and the workers that may run its pods.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};

use super::store::Store;
use crate::chart::terminal::{Terminal, section};
use crate::kubectl::Kubectl;
use crate::objects::{core_object, custom_resource, restricted_namespace};
use crate::operator::cluster::{Cluster, LIMIT, merge};
use crate::operator::times;
use crate::{Folder, Node, WorkerName, Workers, Zone};

pub const A1: WorkerName = Zone::A.worker(1);
pub const B1: WorkerName = Zone::B.worker(1);
pub const C1: WorkerName = Zone::C.worker(1);
/// The workers that run the operator. Stories that run side by side share them, and do them no harm.
pub const STABLE: [WorkerName; 3] = [A1, B1, C1];
/// The members of each store, except that of the production sample.
pub const MEMBERS: u32 = 3;

#[derive(Clone)]
pub struct Site {
    /// The name of the story, of its namespace, and of the label of its workers.
    pub name: &'static str,
    pub kubectl: Kubectl,
    pub workers: Workers,
    pub folder: Folder,
    /// The program of `writer.rs`.
    pub application: PathBuf,
}

impl Site {
    pub fn of(node: &Node, application: PathBuf) -> Result<Site> {
        let mut kubectl = node.kubectl.clone();
        kubectl.limit = LIMIT;
        Ok(Site {
            name: "default",
            kubectl,
            workers: Workers::of(&node.folder)?,
            folder: node.folder.clone(),
            application,
        })
    }

    /// Runs a story in a new namespace, and deletes that afterwards.
    pub fn run(&self, name: &'static str, story: fn(&Site) -> Result<()>) -> Result<()> {
        let site = Site {
            name,
            kubectl: self.kubectl.in_namespace(name),
            ..self.clone()
        };
        let since = Instant::now();
        self.kubectl.apply(&[restricted_namespace(name)])?;
        let result = story(&site).map_err(|error| anyhow!("{error:#}\n{}", site.describe()));
        times::record(name, since.elapsed());
        let delete = format!("delete namespace {name} --wait=false");
        result.and(self.kubectl.run(&delete))
    }

    fn describe(&self) -> String {
        let objects = self.kubectl.output("get nodes,pods,jobs,pvc -o=wide");
        objects.unwrap_or_else(|error| format!("{error:#}"))
    }

    /// Switches these workers on, and lets them take the pods of this story.
    pub fn add_workers(&self, names: &[WorkerName]) -> Result<()> {
        self.workers.switch_on(names)?;
        for name in names {
            // These taints go some seconds after the node is ready. Meanwhile the scheduler would put two members on another node.
            let takes_pods =
                |taints: &str| !taints.contains("not-ready") && !taints.contains("unreachable");
            let node = format!("node {name}");
            self.kubectl
                .wait_field(&node, "{.spec.taints[*].key}", takes_pods)?;
            self.kubectl
                .run(&format!("label {node} --overwrite {}=", self.name))?;
        }
        Ok(())
    }

    /// The worker takes no new pod of this story. Unlike a cordon, this does not affect other stories.
    pub fn avoid_worker(&self, name: WorkerName) -> Result<()> {
        self.kubectl
            .run(&format!("label node {name} {}-", self.name))
    }

    pub fn node_selector(&self) -> Value {
        json!({self.name: ""})
    }

    pub fn drain(&self, name: WorkerName) -> Result<()> {
        let timeout = LIMIT.as_secs();
        let drain = format!("drain {name} --delete-emptydir-data --timeout={timeout}s");
        self.kubectl.run(&drain)
    }

    /// Creates a claim whose volume is made for this worker, or for its zone.
    pub fn add_claim(&self, name: &str, class: &str, worker: WorkerName) -> Result<()> {
        let spec = json!({
            "storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        });
        let mut claim = core_object("PersistentVolumeClaim", name, "spec", spec);
        claim["metadata"]["annotations"] =
            json!({"volume.kubernetes.io/selected-node": worker.to_string()});
        self.kubectl.apply(&[claim])?;
        let (claim, is_bound) = (format!("pvc {name}"), |phase: &str| phase == "Bound");
        let bound = self.kubectl.wait_field(&claim, "{.status.phase}", is_bound);
        bound.map(drop)
    }

    /// Creates a MainstayCluster that has the default settings, except for `overrides`, and waits until it is ready.
    pub fn create_cluster(
        &self,
        name: &'static str,
        class: &str,
        overrides: &Value,
    ) -> Result<Store> {
        let mut spec = json!({
            "replicas": MEMBERS,
            "storage": {"storageClassName": class},
            "scheduling": {"nodeSelector": self.node_selector()},
        });
        merge(&mut spec, overrides);
        let resource = custom_resource("MainstayCluster", name, &spec);
        self.kubectl.apply(&[resource])?;
        let cluster = self.cluster(name);
        cluster.wait_ready(MEMBERS)?;
        Store::of_operator(cluster)
    }

    pub fn cluster(&self, name: &'static str) -> Cluster {
        Cluster::in_namespace(&self.kubectl, self.name, name)
    }

    /// Installs the chart as its guide does, with these further values. It takes no backups, unless they say so.
    pub fn install_chart(&self, class: &str, overrides: &Value) -> Result<(Store, Terminal)> {
        let peers = self.kubectl.program.parent();
        let peers = peers.context("kubectl is in no folder")?.to_owned();
        let terminal = Terminal::open_in(&self.kubectl, peers, self.name)?;
        let mut values = json!({
            "persistence": {"storageClass": class},
            "nodeSelector": self.node_selector(),
            "backup": {"enabled": false},
        });
        merge(&mut values, overrides);
        let values = json!({"etcd": values}).to_string();
        std::fs::write(terminal.folder.path().join("more.json"), values)?;
        let [install] = section("chart.md", "Install it as a subchart")?;
        terminal.run(&format!("{} --values more.json", install.trim_end()))?;
        Ok((Store::of_chart(terminal.cluster.clone())?, terminal))
    }
}
