//! Tests `kubectl mainstay` against a real API server, also with an account that has few permissions. No
//! member runs here; the commands that need members are tested in `tests/kubernetes`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::api_server::TOKEN;
use mainstay_harness::{command, process};
use serde_json::{Value, json};
use xtask::paths;

use crate::kubernetes::Kubernetes;
use crate::programs;
use crate::samples::{self, SAMPLES, cluster};

const CLUSTER: &str = "plugin";
const KIND_AND_NAME: &str = "msc/plugin";
const VIEWER: &str = "viewer";
const LIMIT: Duration = Duration::from_secs(60);

/// Runs the plugin with its own kubeconfig.
struct Plugin<'a> {
    server: &'a Kubernetes,
    folder: &'a Path,
}

pub fn run(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    server.apply(SAMPLES, &[cluster(CLUSTER, json!({"replicas": 1}))])?;
    let folder = tempfile::Builder::new()
        .prefix("mainstay-plugin-")
        .tempdir()?;
    let plugin = Plugin {
        server,
        folder: folder.path(),
    };
    plugin.check_doctor()?;
    plugin.check_pause()?;
    plugin.check_recover()?;
    plugin.check_backup()?;
    server.kubectl(&["delete", "msc,mbk", "--all", "-n", SAMPLES])?;
    Ok(())
}

