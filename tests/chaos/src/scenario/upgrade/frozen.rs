//! Opens the data directories in `tests/chaos/data`, which earlier releases have written. The
//! server must report the same content as the release did. To add one, see
//! `docs/development/releasing.md`.

use std::{env, fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, ensure};
use mainstay_harness::{member::Member, process::wait_async};
use tokio::time::sleep;
use xtask::paths;

use super::{LIMIT, content};
use crate::{
    cluster::{Cluster, Setup},
    options::Options,
    scenario::{Case, scenario},
    tally::Tally,
};

const RELEASES: [&str; 2] = ["1f09a4c6", "2bc161a1"];
const FOLDER: &str = "tests/chaos/data";
/// Set this variable to the name of a release to write its files, with the server in `MAINSTAY_BIN`.
const FREEZE: &str = "MAINSTAY_FREEZE";

pub fn cases() -> Vec<Case> {
    if let Ok(release) = env::var(FREEZE) {
        let steps = async move |options: &Options, tally: &mut Tally| {
            freeze(&release, options, tally).await
        };
        return vec![scenario("freeze", steps)];
    }
    let cases = RELEASES.map(|release| {
        let steps =
            async move |options: &Options, tally: &mut Tally| open(release, options, tally).await;
        scenario(&format!("data of {release}"), steps)
    });
    cases.into()
}

fn prepare(options: &Options) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(options, &Setup::without_mounts(1), &options.directory)?;
    // The first release does not have this flag.
    cluster.members[0].drop_flag("--client-threads");
    Ok(cluster)
}

async fn open(release: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let files = paths::checkout()?.join(FOLDER).join(release);
    let expected = fs::read_to_string(files.with_extension("txt"))?;
    let mut cluster = prepare(options)?;
    let data = cluster.members[0].data();
    fs::create_dir_all(&data)?;
    tar(&["--extract", "--no-same-owner"], &files, &data, &[])?;

    let (log, unmounted) = (data.join("member/wal"), data.join("unmounted"));
    fs::rename(&log, &unmounted)?;
    tally.outcome(
        "without its log it is refused",
        is_refused(&mut cluster.members[0]).await,
    );
    ensure!(!log.exists(), "the member has created a log");
    fs::rename(&unmounted, &log)?;

    for start in ["first", "second"] {
        start_member(&mut cluster.members[0]).await?;
        let found = content::describe(cluster.probe(0)).await?;
        let mut differences: Vec<String> = (found.lines().zip(expected.lines()))
            .filter(|(found, expected)| found != expected)
            .map(|(found, expected)| format!("found {found}, expected {expected}"))
            .collect();
        if found.lines().count() != expected.lines().count() {
            differences.push(format!("another number of lines:\n{found}"));
        }
        tally.check(
            &format!("the {start} start has the whole content"),
            &differences,
        );
        cluster.members[0].stop()?;
    }
    Ok(())
}

async fn is_refused(member: &mut Member) -> anyhow::Result<()> {
    member.start()?;
    let status = member.wait_exit(Duration::from_secs(30), sleep).await?;
    let last_line = member.log_tail(1);
    ensure!(
        status.code() == Some(1) && last_line.contains("raft log is missing"),
        "{status}: {last_line}"
    );
    Ok(())
}

/// Waits for a line in the log, because the data needs a login for each request.
async fn start_member(member: &mut Member) -> anyhow::Result<()> {
    member.start()?;
    wait_async("the member serves", LIMIT, sleep, async || {
        match member.exit_report() {
            Some(report) => anyhow::bail!(report),
            None => member.is_serving(),
        }
    })
    .await?;
    Ok(())
}

async fn freeze(release: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = prepare(options)?;
    start_member(&mut cluster.members[0]).await?;
    content::write_first_part(cluster.probe(0)).await?;
    // A member flushes its store when it stops. The second part is only in the log.
    cluster.members[0].stop()?;
    start_member(&mut cluster.members[0]).await?;
    content::write_second_part(cluster.probe(0)).await?;
    let description = content::describe(cluster.probe(0)).await?;
    cluster.members[0].kill()?;

    let files = paths::checkout()?.join(FOLDER).join(release);
    fs::write(files.with_extension("txt"), description)?;
    for segment in fs::read_dir(cluster.members[0].data().join("member/wal"))? {
        make_sparse(&segment?.path())?;
    }
    // RocksDB's LOG has the paths of this machine.
    let flags = [
        "--create",
        "--sparse",
        "--sort=name",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
        "--exclude=*.spare",
        "--exclude=LOG*",
    ];
    let packed = tar(&flags, &files, &cluster.members[0].data(), &["member"]);
    tally.outcome("the data directory is packed", packed);
    Ok(())
}

/// Replaces the zeros at the end of a file with a hole, which takes no space in the archive.
fn make_sparse(path: &Path) -> anyhow::Result<()> {
    let bytes = fs::read(path)?;
    let used = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    fs::write(path, &bytes[..used])?;
    Ok(fs::File::options()
        .write(true)
        .open(path)?
        .set_len(bytes.len() as u64)?)
}

fn tar(flags: &[&str], files: &Path, data: &Path, names: &[&str]) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    tar.args(flags)
        .args(["--gzip", "--file"])
        .arg(files.with_extension("tar.gz"));
    let status = tar
        .args(names)
        .current_dir(data)
        .status()
        .context("cannot run tar")?;
    ensure!(status.success(), "tar exited with {status}");
    Ok(())
}
