//! Runs helm on the chart.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;
use xtask::paths;

use crate::{manifest, programs};

/// The version of Kubernetes in `tests/peers`. Without an API server, helm needs this version as a flag.
const KUBERNETES: &str = "1.34.4";
/// The APIs that the Prometheus operator adds to an API server.
const MONITORING: &[&str] = &[
    "monitoring.coreos.com/v1/ServiceMonitor",
    "monitoring.coreos.com/v1/PodMonitor",
    "monitoring.coreos.com/v1/PrometheusRule",
];

/// The names of the images that `cargo xtask image` builds.
const IMAGES: &[&str] = &[
    "image.repository=mainstay-operator",
    "server.repository=mainstay",
];

/// The helm program and the chart.
#[derive(Clone, Debug)]
pub struct Helm {
    program: PathBuf,
    pub chart: PathBuf,
    /// The API server to use instead of the usual one.
    pub api_server: Option<PathBuf>,
}

/// The name and namespace of the tested release.
pub const RELEASE: &str = "mainstay-operator";
pub const NAMESPACE: &str = "mainstay-system";

impl Helm {
    pub fn locate() -> Result<Helm> {
        Ok(Helm {
            program: paths::peer("helm")?,
            chart: paths::checkout()?.join("charts/mainstay-operator"),
            api_server: None,
        })
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        // Ignore the user's kubeconfig and plugins.
        for name in ["KUBECONFIG", "HELM_NAMESPACE", "HELM_PLUGINS"] {
            command.env_remove(name);
        }
        command
    }

    pub fn lint(&self, values: &[&str]) -> Result<()> {
        let mut command = self.command();
        command.args(["lint", "--strict", "--quiet", "--kube-version", KUBERNETES]);
        command.arg(&self.chart).args(value_flags(values));
        programs::run(&mut command, "").map(drop)
    }

    /// Renders the chart and its test pod with these values, for an API server with the Prometheus
    /// operator. See [`value_flags`] for the syntax of values.
    pub fn template(&self, values: &[&str]) -> Result<Vec<Value>> {
        self.template_for(MONITORING, values)
    }

    /// Like [`Helm::template`], for an API server that has only these APIs in addition to those of Kubernetes.
    pub fn template_for(&self, apis: &[&str], values: &[&str]) -> Result<Vec<Value>> {
        let output = programs::run(&mut self.template_command(apis, values), "")?;
        manifest::objects(&output.stdout).with_context(|| format!("rendered with {values:?}"))
    }

    /// The command that renders the chart with these APIs and values.
    pub fn template_command(&self, apis: &[&str], values: &[&str]) -> Command {
        let mut command = self.command();
        command.args(["template", RELEASE]).arg(&self.chart);
        command.args(["--namespace", NAMESPACE, "--kube-version", KUBERNETES]);
        for api in apis {
            command.args(["--api-versions", api]);
        }
        command.args(value_flags(values));
        command
    }
}

/// The flags that set the image names and the given values. A value has the form `path=text` or
/// `path:=json`.
pub fn value_flags(values: &[&str]) -> Vec<String> {
    value_flags_without_images(&[IMAGES, values].concat())
}

pub fn value_flags_without_images(values: &[&str]) -> Vec<String> {
    let flag = |value: &&str| match value.split_once(":=") {
        Some((path, json)) => ["--set-json".to_owned(), format!("{path}={json}")],
        None => ["--set".to_owned(), (*value).to_owned()],
    };
    values.iter().flat_map(flag).collect()
}
