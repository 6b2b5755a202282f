//! Damaged backups: a restore must print one error line, exit with code 1 and create nothing.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use tokio::process::Command;

use super::tools::Tools;
use super::{Product, start_with_backup};
use crate::support::command;

pub async fn run(tools: &Tools) -> Result<()> {
    let (cluster, file) = start_with_backup(tools, Product::Mainstay).await?;
    let scratch = cluster.dir().join("refusals");
    fs::create_dir(&scratch)?;
    let target = scratch.join("target");
    let restore = |file: &Path| {
        let mut restore = tools.command("snapshot restore");
        restore.arg(file).arg("--data-dir").arg(&target);
        restore
    };
    for (name, bytes, flags, expected) in refused_restores(&fs::read(&file)?) {
        let damaged = scratch.join(name);
        fs::write(&damaged, bytes)?;
        let is_usage = matches!(flags, ["--mark-compacted" | "--name=x"]);
        let code = if is_usage { 2 } else { 1 };
        expect_exit(name, restore(&damaged).args(flags), expected, code).await?;
        fs::remove_file(&damaged)?;
        ensure!(is_empty(&scratch)?, "{name}: some files were not removed");
    }
    fs::create_dir(&target)?;
    fs::write(target.join("kept"), "kept")?;
    expect_error("a directory in use", &mut restore(&file), "not empty").await?;
    let kept = fs::read(target.join("kept"))?;
    ensure!(kept == b"kept", "the directory in use was overwritten");
    fs::remove_dir_all(&target)?;

    let mut status = tools.command("snapshot status");
    let status = status.arg(scratch.join("nothing.db"));
    expect_error("status of a missing file", status, "nothing.db").await?;
    let address = format!("127.0.0.1:{}", free_port()?);
    let mut save = tools.command("snapshot save --endpoints");
    let save = save.arg(&address).arg(scratch.join("x.db"));
    expect_error("save without a server", save, &address).await?;
    ensure!(is_empty(&scratch)?, "a failed backup was not removed");
    Ok(())
}

/// The name of the case, the content of the backup, the flags of the restore, and a part of the expected error.
/// In a name, "unchecked" means that the restore skips the hash check.
type RefusedRestore = (&'static str, Vec<u8>, &'static [&'static str], &'static str);

fn refused_restores(valid: &[u8]) -> Vec<RefusedRestore> {
    let skip: &[&str] = &["--skip-hash-check"];
    let mark: &[&str] = &["--mark-compacted"];
    let other_url: &[&str] = &["--initial-advertise-peer-urls=http://h:1"];
    let size = valid.len();
    let half = size / 2 / 4096 * 4096;
    let cut = |length: usize| valid[..length].to_vec();
    let flipped = |at: usize| {
        let mut bytes = valid.to_vec();
        bytes[at] ^= 1;
        bytes
    };
    let mut only_metas = valid.to_vec();
    only_metas[8192..].fill(0xff);
    vec![
        ("empty", Vec::new(), &[], "missing hash"),
        ("no hash", cut(size - 32), &[], "missing hash"),
        ("wrong hash", flipped(size - 1), &[], "expected sha256"),
        ("flipped bit", flipped(size - 5000), &[], "expected sha256"),
        ("first half", cut(half), &[], "missing hash"),
        ("first half, unchecked", cut(half), skip, "damaged"),
        ("only zeros, unchecked", vec![0; size], skip, "damaged"),
        ("only meta pages, unchecked", only_metas, skip, "damaged"),
        ("text, unchecked", b"no database".to_vec(), skip, "damaged"),
        (
            "mark-compacted without a revision bump",
            cut(size),
            mark,
            "--mark-compacted required",
        ),
        ("other member name", cut(size), &["--name=x"], "local name"),
        (
            "other peer URL",
            cut(size),
            other_url,
            "--initial-cluster has",
        ),
    ]
}

pub async fn expect_error(name: &str, command: &mut Command, expected: &str) -> Result<()> {
    expect_exit(name, command, expected, 1).await
}

/// Runs a command. It must print one error line that contains `expected`, and exit with `code`.
async fn expect_exit(name: &str, command: &mut Command, expected: &str, code: i32) -> Result<()> {
    let output = command::run(command, "", command::LIMIT).await?;
    let is_expected = output.stderr.contains(expected) && output.stderr.lines().count() == 1;
    ensure!(
        output.code() == Some(code) && output.stdout.is_empty() && is_expected,
        "{name}: expected one line with {expected:?}: {output:?}"
    );
    Ok(())
}

fn is_empty(dir: &Path) -> Result<bool> {
    Ok(fs::read_dir(dir)?.next().is_none())
}
