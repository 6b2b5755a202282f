//! Runs one version of Helm, and kubectl, in a new namespace.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use xtask::{conda, paths};

use super::flags;
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::programs;

pub struct User<'a> {
    pub server: &'a Kubernetes,
    helm: PathBuf,
    pub namespace: &'static str,
}

impl<'a> User<'a> {
    pub fn with_helm_3(server: &'a Kubernetes, namespace: &'static str) -> Result<Self> {
        Self::new(server, paths::peer("helm")?, namespace)
    }

    pub fn with_helm_4(server: &'a Kubernetes, namespace: &'static str) -> Result<Self> {
        let helm = conda::install(conda::HELM_4, "helm")?.context("Helm 4 needs micromamba")?;
        Self::new(server, helm, namespace)
    }

    fn new(server: &'a Kubernetes, helm: PathBuf, namespace: &'static str) -> Result<Self> {
        create_restricted_namespace(server, namespace)?;
        Ok(User {
            server,
            helm,
            namespace,
        })
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.helm);
        command.envs(
            self.server
                .helm_command()
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        command.args(words.split(' ')).args(["-n", self.namespace]);
        command
    }

    pub fn helm(&self, words: &str, chart: &str, values: &[&str]) -> Result<String> {
        let mut command = self.command(words);
        Ok(programs::run(command.arg(chart).args(flags(values)), "")?.stdout)
    }

    pub fn uninstall(&self, name: &str) -> Result<()> {
        programs::run(&mut self.command(&format!("uninstall {name}")), "").map(drop)
    }

    pub fn kubectl(&self, words: &str) -> Result<String> {
        self.server.kubectl(&Vec::from_iter(
            words.split(' ').chain(["-n", self.namespace]),
        ))
    }

    pub fn sync(&self, name: &str, chart: &str, values: &[&str]) -> Result<String> {
        let objects = self.helm(&format!("template {name}"), chart, values)?;
        self.server.kubectl_with(&["apply", "-f", "-"], &objects)
    }
}
