//! Runs the container of a product in a StatefulSet `etcd`, with a volume and with certificates.

use anyhow::Result;
use mainstay_pki::{Authority, Leaf};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::objects::core_object;

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    pub name: String,
    #[serde(default = "one")]
    pub members: u32,
    /// Where the volume is mounted.
    volume: String,
    /// Whether clients need TLS. `/pki` always has `ca.crt`, `tls.crt` and `tls.key`.
    #[serde(default)]
    tls: bool,
    /// The content of `/pki/config`.
    #[serde(default)]
    config: String,
    /// Whether the name of a pod resolves before the pod is ready.
    #[serde(default)]
    pub publishes_unready: bool,
    container: Value,
}

fn one() -> u32 {
    1
}

/// A definition in a namespace of its own.
pub struct Installation {
    pub kubectl: Kubectl,
    namespace: String,
    members: u32,
    tls: bool,
}

impl Definition {
    pub fn of_products() -> Result<Vec<Definition>> {
        Ok(serde_yaml::from_str(include_str!("products.yaml"))?)
    }

    pub fn new(name: &str, volume: &str, container: Value) -> Definition {
        Definition {
            name: name.to_owned(),
            members: 1,
            volume: volume.to_owned(),
            tls: false,
            config: String::new(),
            publishes_unready: false,
            container,
        }
    }

    pub fn install(&self, kubectl: &Kubectl, suffix: &str, image: &str) -> Result<Installation> {
        let namespace = format!("{}-{suffix}", self.name.to_lowercase());
        kubectl.run(&format!("create namespace {namespace}"))?;
        let kubectl = kubectl.in_namespace(&namespace);
        let service = json!({
            "clusterIP": "None", "selector": {"app": "etcd"}, "ports": [{"port": 2379}],
            "publishNotReadyAddresses": self.publishes_unready,
        });
        kubectl.apply(&[
            core_object("Service", "etcd", "spec", service),
            core_object("Secret", "pki", "stringData", self.files()?),
            self.stateful_set(image),
        ])?;
        Ok(Installation {
            kubectl,
            namespace,
            members: self.members,
            tls: self.tls,
        })
    }

    fn files(&self) -> Result<Value> {
        let authority = Authority::new("etcd")?;
        let (certificate, key) = authority.issue(&Leaf::default())?;
        Ok(
            json!({"ca.crt": authority.pem(), "tls.crt": certificate, "tls.key": key, "config": self.config}),
        )
    }

    fn stateful_set(&self, image: &str) -> Value {
        let mut container = self.container.clone();
        container["name"] = "etcd".into();
        container["image"] = image.into();
        container["volumeMounts"] = json!([{"name": "data", "mountPath": self.volume}, {"name": "pki", "mountPath": "/pki"}]);
        let fields = [
            ("POD", "metadata.name"),
            ("NS", "metadata.namespace"),
            ("IP", "status.podIP"),
        ];
        let of_pod = fields.map(
            |(name, path)| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}),
        );
        let own = container["env"].as_array().cloned().unwrap_or_default();
        container["env"] = [&of_pod[..], &own].concat().into();
        let labels = json!({"app": "etcd"});
        let pod = json!({
            "containers": [container], "volumes": [{"name": "pki", "secret": {"secretName": "pki"}}],
            "terminationGracePeriodSeconds": 10,
        });
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "etcd"},
            "spec": {
                "replicas": self.members, "serviceName": "etcd", "selector": {"matchLabels": labels},
                "podManagementPolicy": "Parallel", "updateStrategy": {"type": "OnDelete"},
                "template": {"metadata": {"labels": labels}, "spec": pod},
                "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
            },
        })
    }
}

impl Installation {
    /// Waits until all pods have the present template, pass their probes and serve, and never had to restart.
    pub fn wait_ready(&self) -> Result<()> {
        let is_current =
            |set: &Value| set["status"]["observedGeneration"] == set["metadata"]["generation"];
        let set =
            self.kubectl
                .wait_json("the StatefulSet is seen", "statefulset etcd", is_current)?;
        let is_ready = |pod: &&Value| {
            let container = &pod["status"]["containerStatuses"][0];
            pod["metadata"]["labels"]["controller-revision-hash"] == set["status"]["updateRevision"]
                && pod["metadata"]["deletionTimestamp"].is_null()
                && container["ready"] == true
                && container["restartCount"] == 0
        };
        self.kubectl
            .wait_json("all pods are ready", "pods", |pods| {
                let pods = pods["items"].as_array().into_iter().flatten();
                pods.filter(is_ready).count() == self.members as usize
            })?;
        let health = self.etcdctl_line("endpoint health");
        self.kubectl
            .wait_until("the first member serves", &health, |_| true)
            .map(drop)
    }

    /// Runs the `etcdctl` of the image in the first pod.
    pub fn etcdctl(&self, arguments: &str) -> Result<String> {
        self.kubectl.output(&self.etcdctl_line(arguments))
    }

    fn etcdctl_line(&self, arguments: &str) -> String {
        let flags = match self.tls {
            true => {
                "--endpoints=https://127.0.0.1:2379 --cacert=/pki/ca.crt --cert=/pki/tls.crt --key=/pki/tls.key"
            }
            false => "",
        };
        format!("exec etcd-0 -- etcdctl {flags} {arguments}")
    }

    /// Replaces all pods at once. The new ones have the working directory of their image.
    pub fn restart_with(&self, image: &str) -> Result<()> {
        let container = json!({"name": "etcd", "image": image, "workingDir": null});
        let change = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
        self.kubectl
            .run(&format!("patch statefulset etcd --patch={change}"))?;
        self.kubectl.run("delete pods --all --wait=false")
    }

    pub fn delete(&self) -> Result<()> {
        self.kubectl
            .run(&format!("delete namespace {} --wait=false", self.namespace))
    }
}
