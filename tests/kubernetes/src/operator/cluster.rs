//! Creates, changes and observes one MainstayCluster with kubectl, like a user.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::install;
use crate::kubectl::Kubectl;
use crate::{objects, provisioner};

/// The time limit of each wait. It is long enough for slow machines.
pub const LIMIT: Duration = Duration::from_secs(240);

pub const NAMESPACE: &str = "default";

/// All kinds of objects that the operator creates for a cluster.
const KINDS: &str =
    "statefulsets,pods,services,configmaps,secrets,poddisruptionbudgets,persistentvolumeclaims";

#[derive(Clone)]
pub struct Cluster {
    /// kubectl for the namespace of the cluster.
    pub kubectl: Kubectl,
    pub namespace: String,
    pub name: &'static str,
}

impl Cluster {
    pub fn new(kubectl: &Kubectl, name: &'static str) -> Self {
        Self::in_namespace(kubectl, NAMESPACE, name)
    }

    pub fn in_namespace(kubectl: &Kubectl, namespace: &str, name: &'static str) -> Self {
        let mut kubectl = kubectl.in_namespace(namespace);
        kubectl.limit = LIMIT;
        Self {
            kubectl,
            namespace: namespace.to_owned(),
            name,
        }
    }

    /// Like [`Cluster::apply`], but also waits until the cluster is ready. Returns how long it took.
    pub fn apply_and_wait(&self, members: u32, overrides: &Value) -> Result<Duration> {
        self.apply(members, overrides)?;
        self.wait_ready(members)
    }

    /// Applies the resource with this number of members. The fields of `overrides` replace the
    /// defaults of the spec.
    pub fn apply(&self, members: u32, overrides: &Value) -> Result<()> {
        let mut spec = json!({
            "replicas": members,
            "storage": {"storageClassName": provisioner::CLASS, "size": "256Mi", "whenDeleted": "Delete"},
            // The default quota depends on the size of the volumes, and a new quota restarts the members. With
            // a fixed quota, volumes can grow without a restart.
            "quota": "250Mi",
            "server": {"logLevel": "info"},
        });
        merge(&mut spec, overrides);
        let object = objects::custom_resource("MainstayCluster", self.name, &spec);
        self.kubectl.apply(&[object])
    }

    /// Changes the spec with a merge patch.
    pub fn patch(&self, spec: &Value) -> Result<()> {
        let object = format!("msc {}", self.name);
        self.kubectl.patch(&object, &json!({"spec": spec}))
    }

    pub fn get(&self) -> Result<Value> {
        self.kubectl.json(&format!("msc {}", self.name))
    }

    /// Waits until the status refers to the current generation and `accepts` returns true for the
    /// resource. Returns how long it took.
    pub fn wait_until(&self, what: &str, accepts: impl Fn(&Value) -> bool) -> Result<Duration> {
        self.wait_resource(&format!("msc {}", self.name), what, accepts)
    }

    /// Like [`Cluster::wait_until`], for another resource in the same namespace.
    pub fn wait_resource(
        &self,
        resource: &str,
        what: &str,
        accepts: impl Fn(&Value) -> bool,
    ) -> Result<Duration> {
        let since = Instant::now();
        let accepts = |object: &Value| is_current(object) && accepts(object);
        match self.kubectl.watch_until(what, resource, accepts) {
            Ok(()) => Ok(since.elapsed()),
            Err(error) => bail!("{error:#}\n{}", self.describe()),
        }
    }

    /// Waits until this number of members is ready and the operator has nothing left to do.
    pub fn wait_ready(&self, members: u32) -> Result<Duration> {
        let ready = format!("{members}/{members}");
        self.wait_until(&format!("{} is {ready} ready", self.name), |object| {
            let status = &object["status"];
            status["ready"] == *ready
                && status["replicas"] == members
                && status["phase"] == "Running"
                && is_ready(object)
        })
    }

    /// Waits until the condition of type `kind` has this reason and its message contains all of `expected`.
    pub fn wait_condition(&self, kind: &str, reason: &str, expected: &[&str]) -> Result<()> {
        let name = self.name;
        let what = format!("{name} has the reason {reason} and a message with {expected:?}");
        let result = self.wait_until(&what, |object| {
            let condition = condition(object, kind);
            let message = condition["message"].as_str().unwrap_or_default();
            condition["reason"] == *reason && expected.iter().all(|text| message.contains(text))
        });
        result.map(drop)
    }

