//! Log rotation: the server renames a full log file in the same way as lumberjack, the library that
//! etcd uses. The server also compresses the renamed file if the configuration asks for that. If the
//! server fails, the last line of the log says why.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::process::Command;

use crate::compare::results::compare_servers;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const MEGABYTE: usize = 1024 * 1024;
/// At first, the log file is this many bytes smaller than its maximum size. Every log line is longer,
/// so the first line causes a rotation.
const FREE_SPACE: usize = 20;
const COMPRESSION_WAIT: Duration = Duration::from_secs(10);

pub async fn check(options: &Options) -> Result<()> {
    let names = compare_servers(options, rotated_files).await?;
    let expected = ["x-0000-00-00000-00-00.000.log.gz", "x.log"];
    ensure!(names == expected, "{names:?}, expected {expected:?}");
    Ok(())
}

/// Starts a member whose log file is almost full. Returns the names of the files after the
/// rotation. In these names, zeros replace all digits and the `T` of the timestamp.
async fn rotated_files(binary: &Path, label: &'static str) -> Result<Vec<String>> {
    let dir = tempfile::Builder::new()
        .prefix("mainstay-wire-")
        .tempdir()?;
    let log = dir.path().join("x.log");
    fs::write(&log, "y".repeat(MEGABYTE - FREE_SPACE))?;
    let plan = Plan::new(binary, label, 1)
        .flag("--enable-log-rotation")
        .flag(format!("--log-outputs={}", log.display()))
        .flag(r#"--log-rotation-config-json={"maxsize": 1, "maxage": 2, "maxbackups": 3, "compress": true}"#);
    let cluster = Cluster::start(&plan).await?;
    let deadline = Instant::now() + COMPRESSION_WAIT;
    let names = loop {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir.path())? {
            names.push(
                entry?
                    .file_name()
                    .into_string()
                    .ok()
                    .context("a file name is not UTF-8")?,
            );
        }
        names.sort_unstable();
        if names.len() == 2 && names.iter().any(|name| name.ends_with(".gz")) {
            break names;
        }
        if Instant::now() > deadline {
            bail!("{label}: no compressed log file after {COMPRESSION_WAIT:?}: {names:?}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    drop(cluster);
    let text = fs::read_to_string(&log)?;
    if text.contains("yyy") || !text.starts_with('{') {
        bail!("{label}: the new log file begins with {:?}", text.get(..80));
    }
    let mask_timestamp = |name: String| name.replace(|c: char| c.is_ascii_digit() || c == 'T', "0");
    Ok(names.into_iter().map(mask_timestamp).collect())
}

/// When the server exits with an error, the error must be in the log file. The server writes this
/// file on another thread.
pub async fn check_last_line(options: &Options) -> Result<()> {
    /// If the server does not wait for that thread, the line is missing in about every third attempt.
    const ATTEMPTS: usize = 20;
    let dir = tempfile::tempdir()?;
    let not_a_directory = dir.path().join("file");
    fs::write(&not_a_directory, "")?;
    for (binary, label) in options.servers() {
        for attempt in 0..ATTEMPTS {
            let log = dir.path().join(format!("{label}-{attempt}.log"));
            let mut server = Command::new(&binary);
            server.arg(format!("--data-dir={}", not_a_directory.display()));
            server.arg(format!("--log-outputs={}", log.display()));
            let output = command::run(&mut server, "", command::LIMIT).await?;
            ensure!(output.code() == Some(1), "{label}: {output:?}");
            let text = fs::read_to_string(&log)?;
            let last = text.lines().last().unwrap_or_default().to_lowercase();
            ensure!(last.contains("not a directory"), "{label}: {last:?}");
        }
    }
    Ok(())
}
