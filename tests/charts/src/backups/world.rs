//! A namespace with a cluster and a claim, and the operator. No pods run here, so the test writes the status of the cluster,
//! and creates the pods of jobs with their results.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::api_server::TOKEN;
use mainstay_harness::background::Background;
use mainstay_harness::ports::free_port;
use mainstay_harness::{command, process};
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::paths;

use crate::helm::RELEASE;
use crate::kubernetes::Kubernetes;
use crate::samples::cluster;
use crate::{install, manifest, operator};

const LIMIT: Duration = Duration::from_secs(60);

pub struct World<'a> {
    server: &'a Kubernetes,
    namespace: &'static str,
    operator: Background,
    port: u16,
    folder: TempDir,
}

/// Installs the chart. The operator may not write the status of clusters, so that the status of the test stays.
pub fn prepare(server: &Kubernetes) -> Result<()> {
    install::install(server)?;
    let mut role = server.get("default", &format!("clusterrole/{RELEASE}"))?;
    let rules = role["rules"]
        .as_array_mut()
        .context("the role has no rules")?;
    for resources in rules
        .iter_mut()
        .filter_map(|rule| rule["resources"].as_array_mut())
    {
        for resource in resources
            .iter_mut()
            .filter(|name| *name == "mainstayclusters/status")
        {
            *resource = json!("mainstaybackups/status");
        }
    }
    server
        .kubectl_with(&["replace", "-f", "-"], &role.to_string())
        .map(drop)
}

pub fn on_claim(claim: &str) -> Value {
    json!({"volume": {"claimName": claim}})
}