impl Plugin<'_> {
    fn command(&self, token: &str, arguments: &[&str]) -> Result<Command> {
        let program = paths::debug_program("kubectl-mainstay")?;
        let kubeconfig = self.folder.join("kubeconfig");
        std::fs::write(&kubeconfig, self.server.kubeconfig_of(token, SAMPLES))?;
        let mut command = Command::new(program);
        command.args(arguments).arg("--kubeconfig").arg(kubeconfig);
        Ok(command)
    }

    /// Runs the plugin as an administrator. Fails if the plugin fails.
    fn run(&self, arguments: &[&str]) -> Result<String> {
        Ok(programs::run(&mut self.command(TOKEN, arguments)?, "")?.stdout)
    }

    /// `doctor` runs the planner if the user may read everything that the planner needs. Otherwise `doctor`
    /// shows the cluster's status.
    fn check_doctor(&self) -> Result<()> {
        let output = self.run(&["doctor", CLUSTER])?;
        for wanted in ["adds its finalizer", "the planner of kubectl-mainstay"] {
            ensure!(output.contains(wanted), "{wanted:?} is not in {output}");
        }
        let token = self.create_viewer()?;
        let mut doctor = self.command(&token, &["doctor", CLUSTER])?;
        let output = command::output(&mut doctor)?;
        for wanted in ["not processed yet", "you are not allowed to get secrets"] {
            ensure!(output.contains(wanted), "{wanted:?} is not in {output}");
        }
        Ok(())
    }

    /// Creates an account that may read the objects in the namespace, except Secrets. Returns its token.
    fn create_viewer(&self) -> Result<String> {
        let server = self.server;
        server.kubectl(&["create", "serviceaccount", VIEWER, "-n", SAMPLES])?;
        let account = format!("--serviceaccount={SAMPLES}:{VIEWER}");
        // Normally a controller of Kubernetes aggregates the two roles below into the role `view`.
        // That controller does not run here, so bind the two roles directly.
        for role in ["system:aggregate-to-view", "mainstay-operator-view"] {
            let name = role.replace(':', "-");
            let role = format!("--clusterrole={role}");
            let binding = ["create", "rolebinding", &name, &role, &account];
            server.kubectl(&[&binding[..], &["-n", SAMPLES]].concat())?;
        }
        let token = server.kubectl(&["create", "token", VIEWER, "-n", SAMPLES])?;
        Ok(token.trim().to_owned())
    }

    fn check_pause(&self) -> Result<()> {
        for (verb, wanted) in [("pause", true), ("resume", false)] {
            self.run(&[verb, CLUSTER])?;
            let cluster = self.server.get(SAMPLES, KIND_AND_NAME)?;
            ensure!(cluster["spec"]["paused"] == wanted, "{verb}: {cluster}");
        }
        Ok(())
    }

    /// `recover` works only if the quorum is lost and the user confirms. The command then sets the annotation
    /// that the operator waits for.
    fn check_recover(&self) -> Result<()> {
        let result = self.run(&["recover", CLUSTER, "--yes"]);
        programs::expect_error(result, &["has not lost its quorum"])?;
        let lost = json!({
            "type": "QuorumLost",
            "status": "True",
            "reason": "VolumesLost",
            "message": "all is lost",
            "lastTransitionTime": "2026-01-02T03:04:05Z",
        });
        let status = json!({"recoveries": 3, "conditions": [lost]});
        self.server.patch_status(SAMPLES, KIND_AND_NAME, &status)?;
        let mut unconfirmed = self.command(TOKEN, &["recover", CLUSTER])?;
        let output = command::run(&mut unconfirmed, "")?;
        ensure!(!output.success(), "{output:?}");
        ensure!(output.stdout.contains("all is lost"), "{output:?}");
        let annotation = || -> Result<Value> {
            let cluster = self.server.get(SAMPLES, KIND_AND_NAME)?;
            Ok(cluster["metadata"]["annotations"]["mainstay.dev/recover-quorum"].clone())
        };
        let value = annotation()?;
        ensure!(value.is_null(), "{value} is set without a confirmation");
        self.run(&["recover", CLUSTER, "--yes"])?;
        let value = annotation()?;
        ensure!(value == "3", "the annotation is {value}, expected 3");
        Ok(())
    }

    /// `backup --wait` returns when the backup has ended, and `restore` creates a cluster from a complete backup.
    fn check_backup(&self) -> Result<()> {
        let backup = ["backup", CLUSTER, "--claim", "files", "--name", "one"];
        let mut command = self.command(TOKEN, &[&backup[..], &["--wait"]].concat())?;
        let plugin_thread = std::thread::spawn(move || programs::run(&mut command, ""));
        process::wait_until("the backup is created", LIMIT, || {
            Ok(self.server.get(SAMPLES, "mbk/one").is_ok())
        })?;
        let failed = json!({"phase": "Failed", "message": "the claim is full"});
        self.server.patch_status(SAMPLES, "mbk/one", &failed)?;
        let result = plugin_thread.join().ok();
        let result = result.context("the thread that runs the plugin panicked")?;
        programs::expect_error(result, &["the claim is full"])?;
        let restore = ["restore", "again", "--backup", "one"];
        let result = self.run(&restore);
        ensure!(result.is_err(), "a failed backup was restored");
        let complete = json!({
            "phase": "Complete", "path": "one.db", "message": null, "bytes": 10_u64 << 30,
        });
        self.server.patch_status(SAMPLES, "mbk/one", &complete)?;
        self.run(&restore)?;
        let new_cluster = self.server.get(SAMPLES, "msc/again")?;
        let spec = &new_cluster["spec"];
        // The original cluster has volumes of 8Gi. That is too small to restore 10 GiB.
        let is_right = spec["replicas"] == 1
            && spec["bootstrap"]["restoreFrom"]["backup"] == "one"
            && spec["storage"]["size"] == "30Gi";
        ensure!(is_right, "the new cluster has {spec}");
        // Existing data and an unknown spec each need a decision by the user.
        programs::expect_error(self.run(&restore), &["add --replace-data"])?;
        let unconfirmed = self.run(&[&restore[..], &["--replace-data"]].concat());
        programs::expect_error(unconfirmed, &["use --yes"])?;
        self.server
            .kubectl(&["delete", KIND_AND_NAME, "-n", SAMPLES])?;
        let restore = ["restore", CLUSTER, "--backup", "one"];
        programs::expect_error(self.run(&restore), &["its spec and quota are unknown"])?;
        self.run(&[&restore[..], &["--default-spec"]].concat())?;
        Ok(())
    }
}
