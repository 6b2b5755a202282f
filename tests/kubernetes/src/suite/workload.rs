//! Test cases with a StatefulSet, a Secret and two Services. The StatefulSet has two web servers with volumes.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::command;
use serde_json::{Value, json};

use crate::expect::expect_error;
use crate::kubectl::Kubectl;
use crate::node::Node;
use crate::objects::{core_object, restricted_pod, secret};
use crate::provisioner;

/// Each server responds with its own name, which it stores in its volume.
const SERVE: &str = "test -e /data/index.html || echo $HOSTNAME > /data/index.html; \
                     echo serving as $HOSTNAME; exec httpd -f -p 8080 -h /data";

pub struct Workload {
    kubectl: Kubectl,
    /// The node's folder with the directories of persistent volumes.
    volumes: PathBuf,
}

impl Workload {
    pub fn new(node: &Node) -> Self {
        Self {
            kubectl: node.kubectl.clone(),
            volumes: node.folder.volumes(),
        }
    }

    /// Both pods and their volumes become ready.
    pub fn start(&self) -> Result<()> {
        let service = |name: &str, mut spec: Value| {
            spec["selector"] = json!({"app": "web"});
            spec["ports"] = json!([{"name": "http", "port": 8080}]);
            core_object("Service", name, "spec", spec)
        };
        self.kubectl.apply(&[
            secret("word", json!({"word": "old"})),
            service("web", json!({"clusterIP": "None"})),
            service("any", json!({})),
            stateful_set(2),
        ])?;
        let path = "{.status.readyReplicas}";
        let ready = self
            .kubectl
            .wait_field("statefulset web", path, |count| count == "2");
        ready.map(drop).with_context(|| {
            let pods = self.kubectl.output("describe pods,pvc");
            pods.unwrap_or_else(|error| error.to_string())
        })
    }

    /// A pod can look up the address of the other pod by name.
    pub fn check_headless_names(&self) -> Result<()> {
        let address = self.kubectl.field("pod web-1", "{.status.podIP}")?;
        ensure!(!address.is_empty(), "web-1 has no address");
        // The name server learns about a ready pod a moment later.
        let lookup = "exec web-0 -- nslookup web-1.web.default.svc.cluster.local";
        let resolves = |output: &str| output.contains(&address);
        self.kubectl
            .wait_until("the name resolves", lookup, resolves)?;
        let missing = "web-7.web.default.svc.cluster.local";
        if self.exec("web-0", &["nslookup", missing]).is_ok() {
            bail!("the name of a pod that does not exist resolves to an address");
        }
        self.check_page("web-1.web:8080", &["web-1"])
    }

    /// Pods and this machine can connect to both pods through a Service. A pod can also reach itself
    /// through the Service.
    pub fn check_cluster_ip(&self) -> Result<()> {
        let address = self.kubectl.field("service any", "{.spec.clusterIP}")?;
        let url = format!("http://{address}:8080/");
        // kube-proxy writes the rules of the Service a moment later.
        let request = format!("exec web-0 -- timeout 5 wget -q -O - {url}");
        let is_page = |page: &str| page.starts_with("web-");
        self.kubectl
            .wait_until("the Service responds", &request, is_page)?;
        for target in [format!("{address}:8080"), "any:8080".into()] {
            for _ in 0..8 {
                self.check_page(&target, &["web-0", "web-1"])?;
            }
        }
        let response = fetch(&["-O", "-", &url])?;
        if !is_page(&response) {
            bail!("unexpected response from {url} to this machine: {response:?}");
        }
        Ok(())
    }

    pub fn check_exec_and_logs(&self) -> Result<()> {
        let user = self.exec("web-1", &["id", "-u"])?;
        ensure!(user.trim() == "65532", "the pod runs as {user}");
        let lines = self.kubectl.output("logs web-1")?;
        ensure!(lines.contains("serving as web-1"), "wrong log: {lines:?}");
        if self.exec("web-1", &["false"]).is_ok() {
            bail!("kubectl exec does not report that the command failed");
        }
        Ok(())
    }

    /// A changed Secret appears in the volume of a running pod.
    pub fn update_secret(&self) -> Result<()> {
        let wait = |what: &str, word: &str| {
            let read = "exec web-0 -- cat /secret/word";
            self.kubectl.wait_until(what, read, |text| text == word)
        };
        wait("the Secret is mounted", "old")?;
        let change = json!({"stringData": {"word": "new"}});
        self.kubectl.patch("secret word", &change)?;
        wait("the Secret changes", "new").map(drop)
    }

