//! A MainstayUser, MainstayRole or MainstayKeySet. These resources have one condition, `Ready`.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::expect::expect_rejected;
use crate::objects::custom_resource;
use crate::operator::cluster::{Cluster, condition, is_ready};

pub struct Resource<'a> {
    pub cluster: &'a Cluster,
    pub kind: &'static str,
    pub name: &'static str,
}

impl Cluster {
    pub fn user(&self, name: &'static str) -> Resource<'_> {
        self.resource("MainstayUser", name)
    }

    pub fn role(&self, name: &'static str) -> Resource<'_> {
        self.resource("MainstayRole", name)
    }

    pub fn key_set(&self, name: &'static str) -> Resource<'_> {
        self.resource("MainstayKeySet", name)
    }

    fn resource(&self, kind: &'static str, name: &'static str) -> Resource<'_> {
        Resource {
            cluster: self,
            kind,
            name,
        }
    }
}

impl Resource<'_> {
    /// Creates or changes the resource. The resource belongs to `self.cluster`, unless `spec` names a cluster.
    pub fn apply(&self, mut spec: Value) -> Result<()> {
        if spec["cluster"].is_null() {
            spec["cluster"] = json!(self.cluster.name);
        }
        let object = custom_resource(self.kind, self.name, &spec);
        self.cluster.kubectl.apply(&[object])
    }

    /// Like [`Resource::apply`], but also waits until the resource is ready. Returns how long it took.
    pub fn apply_and_wait(&self, spec: Value) -> Result<Duration> {
        self.apply(spec)?;
        self.wait_ready()
    }

    /// Tries to apply invalid specs, see [`expect_rejected`].
    pub fn expect_rejected(&self, cases: Value) -> Result<()> {
        expect_rejected(cases, |spec| self.apply(spec.clone()))
    }

    pub fn get(&self) -> Result<Value> {
        self.cluster.kubectl.json(&self.argument())
    }

    /// The kind and the name, as an argument of kubectl.
    fn argument(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    /// Waits until the status refers to the current generation and `accepts` returns true for the
    /// resource.
    pub fn wait_until(&self, what: &str, accepts: impl Fn(&Value) -> bool) -> Result<Duration> {
        self.cluster.wait_resource(&self.argument(), what, accepts)
    }

    /// Waits until the condition `Ready` is true.
    pub fn wait_ready(&self) -> Result<Duration> {
        self.wait_until(&format!("{} is ready", self.name), is_ready)
    }

    /// Waits until the condition `Ready` is false, has this reason, and has the text `expected` in its message.
    pub fn wait_not_ready(&self, reason: &str, expected: &str) -> Result<Duration> {
        let what = format!("{} has the reason {reason}", self.name);
        self.wait_until(&what, |object| {
            let ready = condition(object, "Ready");
            let message = ready["message"].as_str().unwrap_or_default();
            ready["status"] == "False" && ready["reason"] == *reason && message.contains(expected)
        })
    }

    /// How many times the operator has corrected drift.
    pub fn drifts(&self) -> Result<u64> {
        Ok(self.get()?["status"]["drifts"].as_u64().unwrap_or_default())
    }

    pub fn delete(&self) -> Result<()> {
        let delete = format!("delete {} --timeout=60s", self.argument());
        self.cluster.kubectl.run(&delete)
    }
}