    /// Sets the annotation `mainstay.dev/<key>`.
    pub fn annotate(&self, key: &str, value: &str) -> Result<()> {
        let annotation = format!("mainstay.dev/{key}={value}");
        let command = format!("annotate msc {} --overwrite {annotation}", self.name);
        self.kubectl.run(&command)
    }

    /// The names and uids of the pods, sorted.
    pub fn pods(&self) -> Result<Vec<String>> {
        let path = "{range .items[*]}{.metadata.name} {.metadata.uid}{\"\\n\"}{end}";
        // The pods of Jobs come and go.
        let lasting = format!("{},!batch.kubernetes.io/job-name", self.all("pods"));
        let text = self.kubectl.field(&lasting, path)?;
        let mut pods: Vec<String> = text.lines().map(str::to_owned).collect();
        pods.sort();
        Ok(pods)
    }

    /// Returns the kubectl arguments that select the cluster's objects of these kinds.
    pub fn all(&self, kinds: &str) -> String {
        format!("{kinds} -l {}", self.selector())
    }

    /// The label selector for all objects of the cluster.
    pub fn selector(&self) -> String {
        format!("app.kubernetes.io/instance={}", self.name)
    }

    /// Waits until exactly one pod has the role label `leader`, and returns its name.
    pub fn leader(&self) -> Result<String> {
        self.wait_leader_label(|names| !names.is_empty() && !names.contains(' '))
    }

    /// Waits until `accepts` returns true. Its argument is one string with the names of all pods that have
    /// the role label `leader`, separated by spaces.
    pub fn wait_leader_label(&self, accepts: impl Fn(&str) -> bool) -> Result<String> {
        let leaders = format!("{},mainstay.dev/role=leader", self.all("pods"));
        let path = "{.items[*].metadata.name}";
        self.kubectl.wait_field(&leaders, path, accepts)
    }

