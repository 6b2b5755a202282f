//! Installs the operator's chart with Helm, and reads the operator's metrics.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::json;
use xtask::release;

use super::Programs;
use crate::kubectl::{Kubectl, wait_output};
use crate::suite::fetch;

pub const NAMESPACE: &str = "mainstay-system";
/// The kubectl arguments that select the operator's Deployment.
pub const DEPLOYMENT: &str = "deployment mainstay-operator --namespace=mainstay-system";
/// The kubectl flag that impersonates the operator's service account.
pub const AS_OPERATOR: &str = "--as=system:serviceaccount:mainstay-system:mainstay-operator";

/// The Helm release of the operator.
#[derive(Clone)]
pub struct Release {
    kubectl: Kubectl,
    helm: PathBuf,
    chart: PathBuf,
}

impl Release {
    pub fn new(kubectl: &Kubectl, programs: &Programs) -> Self {
        Self {
            kubectl: kubectl.clone(),
            helm: programs.helm.clone(),
            chart: programs.checkout.join("charts/mainstay-operator"),
        }
    }

    /// Installs the chart with the images that were loaded into the node, and waits until the operator is ready.
    pub fn install(&self) -> Result<()> {
        self.apply_chart("install")?;
        self.wait_for_new_kinds()
    }

    /// Like [`Release::install`], with the chart of an earlier release, and the operator's image with this tag.
    pub fn install_older(&self, commit: &str, tag: &str) -> Result<()> {
        let folder = tempfile::tempdir()?;
        release::extract(commit, &["charts"], folder.path())?;
        let chart = folder.path().join("charts/mainstay-operator");
        let older = Self {
            chart,
            ..self.clone()
        };
        older.apply_chart(&format!("install --set-string=image.tag={tag}"))?;
        self.wait_for_new_kinds()
    }

    /// Waits until the operator can create objects that a MainstayCluster owns. The admission plugin
    /// `OwnerReferencesPermissionEnforcement` must know the owner's kind, and it reads the kinds of new
    /// CRDs only every thirty seconds.
    fn wait_for_new_kinds(&self) -> Result<()> {
        let owner = json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster", "name": "db", "uid": "none",
            "blockOwnerDeletion": true,
        });
        let object = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "owned", "ownerReferences": [owner]},
        });
        let create = format!(
            "create --dry-run=server --validate=false {AS_OPERATOR} --namespace={NAMESPACE} -f -"
        );
        let create = || self.kubectl.send(&create, &object);
        let limit = self.kubectl.limit;
        wait_output("clusters can own objects", limit, create, |_| true).map(drop)
    }

    /// Runs `helm install` or `helm upgrade`; `command` can contain more flags. Usually the operator is
    /// ready after a few seconds.
    pub fn apply_chart(&self, command: &str) -> Result<()> {
        let command = format!(
            "{command} mainstay-operator --namespace={NAMESPACE} --create-namespace --wait --timeout=120s
            --set=image.repository=mainstay-operator
            --set=server.repository=mainstay
            --set=certManager.enabled=true"
        );
        let result = command::output(self.helm(&command).arg(&self.chart));
        result.map(drop).with_context(|| {
            let pods = format!("describe pods --namespace={NAMESPACE}");
            let pods = self.kubectl.output(&pods);
            pods.unwrap_or_else(|error| error.to_string())
        })
    }

    /// Runs an upgrade or a rollback, and waits until no former pod of the operator is left that could write a status.
    pub fn replace_pods(&self, change: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let kubectl = self.kubectl.in_namespace(NAMESPACE);
        let former = kubectl.output("get pods -o=name")?;
        change(self)?;
        kubectl.wait_deleted(&former)
    }

    /// Returns to the revision before the last upgrade.
    pub fn roll_back(&self) -> Result<()> {
        let rollback = format!("rollback mainstay-operator --namespace={NAMESPACE} --wait");
        command::output(&mut self.helm(&rollback)).map(drop)
    }

    /// Uninstalls the chart. The CRDs must remain, because deleting them would delete all clusters.
    pub fn uninstall(&self) -> Result<()> {
        let uninstall = format!("uninstall mainstay-operator --namespace={NAMESPACE} --wait");
        command::output(&mut self.helm(&uninstall))?;
        self.kubectl.run("get crd mainstayclusters.mainstay.dev")
    }

    /// Waits until all pods of the operator are ready.
    pub fn wait_ready(&self) -> Result<()> {
        let wanted = self.kubectl.field(DEPLOYMENT, "{.spec.replicas}")?;
        let path = "{.status.readyReplicas}";
        self.kubectl
            .wait_field(DEPLOYMENT, path, |ready| ready == wanted)
            .map(drop)
    }

    fn helm(&self, command: &str) -> Command {
        let mut helm = Command::new(&self.helm);
        helm.env("KUBECONFIG", &self.kubectl.kubeconfig);
        helm.args(command.split_whitespace());
        helm
    }
}

/// The name of the operator's pod that holds the Lease.
pub fn active_pod(kubectl: &Kubectl) -> Result<String> {
    let lease = format!("lease mainstay-operator --namespace={NAMESPACE}");
    kubectl.wait_field(&lease, "{.spec.holderIdentity}", |name| !name.is_empty())
}

/// The operator's metrics, in the text format of Prometheus.
pub struct Metrics(String);

impl Metrics {
    /// The URL for [`Metrics::read`]. It is that of the active operator.
    pub fn url(kubectl: &Kubectl) -> Result<String> {
        let pod = format!("pod {} --namespace={NAMESPACE}", active_pod(kubectl)?);
        let address = kubectl.field(&pod, "{.status.podIP}")?;
        let address = SocketAddr::new(address.parse()?, 8080);
        Ok(format!("http://{address}/metrics"))
    }

    pub fn read(url: &str) -> Result<Self> {
        fetch(&["-O", "-", url]).map(Self)
    }

    /// `series` is the name of the metric, with its labels.
    pub fn value(&self, series: &str) -> Result<f64> {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        let value = value.with_context(|| format!("the operator has no metric {series}"))?;
        Ok(value.trim().parse()?)
    }
}
