//! An operator that runs during a test, and what the tests ask about its work.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::api_server::TOKEN;
use mainstay_harness::background::Background;
use mainstay_harness::ports::free_port;
use mainstay_harness::{command, process};
use serde_json::Value;
use tempfile::TempDir;
use xtask::paths;

use crate::kubernetes::Kubernetes;
use crate::operator;

/// The time limit of each wait.
const LIMIT: Duration = Duration::from_secs(90);

pub struct Operator<'a> {
    server: &'a Kubernetes,
    process: Background,
    port: u16,
    folder: TempDir,
}

impl<'a> Operator<'a> {
    /// Runs `test` while an operator runs with the flags that the chart gives it for these values.
    pub fn during(
        server: &'a Kubernetes,
        values: &[&str],
        test: impl FnOnce(&mut Operator<'a>) -> Result<()>,
    ) -> Result<()> {
        let (folder, port) = (tempfile::tempdir()?, free_port()?);
        let process = operator::start(server, folder.path(), port, values)?;
        let mut operator = Operator {
            server,
            process,
            port,
            folder,
        };
        test(&mut operator).with_context(|| operator.process.log_tail())?;
        // After a clean exit, the next operator gets the Lease at once.
        process::terminate(operator.process.child.id());
        operator.process.child.wait()?;
        Ok(())
    }

    /// Waits until `is_done` returns true. Fails at once if the operator exits.
    pub fn wait(&mut self, what: &str, mut is_done: impl FnMut() -> bool) -> Result<()> {
        let result = process::wait_until(what, LIMIT, || {
            self.process.check_running()?;
            Ok(is_done())
        });
        result.map(drop)
    }

    /// Waits until `accepts` returns true for the object `kind/name`, and returns the object.
    pub fn wait_object(
        &mut self,
        (namespace, name): (&str, &str),
        what: &str,
        accepts: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let (server, mut last) = (self.server, Value::Null);
        let result = self.wait(&format!("{name} {what}"), || {
            last = server.get(namespace, name).unwrap_or_default();
            !last.is_null() && accepts(&last)
        });
        result.with_context(|| format!("the last state was {last}"))?;
        Ok(last)
    }

    /// Waits until the metrics contain `text`, or no longer contain it.
    pub fn wait_metric(&mut self, text: &str, is_expected: bool) -> Result<()> {
        let port = self.port;
        let what = format!("the metrics contain {text}: {is_expected}");
        self.wait(&what, || {
            metrics(port).is_ok_and(|all| all.contains(text) == is_expected)
        })
    }

    /// What `kubectl mainstay doctor` prints on its standard output.
    pub fn doctor(&self, namespace: &str, cluster: &str) -> Result<String> {
        let kubeconfig = self.folder.path().join("administrator");
        std::fs::write(&kubeconfig, self.server.kubeconfig_of(TOKEN, namespace))?;
        let mut doctor = Command::new(paths::debug_program("kubectl-mainstay")?);
        doctor
            .args(["doctor", cluster, "--kubeconfig"])
            .arg(kubeconfig);
        Ok(command::run(&mut doctor, "")?.stdout)
    }
}

fn metrics(port: u16) -> Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

/// The condition with this type, or null.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    conditions
        .find(|one| one["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Whether the operator has written a status for the newest spec.
pub fn is_observed(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}
