//! A cluster of the operator or of the chart, as its administrator sees it: through etcdctl, and on which nodes it runs.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use serde_json::Value;
use tempfile::TempDir;

use super::site::MEMBERS;
use crate::WorkerName;
use crate::kubectl::wait_output;
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::plugin;

pub struct Store {
    pub cluster: Cluster,
    /// The Service of all ready members.
    pub service: String,
    /// Contains `ca.crt`, `tls.crt` and `tls.key`.
    pub certificates: TempDir,
    /// The password of `root`, if clients need one.
    pub password: Option<String>,
}

impl Store {
    pub fn of_operator(cluster: Cluster) -> Result<Store> {
        let service = format!("{}-client", cluster.name);
        Store::new(cluster, service, None)
    }

    pub fn of_chart(cluster: Cluster) -> Result<Store> {
        let mut secret = cluster.secret(&format!("{}-root", cluster.name))?;
        let password = secret.remove("password").context("root has no password")?;
        let service = cluster.name.to_owned();
        Store::new(cluster, service, Some(String::from_utf8(password)?))
    }

    fn new(cluster: Cluster, service: String, password: Option<String>) -> Result<Store> {
        let certificates = tempfile::tempdir()?;
        let contents = cluster.credentials(&cluster.administrator_secret())?;
        for (name, content) in ["ca.crt", "tls.crt", "tls.key"].iter().zip(contents) {
            fs::write(certificates.path().join(name), content)?;
        }
        Ok(Store {
            cluster,
            service,
            certificates,
            password,
        })
    }

    fn pods(&self) -> impl Iterator<Item = String> {
        (0..MEMBERS).map(|ordinal| self.cluster.pod(ordinal))
    }

    pub fn worker_of(&self, pod: &str) -> Result<WorkerName> {
        self.cluster.field("pod", pod, "{.spec.nodeName}")?.parse()
    }

    pub fn pod_on(&self, worker: WorkerName) -> Result<String> {
        let mut found = Vec::new();
        for pod in self.pods() {
            if self.worker_of(&pod)? == worker {
                found.push(pod);
            }
        }
        ensure!(found.len() == 1, "{worker} has the members {found:?}");
        Ok(found.remove(0))
    }

    /// Makes the member on this worker the leader.
    pub fn lead_from(&self, worker: WorkerName) -> Result<()> {
        let target = self.pod_url(&self.pod_on(worker)?)?;
        let status = command::output(&mut self.etcdctl(&target, "endpoint status -w json"))?;
        let status = &serde_json::from_str::<Value>(&status)?[0]["Status"];
        let id = status["header"]["member_id"].as_u64();
        let id = id.with_context(|| format!("no member id in {status}"))?;
        if status["leader"] == id {
            return Ok(());
        }
        let urls: Result<Vec<String>> = self.pods().map(|pod| self.pod_url(&pod)).collect();
        let mut move_leader = self.etcdctl(&urls?.join(","), &format!("move-leader {id:x}"));
        command::output(&mut move_leader).map(drop)
    }

    /// Waits until the chart's or the operator's members are all ready.
    pub fn wait_members(&self) -> Result<()> {
        let set = format!("statefulset {}", self.cluster.name);
        let are_ready = |set: &Value| set["status"]["readyReplicas"] == MEMBERS;
        let kubectl = &self.cluster.kubectl;
        kubectl.watch_until("all members are ready", &set, are_ready)
    }

    /// The status and the doctor must both say that something is wrong, and name the worker.
    pub fn expect_reported(&self, worker: WorkerName) -> Result<()> {
        let node = format!("node {worker}");
        let what = format!("the status names {node}");
        self.cluster.wait_until(&what, |object| {
            let status = &object["status"];
            status["ready"] == "2/3" && status["conditions"].to_string().contains(&node)
        })?;
        plugin::expect(&self.cluster, "doctor", &["What is wrong:", &node])
    }

    pub fn put(&self, key: &str, value: &str) -> Result<()> {
        let mut put = self.etcdctl(&self.service_url()?, &format!("put {key}"));
        command::run(&mut put, value)?.into_stdout(&put).map(drop)
    }

    /// Waits until the Service serves this value.
    pub fn wait_value(&self, key: &str, value: &str) -> Result<()> {
        let (url, get) = (self.service_url()?, format!("get {key} --print-value-only"));
        let get = || command::output(&mut self.etcdctl(&url, &get));
        let what = format!("{key} has the value {value}");
        wait_output(&what, LIMIT, get, |found| found.trim() == value).map(drop)
    }

    pub fn keys(&self, prefix: &str) -> Result<Vec<String>> {
        let get = format!("get {prefix} --prefix --keys-only");
        let keys = command::output(&mut self.etcdctl(&self.service_url()?, &get))?;
        Ok(keys.split_whitespace().map(str::to_owned).collect())
    }

    fn service_url(&self) -> Result<String> {
        let address = self.cluster.service_address(&self.service)?;
        Ok(format!("https://{address}"))
    }

    fn pod_url(&self, pod: &str) -> Result<String> {
        let address = self.cluster.field("pod", pod, "{.status.podIP}")?;
        Ok(format!("https://{address}:2379"))
    }

    /// The certificates do not name the addresses of pods and Services. The writers verify them by name.
    fn etcdctl(&self, endpoints: &str, arguments: &str) -> Command {
        let mut etcdctl = Command::new(self.cluster.kubectl.program.with_file_name("etcdctl"));
        command::remove_etcd_variables(&mut etcdctl);
        let user = self.password.iter().map(|it| format!("root:{it}"));
        etcdctl
            .current_dir(self.certificates.path())
            .envs(user.map(|user| ("ETCDCTL_USER", user)))
            .args(["--cacert=ca.crt", "--cert=tls.crt", "--key=tls.key"])
            .args(["--insecure-skip-tls-verify", "--endpoints", endpoints])
            .args(["--dial-timeout=15s", "--command-timeout=15s"])
            .args(arguments.split_whitespace());
        etcdctl
    }
}