    /// If a claim requests more storage, the capacity grows in the claim's status and in the volume. A request
    /// for less storage is rejected.
    pub fn expand_claim(&self) -> Result<()> {
        let request = |size: &str| {
            let change = json!({"spec": {"resources": {"requests": {"storage": size}}}});
            self.kubectl.patch("pvc data-web-0", &change)
        };
        request("2Gi")?;
        let path = "{.status.capacity.storage}";
        self.kubectl
            .wait_field("pvc data-web-0", path, |size| size == "2Gi")?;
        let volume = self.volume_of("data-web-0")?;
        let stored = self.kubectl.field(&volume, "{.spec.capacity.storage}")?;
        ensure!(stored == "2Gi", "the capacity of {volume} is {stored}");
        ensure!(request("1Gi").is_err(), "a smaller size was accepted");
        Ok(())
    }

    pub fn replace_pod(&self) -> Result<()> {
        let old = self.kubectl.field("pod web-0", "{.metadata.uid}")?;
        self.exec("web-0", &["sh", "-c", "echo kept > /data/kept"])?;
        self.kubectl.run("delete pod web-0 --grace-period=1")?;
        let path = "{.metadata.uid} {.status.containerStatuses[0].ready}";
        let is_replaced = |text: &str| !text.starts_with(&old) && text.ends_with("true");
        self.kubectl.wait_field("pod web-0", path, is_replaced)?;
        let kept = self.exec("web-0", &["cat", "/data/kept"])?;
        ensure!(kept == "kept\n", "the new pod reads {kept:?}");
        Ok(())
    }

    /// Deleting the claims deletes their volumes and directories, except the volume whose reclaim
    /// policy is `Retain`.
    pub fn delete_claims(&self) -> Result<()> {
        let kubectl = &self.kubectl;
        let retained = self.volume_of("data-web-1")?;
        let change = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
        kubectl.patch(&retained, &change)?;
        kubectl.run("delete statefulset web")?;
        kubectl.run("delete pod --all --grace-period=1")?;
        kubectl.run("delete pvc --all --timeout=60s")?;
        kubectl.wait_until("one volume is left", "get pv -o=name", |names| {
            names.trim() == retained
        })?;
        let entries: Vec<_> = std::fs::read_dir(&self.volumes)?.flatten().collect();
        let found: Vec<_> = entries.iter().map(|entry| entry.file_name()).collect();
        let name = retained.trim_start_matches("persistentvolume/");
        ensure!(found == [name], "found {found:?} instead of {name}");
        Ok(())
    }

    /// The API server rejects an invalid manifest and says which field is invalid.
    pub fn apply_invalid(&self) -> Result<()> {
        expect_error(self.kubectl.apply(&[stateful_set(-1)]), "replicas")
    }

    /// The volume of a claim, in the form `persistentvolume/<name>`.
    fn volume_of(&self, claim: &str) -> Result<String> {
        let claim = format!("pvc {claim}");
        let name = self.kubectl.field(&claim, "{.spec.volumeName}")?;
        Ok(format!("persistentvolume/{name}"))
    }

    fn exec(&self, pod: &str, arguments: &[&str]) -> Result<String> {
        let mut exec = self.kubectl.command(&format!("exec {pod} --"));
        command::output(exec.args(arguments))
    }

    /// Sends an HTTP request from the first pod. The response must be the name of one of `servers`.
    fn check_page(&self, target: &str, servers: &[&str]) -> Result<()> {
        let url = format!("http://{target}/");
        let response = self.exec("web-0", &["timeout", "5", "wget", "-q", "-O", "-", &url])?;
        if !servers.contains(&response.trim()) {
            bail!("unexpected response from {url}: {response:?}");
        }
        Ok(())
    }
}

/// Runs `wget` on this machine. The program `timeout` limits the time, because the `wget` of Debian's
/// busybox crashes with the option `-T`.
pub fn fetch(arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("busybox");
    command.args(["timeout", "5", "busybox", "wget", "-q"]);
    command::output(command.args(arguments))
}

fn stateful_set(replicas: i32) -> Value {
    let container = json!({
        "name": "web",
        "image": "mainstay.invalid/busybox:1",
        "imagePullPolicy": "Never",
        "command": ["/bin/sh", "-c", SERVE],
        "ports": [{"containerPort": 8080}],
        "readinessProbe": {"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 1},
        "volumeMounts": [
            {"name": "data", "mountPath": "/data"},
            {"name": "word", "mountPath": "/secret"},
        ],
    });
    let volumes = json!([{"name": "word", "secret": {"secretName": "word"}}]);
    let mut pod = restricted_pod(container, volumes);
    // The web server is process 1 of its container, so it ignores SIGTERM.
    pod["terminationGracePeriodSeconds"] = json!(1);
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "web"},
        "spec": {
            "replicas": replicas,
            "serviceName": "web",
            "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": pod},
            "volumeClaimTemplates": [{
                "metadata": {"name": "data"},
                "spec": {
                    "accessModes": ["ReadWriteOnce"],
                    "storageClassName": provisioner::CLASS,
                    "resources": {"requests": {"storage": "1Gi"}},
                },
            }],
        },
    })
}
