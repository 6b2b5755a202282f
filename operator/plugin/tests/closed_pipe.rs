//! Runs the plugin against a fake API server, with an output whose reader has gone, as after `| head`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Sender, channel};

use anyhow::{Result, ensure};
use serde_json::json;

/// Answers one request, and sends its first line to `log`. The cluster `db` and a complete backup exist, and `copy` does once
/// something was created.
fn answer(mut stream: &TcpStream, log: &Sender<String>, has_copy: &mut bool) -> Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: "));
    io::copy(
        &mut reader.take(length.unwrap_or("0").parse()?),
        &mut io::sink(),
    )?;
    let request = head.first().cloned().unwrap_or_default();
    *has_copy |= request.starts_with("POST");
    let (code, body) = if request.contains("/mainstayclusters/copy") && !*has_copy {
        (404, json!({"code": 404, "reason": "NotFound"}))
    } else {
        let spec = json!({"cluster": "db", "destination": {}});
        let status = request
            .contains("/mainstaybackups")
            .then(|| json!({"phase": "Complete"}));
        (
            200,
            json!({"metadata": {"name": "db"}, "spec": spec, "status": status, "items": []}),
        )
    };
    log.send(request)?;
    Ok(write!(
        stream,
        "HTTP/1.1 {code} -\r\nconnection: close\r\n\r\n{body}"
    )?)
}

#[test]
fn a_command_finishes_its_work_although_nobody_reads_its_output() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let kubeconfig = tempfile::NamedTempFile::new()?;
    let config = json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr()?)}}],
    });
    std::fs::write(&kubeconfig, config.to_string())?;
    let (log, requests) = channel();
    let mut has_copy = false;
    std::thread::spawn(move || {
        listener
            .incoming()
            .try_for_each(|it| answer(&it?, &log, &mut has_copy))
    });
    for (line, method) in [
        ("restore copy --backup first", "PATCH"),
        ("backup db --claim backups", "POST"),
        ("backup db --claim backups --dry-run", "GET"),
        ("pause db", "PATCH"),
    ] {
        let (reader, writer) = io::pipe()?;
        drop(reader);
        let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-mainstay"));
        plugin
            .args(line.split(' '))
            .env_clear()
            .env("KUBECONFIG", kubeconfig.path());
        let output = plugin.stdout(writer).output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        let seen = Vec::from_iter(requests.try_iter());
        ensure!(
            seen.iter().any(|it| it.starts_with(method)),
            "{line}: {seen:?}"
        );
    }
    Ok(())
}