    pub fn pod(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    /// Sets `spec.paused`, and waits until the operator has seen it.
    pub fn pause(&self) -> Result<()> {
        self.patch(&json!({"paused": true}))?;
        let is_paused = |object: &Value| object["status"]["phase"] == "Paused";
        self.wait_until("the cluster is paused", is_paused)
            .map(drop)
    }

    /// Kills a pod without a grace period and returns its uid.
    pub fn kill(&self, pod: &str) -> Result<String> {
        let uid = self.field("pod", pod, "{.metadata.uid}")?;
        let command = format!("delete pod {pod} --grace-period=0 --force");
        self.kubectl.run(&command)?;
        Ok(uid)
    }

    /// Waits until a ready pod with another uid has replaced the killed one, and then until this
    /// number of members is ready. Without the first wait, the second wait could accept an old status
    /// from before the kill.
    pub fn wait_pod_replaced(&self, pod: &str, killed_uid: &str, members: u32) -> Result<()> {
        let is_replaced = |pod: &Value| pod["metadata"]["uid"] != killed_uid && is_ready(pod);
        let (what, pod) = (format!("{pod} is replaced"), format!("pod {pod}"));
        self.kubectl.watch_until(&what, &pod, is_replaced)?;
        self.wait_ready(members).map(drop)
    }

    /// One field of an object in the namespace of the cluster.
    pub fn field(&self, kind: &str, name: &str, path: &str) -> Result<String> {
        self.kubectl.field(&format!("{kind} {name}"), path)
    }

    /// The address of the Service for clients.
    pub fn client_address(&self) -> Result<SocketAddr> {
        self.service_address(&format!("{}-client", self.name))
    }

    pub fn service_address(&self, service: &str) -> Result<SocketAddr> {
        let address = self.field("service", service, "{.spec.clusterIP}")?;
        Ok(SocketAddr::new(address.parse()?, 2379))
    }

    /// The Secret with the client certificate that the operator issues for administrators.
    pub fn administrator_secret(&self) -> String {
        format!("{}-client-tls", self.name)
    }

    /// Creates or changes a Secret with a password.
    pub fn set_password(&self, secret: &str, password: &str) -> Result<()> {
        let secret = objects::secret(secret, json!({"password": password}));
        self.kubectl.apply(&[secret])
    }

    /// All values of a Secret, decoded.
    pub fn secret(&self, name: &str) -> Result<BTreeMap<String, Vec<u8>>> {
        use base64::Engine as _;
        let secret = self.kubectl.json(&format!("secret {name}"))?;
        let data = secret["data"].as_object();
        let data = data.with_context(|| format!("Secret {name} is empty"))?;
        let engine = base64::engine::general_purpose::STANDARD;
        let values = data.iter().map(|(key, value)| {
            let value = value.as_str().unwrap_or_default();
            Ok((key.clone(), engine.decode(value)?))
        });
        values.collect()
    }

    /// The CA certificate, the certificate and the private key in a Secret.
    pub fn credentials(&self, secret: &str) -> Result<[Vec<u8>; 3]> {
        let mut data = self.secret(secret)?;
        let mut value = |key: &str| {
            let value = data.remove(key);
            value.with_context(|| format!("Secret {secret} has no {key}"))
        };
        Ok([value("ca.crt")?, value("tls.crt")?, value("tls.key")?])
    }

    /// Deletes the cluster and waits until all of its objects are deleted.
    pub fn delete(&self) -> Result<()> {
        self.delete_except("")
    }

    /// Deletes the cluster and waits until all of its objects are deleted, except the objects of one kind,
    /// such as `persistentvolumeclaim`. If `kept_kind` is empty, all objects must be deleted.
    pub fn delete_except(&self, kept_kind: &str) -> Result<()> {
        let delete = format!("delete msc {} --timeout=180s", self.name);
        self.kubectl.run(&delete)?;
        self.wait_deleted_except(kept_kind)
    }

    /// Waits until all objects of the cluster are deleted.
    pub fn wait_deleted(&self) -> Result<()> {
        self.wait_deleted_except("")
    }

    /// The second step of [`Cluster::delete_except`].
    fn wait_deleted_except(&self, kept_kind: &str) -> Result<()> {
        let get = format!("get {} -o=name", self.all(KINDS));
        let are_deleted = |text: &str| {
            let mut lines = text.lines().filter(|line| !line.is_empty());
            lines.all(|line| !kept_kind.is_empty() && line.starts_with(kept_kind))
        };
        let what = "the objects of the cluster are deleted";
        self.kubectl.wait_until(what, &get, are_deleted).map(drop)
    }

    /// The resource, its pods, events and logs, for error messages.
    fn describe(&self) -> String {
        let (name, selector) = (self.name, self.selector());
        let commands = format!(
            "get msc {name} -o=yaml
            get pods,pvc -l {selector} -o=wide
            get events --sort-by=.lastTimestamp
            logs -l {selector} --tail=15 --prefix
            logs -l {selector} --tail=15 --prefix --previous --ignore-errors
            logs deployment/mainstay-operator --namespace={} --all-pods --tail=40",
            install::NAMESPACE
        );
        let mut description = String::new();
        for command in commands.lines().map(str::trim) {
            let text = self.kubectl.output(command);
            description.push_str(&format!("--- kubectl {command}\n"));
            description.push_str(&text.unwrap_or_else(|error| format!("{error:#}\n")));
        }
        description
    }
}

/// True if the status refers to the current generation.
pub fn is_current(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}

/// The condition with this type, or null.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    const NONE: &Value = &Value::Null;
    let conditions = object["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    let found = conditions.find(|condition| condition["type"] == kind);
    found.unwrap_or(NONE)
}

/// True if the condition `Ready` is true.
pub fn is_ready(object: &Value) -> bool {
    condition(object, "Ready")["status"] == "True"
}

/// Returns an error if a pod was replaced.
pub fn expect_same_pods(before: &[String], now: &[String]) -> Result<()> {
    ensure!(before == now, "pods changed from {before:?} to {now:?}");
    Ok(())
}

/// Copies the fields of `source` into `target`, recursively.
pub fn merge(target: &mut Value, source: &Value) {
    match (target, source) {
        (Value::Object(target), Value::Object(source)) => {
            for (name, value) in source {
                merge(target.entry(name.clone()).or_insert(Value::Null), value);
            }
        }
        (target, source) => *target = source.clone(),
    }
}
