//! Runs kubectl with the kubeconfig of the Kubernetes node that the tests start.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::TryRecvError;
use std::time::Duration;

use anyhow::{Context, Result};
use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use mainstay_harness::{command, process};
use serde_json::{Value, json};

use crate::folder::Folder;
use crate::object_watch::ObjectWatch;

/// The time limit of a wait, unless the caller sets another one.
const LIMIT: Duration = Duration::from_secs(90);

/// kubectl with the permissions of a cluster administrator.
///
/// Commands are written as in a shell, without `kubectl`: `delete pod web-0`. They are split at all
/// whitespace, even between quotes.
#[derive(Clone, Debug)]
pub struct Kubectl {
    pub program: PathBuf,
    pub kubeconfig: PathBuf,
    /// The namespace for commands that do not name one; `None` means `default`.
    pub namespace: Option<String>,
    /// The time limit of each wait.
    pub limit: Duration,
}

impl Kubectl {
    /// `program_folder` is the folder that contains kubectl.
    pub fn new(program_folder: &Path, folder: &Folder) -> Self {
        Self {
            program: program_folder.join("kubectl"),
            kubeconfig: folder.kubeconfig(),
            namespace: None,
            limit: LIMIT,
        }
    }

    /// The same kubectl for another namespace.
    pub fn in_namespace(&self, namespace: &str) -> Self {
        Self {
            namespace: Some(namespace.to_owned()),
            ..self.clone()
        }
    }

    /// Builds a command without running it. The caller can then add arguments that contain spaces.
    pub fn command(&self, command: &str) -> Command {
        let mut kubectl = Command::new(&self.program);
        let namespace = self.namespace.iter();
        kubectl
            .env("KUBECONFIG", &self.kubeconfig)
            .args(namespace.map(|name| format!("--namespace={name}")))
            .args(command.split_whitespace());
        kubectl
    }

    /// Runs a command. Returns an error if it fails.
    pub fn run(&self, command: &str) -> Result<()> {
        self.output(command).map(drop)
    }

    /// Runs a command and returns its standard output. Returns an error if it fails.
    pub fn output(&self, command: &str) -> Result<String> {
        command::output(&mut self.command(command))
    }

    /// Runs a command with `object` as its standard input, and returns its standard output.
    pub fn send(&self, command: &str, object: &Value) -> Result<String> {
        let mut kubectl = self.command(command);
        command::run(&mut kubectl, &object.to_string())?.into_stdout(&kubectl)
    }

