//! An Application of Argo CD with its Git repository and its namespace. All three have the same name.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::command;
use serde_json::{Value, json};

use super::argo_cd::ArgoCd;
use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{LIMIT, merge};

pub struct Application {
    pub name: String,
    /// For the namespace into which Argo CD deploys.
    pub kubectl: Kubectl,
    pub repository: PathBuf,
    argo: Kubectl,
}

impl Application {
    /// Creates the namespace and an empty repository. Argo CD deploys its folder `app`.
    pub fn prepare(argo: &ArgoCd, name: &str) -> Result<Application> {
        let patient = |kubectl: Kubectl| Kubectl {
            limit: LIMIT,
            ..kubectl
        };
        let app = Application {
            name: name.to_owned(),
            kubectl: patient(argo.kubectl.in_namespace(name)),
            repository: argo.folder.path().join(name),
            argo: patient(argo.kubectl.clone()),
        };
        app.kubectl.apply(&[restricted_namespace(name)])?;
        fs::create_dir_all(app.repository.join("app"))?;
        fs::write(app.repository.join("app/.keep"), "")?;
        app.git("init --quiet --initial-branch=main")?;
        Ok(app)
    }

    pub fn git(&self, words: &str) -> Result<String> {
        let mut git = Command::new("git");
        git.args([
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@example.invalid",
        ]);
        command::output(git.args(words.split(' ')).current_dir(&self.repository))
    }

    /// Merges `change` into a JSON file of the repository.
    pub fn edit(&self, file: &str, change: &Value) -> Result<()> {
        let path = self.repository.join(file);
        let mut content = match path.exists() {
            true => serde_json::from_slice(&fs::read(&path)?)?,
            false => json!({}),
        };
        merge(&mut content, change);
        Ok(fs::write(path, content.to_string())?)
    }

    fn object(&self) -> String {
        format!("application {}", self.name)
    }

    /// Commits all files, creates the Application, and waits until it is Synced and Healthy. `more` is merged into its spec.
    pub fn create(&self, more: &Value) -> Result<()> {
        self.begin(more)?;
        self.settle()
    }

    /// Like [`Application::create`], and does not wait.
    pub fn begin(&self, more: &Value) -> Result<()> {
        self.git("add --all")?;
        self.git("commit --quiet --allow-empty --message=first")?;
        let url = format!("file://{}", self.repository.display());
        let mut spec = json!({
            "project": "default",
            "source": {"repoURL": url, "path": "app", "targetRevision": "main"},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": self.name},
            // A repetition would hide a sync that has failed.
            "syncPolicy": {"automated": {"prune": true, "selfHeal": true, "allowEmpty": true}, "retry": {"limit": 0}},
        });
        merge(&mut spec, more);
        let metadata =
            json!({"name": self.name, "finalizers": ["resources-finalizer.argocd.argoproj.io"]});
        self.argo.apply(&[
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": metadata, "spec": spec}),
        ])
    }

    /// Commits all files, and does not wait.
    pub fn push(&self) -> Result<()> {
        self.git("add --all")?;
        self.git("commit --quiet --allow-empty --message=change")?;
        let refresh = "--overwrite argocd.argoproj.io/refresh=normal";
        self.argo
            .run(&format!("annotate {} {refresh}", self.object()))
    }

    pub fn commit(&self) -> Result<()> {
        self.push()?;
        self.settle()
    }

    pub fn revert(&self) -> Result<()> {
        self.git("revert --no-commit HEAD")?;
        self.commit()
    }

    /// Syncs as a person who ticks Force. With ServerSideApply, Argo CD runs the hooks and then refuses that.
    pub fn force(&self) -> Result<()> {
        let sync = json!({"prune": true, "syncStrategy": {"hook": {"force": true}}});
        let operation = json!({"operation": {"initiatedBy": {"username": "test"}, "sync": sync}});
        self.argo.patch(&self.object(), &operation)?;
        match self.wait("the end of the forced sync")? {
            Some(failure) if !failure.contains("--force cannot be used with --server-side") => {
                bail!(failure)
            }
            _ => Ok(()),
        }
    }

    /// Deletes the Application with all that it has deployed.
    pub fn delete(&self) -> Result<()> {
        self.argo
            .run(&format!("delete {} --timeout=3m", self.object()))
    }

    /// Waits until the last commit is Synced and Healthy. Fails if its sync has failed.
    pub fn settle(&self) -> Result<()> {
        let failure = self.wait("Synced and Healthy")?;
        ensure!(failure.is_none(), "{failure:?}\n{}", self.describe());
        Ok(())
    }

    /// Waits until the sync of the last commit has failed, and returns the message.
    pub fn wait_failure(&self) -> Result<String> {
        self.wait("a failed sync")?
            .context("the sync has succeeded")
    }

    fn wait(&self, what: &str) -> Result<Option<String>> {
        let head = self.git("rev-parse HEAD")?.trim().to_owned();
        let failure = |app: &Value| {
            let state = &app["status"]["operationState"];
            let has_failed = state["phase"] == "Failed" || state["phase"] == "Error";
            let is_of_head = state["operation"]["sync"]["revision"] == head;
            (has_failed && is_of_head).then(|| state["message"].to_string())
        };
        let has_ended = |app: &Value| {
            let (sync, health) = (&app["status"]["sync"], &app["status"]["health"]);
            let is_done = sync["revision"] == head
                && sync["status"] == "Synced"
                && health["status"] == "Healthy";
            app["operation"].is_null() && (is_done || failure(app).is_some())
        };
        let waited = self.argo.watch_until(what, &self.object(), has_ended);
        waited.with_context(|| self.describe())?;
        Ok(failure(&self.argo.json(&self.object())?))
    }

    fn describe(&self) -> String {
        let logs = "logs -l app.kubernetes.io/managed-by=Helm --prefix --tail=8 --all-containers --ignore-errors";
        let outputs = ["get pods,pvc,jobs", logs].map(|command| self.kubectl.output(command));
        outputs
            .map(|it| it.unwrap_or_else(|error| error.to_string()))
            .join("\n")
    }

    pub fn secret(&self, name: &str, key: &str) -> Result<String> {
        let mut get = self.kubectl.command(&format!("get secret {name}"));
        command::output(get.arg(format!(
            "-o=go-template={{{{index .data {key:?} | base64decode}}}}"
        )))
    }

    /// Frees the node, and leaves the rest to its end.
    pub fn discard(&self) -> Result<()> {
        let no_finalizers = json!({"metadata": {"finalizers": null}});
        self.argo.patch(&self.object(), &no_finalizers)?;
        self.delete()?;
        self.kubectl.run("delete statefulsets --all --wait=false")
    }
}
