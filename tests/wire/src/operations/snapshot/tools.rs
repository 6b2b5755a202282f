use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command::CommandOutput;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::StatusRequest;
use tokio::process::Command;

use super::Product;
use super::contents::Contents;
use crate::support::cluster::{Cluster, NewMember};
use crate::support::command;
use crate::support::options::Options;

/// The programs of etcd and Mainstay.
pub struct Tools {
    pub etcd: PathBuf,
    pub mainstay: PathBuf,
    etcdctl: PathBuf,
    etcdutl: PathBuf,
}

impl Tools {
    pub fn new(options: &Options) -> Result<Tools> {
        Ok(Tools {
            etcd: options.etcd(),
            mainstay: options.subject.clone(),
            etcdctl: options.program("etcdctl")?,
            etcdutl: options.program("etcdutl")?,
        })
    }

    /// Saves a snapshot with etcdctl and again with `mainstay snapshot save`. For a Mainstay cluster, both
    /// files must be equal.
    pub async fn save(&self, cluster: &Cluster, file: &Path) -> Result<()> {
        wait_for_storage_version(cluster).await?;
        let endpoints = format!("--endpoints={}", cluster.endpoints());
        let path = text(file)?;
        let expected = output(&self.etcdctl, &["snapshot", "save", path, &endpoints]).await?;
        ensure!(
            expected.contains("Server version 3.7.0"),
            "etcdctl did not print version 3.7.0: {expected}"
        );
        let second = format!("{path}.second");
        let arguments = ["snapshot", "save", &second, &endpoints];
        let found = output(&self.mainstay, &arguments).await?;
        ensure!(
            found == expected.replace(path, &second),
            "mainstay and etcdctl print different texts: {found}"
        );
        // etcd also commits in the background, so two of its snapshots may differ.
        if cluster.label == "mainstay" {
            let equal = std::fs::read(file)? == std::fs::read(&second)?;
            ensure!(equal, "two backups of one state differ");
        }
        Ok(())
    }

    /// Checks that `snapshot status` prints the same with `etcdutl` and `mainstay`, and that `etcdutl hashkv`
    /// prints the same hash as the server has reported in `contents`.
    pub async fn compare_status(&self, file: &Path, contents: &Contents) -> Result<()> {
        let path = text(file)?;
        for form in ["simple", "json", "table"] {
            let arguments = ["snapshot", "status", path, "-w", form];
            let expected = output(&self.etcdutl, &arguments).await?;
            let found = output(&self.mainstay, &arguments).await?;
            ensure!(expected == found, "{form}: {found}\nexpected {expected}");
        }
        // `etcdutl hashkv` opens the file for writing and changes it, so it gets a copy.
        let copy = format!("{path}.copy");
        std::fs::copy(file, &copy)?;
        let found = output(&self.etcdutl, &["hashkv", &copy]).await?;
        let (hash, revision) = (contents.hash, contents.revision);
        let expected = format!("{hash}, {revision}, {}", contents.compact_revision);
        ensure!(found.trim() == expected, "{found}, expected {expected}");
        Ok(())
    }

    /// The restored member has the revisions and the history of the file.
    pub async fn restore(&self, product: Product, file: &Path, member: &NewMember) -> Result<()> {
        let mut restore = Command::new(match product {
            Product::Etcd => &self.etcdutl,
            Product::Mainstay => &self.mainstay,
        });
        restore.args(["snapshot", "restore"]).arg(file);
        restore.args(member.restore_flags());
        restore.args((product == Product::Mainstay).then_some("--keep-revision"));
        command::output(&mut restore).await.map(drop)
    }

    /// Imports the data directory of etcd. Fails if the import did not have to apply any log entries.
    pub async fn import(&self, old_dir: &Path, member: &NewMember) -> Result<()> {
        let mut import = self.command("import --from-data-dir");
        import.arg(old_dir).args(member.restore_flags());
        let output = command::output(&mut import).await?;
        ensure!(
            output.starts_with("applied "),
            "the import applied no log entries: {output}"
        );
        Ok(())
    }

    /// Tries to import a directory, which must fail. Returns the error.
    pub async fn expect_import_to_fail(&self, old_dir: &Path, scratch: &Path) -> Result<String> {
        let target = scratch.join("refused.data");
        let mut import = self.command("import --from-data-dir");
        import.arg(old_dir).arg("--data-dir").arg(&target);
        let output = command::run(&mut import, "", command::LIMIT).await?;
        ensure!(output.code() == Some(1) && !target.exists(), "{output:?}");
        Ok(output.stderr)
    }

    /// Runs `mainstay inspect` on the directory of a stopped member. `line` has the other arguments,
    /// separated by spaces.
    pub async fn inspect(&self, line: &str, dir: &Path) -> Result<CommandOutput> {
        let mut inspect = self.command("inspect");
        inspect.args(line.split(' ')).arg("--data-dir").arg(dir);
        command::run(&mut inspect, "", command::LIMIT).await
    }

    /// A command of our program. `line` has its first arguments, separated by spaces.
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.mainstay);
        command.args(line.split(' '));
        command
    }
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}

/// Runs a program, which must succeed, and returns its standard output.
async fn output(program: &Path, arguments: &[&str]) -> Result<String> {
    command::output(Command::new(program).args(arguments)).await
}

/// A new etcd serves clients before it has stored its version.
async fn wait_for_storage_version(cluster: &Cluster) -> Result<()> {
    let connection = cluster.connect(0).await?;
    let has_version = async || {
        let status = connection
            .maintenance
            .clone()
            .status(StatusRequest {})
            .await?;
        Ok(status.into_inner().storage_version == "3.7.0")
    };
    wait_async(
        "the storage version",
        Duration::from_secs(60),
        tokio::time::sleep,
        has_version,
    )
    .await
    .map(drop)
}