    /// Applies objects with server-side apply.
    pub fn apply(&self, objects: &[Value]) -> Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let command = "apply --server-side --force-conflicts -f -";
        self.send(command, &list).map(drop)
    }

    /// Changes an object, such as `pod web-0`, with a merge patch.
    pub fn patch(&self, object: &str, change: &Value) -> Result<()> {
        let mut patch = self.command(&format!("patch {object} --type=merge"));
        command::output(patch.arg(format!("--patch={change}"))).map(drop)
    }

    /// Returns an object, such as `pod web-0`, or a list of objects, such as `pods -l app=web`.
    pub fn json(&self, objects: &str) -> Result<Value> {
        let text = self.output(&format!("get {objects} -o=json"))?;
        serde_json::from_str(&text).with_context(|| format!("{objects} is not JSON"))
    }

    /// Returns fields of objects, see [`Kubectl::json`]. `path` is a JSONPath template.
    pub fn field(&self, objects: &str, path: &str) -> Result<String> {
        let mut get = self.command(&format!("get {objects}"));
        command::output(get.arg(format!("-o=jsonpath={path}")))
    }

    /// Repeats a command until it succeeds and `accepts` returns true for its output. Returns that
    /// output.
    pub fn wait_until(
        &self,
        what: &str,
        command: &str,
        accepts: impl Fn(&str) -> bool,
    ) -> Result<String> {
        wait_output(what, self.limit, || self.output(command), accepts)
    }

    /// Like [`Kubectl::wait_until`], for [`Kubectl::field`].
    pub fn wait_field(
        &self,
        objects: &str,
        path: &str,
        accepts: impl Fn(&str) -> bool,
    ) -> Result<String> {
        let what = format!("the expected value of {path} in {objects}");
        wait_output(&what, self.limit, || self.field(objects, path), accepts)
    }

    /// Like [`Kubectl::wait_until`], for [`Kubectl::json`].
    pub fn wait_json(
        &self,
        what: &str,
        objects: &str,
        accepts: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let text = self.wait_until(what, &format!("get {objects} -o=json"), |text| {
            serde_json::from_str(text).is_ok_and(|found: Value| accepts(&found))
        })?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Like [`Kubectl::wait_json`], for one object. This function uses a watch. Starting kubectl again and
    /// again would need a whole CPU core, and would slow down the operations that the tests measure.
    pub fn watch_until(
        &self,
        what: &str,
        object: &str,
        accepts: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let (mut watch, mut last) = (None, Value::Null);
        let result = process::wait_until(what, self.limit, || {
            let states: &mut ObjectWatch = match &mut watch {
                Some(watch) => watch,
                None => watch.insert(ObjectWatch::start(self, object)?),
            };
            loop {
                match states.next() {
                    Ok(state) if accepts(&state) => return Ok(true),
                    Ok(state) => last = state,
                    Err(TryRecvError::Empty) => return Ok(false),
                    // The API server has ended the watch. The next attempt starts a new one.
                    Err(TryRecvError::Disconnected) => break,
                }
            }
            watch = None;
            Ok(false)
        });
        result.with_context(|| format!("the last state was: {last}"))?;
        Ok(())
    }

    /// Deletes running pods of a StatefulSet, and lets it replace none of them before all have stopped. Otherwise the first
    /// new member could find a quorum among those that are still stopping.
    pub fn delete_pods_together(&self, names: &[String]) -> Result<()> {
        let set_finalizers = |finalizers: Value| {
            let change = json!({"metadata": {"finalizers": finalizers}});
            let mut names = names.iter();
            names.try_for_each(|name| self.patch(&format!("pod {name}"), &change))
        };
        set_finalizers(json!(["mainstay.dev/test"]))?;
        let pods = format!("pod {}", names.join(" "));
        let uid = |name| self.field(&format!("pod {name}"), "{.metadata.uid}");
        let old_uids = names.iter().map(uid).collect::<Result<Vec<_>>>()?;
        self.run(&format!("delete {pods} --wait=false"))?;
        let has_stopped = |phase: &str| phase == "Succeeded" || phase == "Failed";
        for name in names {
            self.wait_field(&format!("pod {name}"), "{.status.phase}", has_stopped)?;
        }
        set_finalizers(Value::Null)?;
        let are_gone = |now: &str| old_uids.iter().all(|uid| !now.contains(uid));
        self.wait_field("pods", "{.items[*].metadata.uid}", are_gone)
            .map(drop)
    }

    /// Waits until none of the objects exists.
    pub fn wait_deleted(&self, objects: &str) -> Result<()> {
        let command = format!("get {objects} --ignore-not-found -o=name");
        let what = format!("{objects} deleted");
        self.wait_until(&what, &command, |names| names.trim().is_empty())
            .map(drop)
    }
}

/// A client for programs that watch objects or read them often.
pub async fn client(kubeconfig: &Path) -> Result<kube::Client> {
    Ok(kube::Client::try_from(config(kubeconfig).await?)?)
}

/// Like [`client`], but a request that the API server refuses for now is not repeated.
pub async fn client_without_retries(kubeconfig: &Path) -> Result<kube::Client> {
    let mut config = config(kubeconfig).await?;
    config.default_retry = false;
    Ok(kube::Client::try_from(config)?)
}

async fn config(kubeconfig: &Path) -> Result<Config> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    Ok(Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?)
}

/// Repeats `read` until it succeeds and `accepts` returns true for its output. If this takes longer
/// than `limit`, returns an error with the last output.
pub fn wait_output(
    what: &str,
    limit: Duration,
    read: impl Fn() -> Result<String>,
    accepts: impl Fn(&str) -> bool,
) -> Result<String> {
    let mut last = String::new();
    let result = process::wait_until(what, limit, || {
        let output = read();
        let accepted = output.as_ref().is_ok_and(|text| accepts(text));
        last = output.unwrap_or_else(|error| format!("{error:#}"));
        Ok(accepted)
    });
    result.with_context(|| format!("the last output was: {}", last.trim()))?;
    Ok(last)
}