pub fn message(object: &Value) -> &str {
    object["status"]["message"].as_str().unwrap_or_default()
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

impl<'a> World<'a> {
    /// The namespace has the available cluster `db` with the ID `a`, and the claim `files`.
    pub fn start(server: &'a Kubernetes, namespace: &'static str) -> Result<World<'a>> {
        server.kubectl(&["create", "namespace", namespace])?;
        server.kubectl(&["create", "serviceaccount", "default", "-n", namespace])?;
        let (folder, port) = (tempfile::tempdir()?, free_port()?);
        let world = World {
            server,
            namespace,
            operator: operator::start(server, folder.path(), port, &[])?,
            port,
            folder,
        };
        let size = json!({"requests": {"storage": "1Gi"}});
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": size});
        world.apply(&object("PersistentVolumeClaim", "files", claim))?;
        world.apply(&cluster("db", json!({"paused": true})))?;
        let available = json!({
            "type": "Available", "status": "True", "reason": "Serving", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        world.set_cluster_status(
            &json!({"clusterID": "a", "version": "0.4.0", "conditions": [available]}),
        )?;
        Ok(world)
    }

    pub fn apply(&self, object: &Value) -> Result<()> {
        self.server
            .apply(self.namespace, std::slice::from_ref(object))
    }

    pub fn get(&self, name: &str) -> Result<Value> {
        self.server.get(self.namespace, name)
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        let delete = [
            "delete",
            name,
            "-n",
            self.namespace,
            "--wait=false",
            "--ignore-not-found",
        ];
        self.server.kubectl(&delete).map(drop)
    }

    pub fn change_cluster(&self, spec: &Value) -> Result<()> {
        self.server
            .patch(self.namespace, "msc/db", &json!({"spec": spec}), &[])
    }

    pub fn set_cluster_status(&self, status: &Value) -> Result<()> {
        self.server.patch_status(self.namespace, "msc/db", status)
    }

    /// Waits until the object exists and `accepts` returns true for it.
    pub fn wait(&self, name: &str, accepts: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let waited = process::wait_until(name, LIMIT, || {
            last = self.get(name).unwrap_or_default();
            Ok(!last.is_null() && accepts(&last))
        });
        waited.with_context(|| format!("{last}\n{}", self.operator.log_tail()))?;
        Ok(last)
    }

    pub fn wait_deleted(&self, name: &str) -> Result<()> {
        let get = ["get", name, "-n", self.namespace, "--ignore-not-found"];
        let what = format!("{name} is deleted");
        let waited =
            process::wait_until(&what, LIMIT, || Ok(self.server.kubectl(&get)?.is_empty()));
        waited.map(drop).with_context(|| self.operator.log_tail())
    }

    pub fn wait_metrics(&self, accepts: impl Fn(&str) -> bool) -> Result<()> {
        process::wait_until("the expected metrics", LIMIT, || {
            let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            let mut metrics = String::new();
            stream.read_to_string(&mut metrics)?;
            Ok(accepts(&metrics))
        })
        .map(drop)
    }

    pub fn doctor(&self) -> Result<String> {
        let kubeconfig = self.folder.path().join("administrator");
        std::fs::write(
            &kubeconfig,
            self.server.kubeconfig_of(TOKEN, self.namespace),
        )?;
        let mut plugin = Command::new(paths::debug_program("kubectl-mainstay")?);
        plugin.args(["doctor", "db", "--kubeconfig"]);
        let output = command::run(plugin.arg(kubeconfig), "")?;
        anyhow::ensure!(
            output.code() == Some(1),
            "doctor must report a problem: {output:?}"
        );
        Ok(output.stdout)
    }

    /// Applies a backup and lets its job succeed. Returns the complete backup.
    pub fn complete(&self, backup: &Value) -> Result<Value> {
        self.apply(backup)?;
        let name = manifest::text(&backup["metadata"], "name")?;
        let job = format!("{name}-take");
        let found = self.wait(&format!("job/{job}"), |_| true)?.to_string();
        let path = found.split('"').find_map(|it| it.strip_prefix("--name="));
        let path = path.context("the job names no file")?;
        let outcome = json!({"bytes": 9, "sha256": "ab", "path": path});
        self.end_pod(&job, 0, &outcome.to_string())?;
        self.wait(&format!("mbk/{name}"), |backup| {
            backup["status"]["phase"] == "Complete"
        })
    }

    /// Waits for the job, and gives it a pod whose containers have ended with this exit code and message. The pod has a
    /// sidecar that still runs, so Kubernetes would never end the job.
    pub fn end_pod(&self, job: &str, exit_code: i32, message: &str) -> Result<()> {
        let name = format!("job/{job}");
        let template = &self.wait(&name, |_| true)?["spec"]["template"];
        let mut pod = object("Pod", job, template["spec"].clone());
        pod["metadata"]["labels"] = template["metadata"]["labels"].clone();
        let containers = pod["spec"]["containers"].as_array_mut();
        containers
            .context("no containers")?
            .push(json!({"name": "sidecar", "image": "proxy"}));
        let statuses = |list: &str| -> Vec<Value> {
            let containers = pod["spec"][list].as_array().into_iter().flatten();
            let status = |container: &Value| {
                let state = match container["name"] == "sidecar" {
                    true => json!({"running": {}}),
                    false => json!({"terminated": {"exitCode": exit_code, "message": message}}),
                };
                json!({
                    "name": container["name"], "image": "i", "imageID": "", "ready": false, "restartCount": 0,
                    "state": state,
                })
            };
            containers.map(status).collect()
        };
        let status = json!({
            "phase": "Running",
            "initContainerStatuses": statuses("initContainers"),
            "containerStatuses": statuses("containers"),
        });
        self.server.kubectl_with(
            &["create", "-n", self.namespace, "-f", "-"],
            &pod.to_string(),
        )?;
        self.server
            .patch_status(self.namespace, &format!("pod/{job}"), &status)?;
        // Kubernetes would count the pod. This change also wakes the operator, unless that has deleted the job already.
        let counted = self
            .server
            .patch_status(self.namespace, &name, &json!({"active": 1}));
        counted.or_else(|error| self.get(&name).map_or(Ok(()), |_| Err(error)))
    }

    /// Reports, as Kubernetes does, that the pods of a job are refused.
    pub fn refuse_pods(&self, job: &Value, why: &str) -> Result<()> {
        let involved =
            json!({"kind": "Job", "namespace": self.namespace, "uid": job["metadata"]["uid"]});
        self.apply(&json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": "refused"},
            "involvedObject": involved, "reason": "FailedCreate", "message": why,
        }))
    }

    /// Creates the ResourceQuota `jobs`, and waits until the API server enforces it.
    pub fn forbid_jobs(&self) -> Result<()> {
        let none = json!({"count/jobs.batch": "0"});
        self.apply(&object("ResourceQuota", "jobs", json!({"hard": none})))?;
        self.server.patch_status(
            self.namespace,
            "quota/jobs",
            &json!({"hard": none, "used": none}),
        )?;
        let probe = [
            "create",
            "job",
            "probe",
            "--image=i",
            "--dry-run=server",
            "-n",
            self.namespace,
        ];
        let is_refused = |error: anyhow::Error| format!("{error:#}").contains("exceeded quota");
        process::wait_until("the quota is enforced", LIMIT, || {
            Ok(self.server.kubectl(&probe).is_err_and(is_refused))
        })
        .map(drop)
    }
}

impl Drop for World<'_> {
    /// The operator releases its Lease, so that the operator of the next case need not wait for it.
    fn drop(&mut self) {
        process::terminate(self.operator.child.id());
        let _ = process::wait_until("the operator exits", LIMIT, || {
            Ok(self.operator.child.try_wait()?.is_some())
        });
    }
}
