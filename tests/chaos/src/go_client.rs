//! etcd's Go client, in a process of its own (`tests/chaos/go`). A call returns what an application sees, after the retries of
//! that library.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use mainstay_harness::command;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    sync::Mutex,
};

use crate::cluster::Cluster;

/// Clones share the process. It ends with the last of them.
#[derive(Clone, Debug)]
pub struct GoClient(Arc<Mutex<Process>>);

#[derive(Debug)]
struct Process {
    _child: Child,
    calls: ChildStdin,
    outcomes: Lines<BufReader<ChildStdout>>,
}

/// Builds the program in `directory`, and returns its path.
///
/// # Errors
/// If Go is missing, or the build fails.
pub fn build(directory: &Path) -> anyhow::Result<PathBuf> {
    let program = directory.join("go-client");
    let arguments = ["build".as_ref(), "-o".as_ref(), program.as_os_str()];
    command::output(&mut xtask::peers::go_on_client("chaos/go", &arguments)?)?;
    Ok(program)
}

impl GoClient {
    /// A client with the endpoints of all members. `deadline` is the time limit of each call.
    ///
    /// # Errors
    /// If the program does not start.
    pub fn start(
        program: &Path,
        cluster: &Cluster,
        deadline: Option<Duration>,
    ) -> anyhow::Result<GoClient> {
        let endpoints = Vec::from_iter(cluster.members.iter().map(|member| member.client_url()));
        let mut child = Command::new(program)
            .arg(format!("--endpoints={}", endpoints.join(",")))
            .arg(format!("--deadline={:?}", deadline.unwrap_or_default()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(GoClient(Arc::new(Mutex::new(Process {
            calls: child.stdin.take().context("no input")?,
            outcomes: BufReader::new(child.stdout.take().context("no output")?).lines(),
            _child: child,
        }))))
    }

    /// # Panics
    /// If the program has ended, or prints something else than a `T`. That fails the run.
    pub async fn call<T: DeserializeOwned>(&self, request: &impl Serialize) -> T {
        let exchange = async {
            let mut process = self.0.lock().await;
            let line = serde_json::to_string(request)? + "\n";
            process.calls.write_all(line.as_bytes()).await?;
            let outcome = process.outcomes.next_line().await?;
            anyhow::Ok(serde_json::from_str(&outcome.context("it has ended")?)?)
        };
        exchange.await.expect("the Go client answers")
    }
}
