//! Starts a member with each of its files and directories missing, empty, or replaced by an older
//! copy. The member must have every write that it acknowledged, or refuse to vote and say what to do.
//!
//! Only the member and one other have the last writes, and that other member is down. So if the
//! member votes without these writes, they are lost.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, ensure};
use mainstay_harness::process::{POLL, wait_async};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::side_by_side;
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    convert,
    damage::{self, Damage},
    options::Options,
    storage::{Layout, walk},
    tally::Tally,
};

/// The member that has all writes, and stays down.
const WITNESS: usize = 0;
/// The member whose files are damaged.
const VICTIM: usize = 1;
/// The member that was down during the last writes.
const LAGGARD: usize = 2;

const KEYS_PER_ROUND: i64 = 20;
const ROUNDS: i64 = 3;

/// A member that neither serves nor exits for this long counts as one that refuses to vote.
const DECISION_LIMIT: Duration = Duration::from_secs(20);

struct Variant {
    layout: Layout,
    damage: Damage,
}

/// # Errors
/// Never: the failures are in `tally`.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let layouts = [Layout::Together, Layout::LogApart].into_iter();
    let variants = layouts.flat_map(|layout| Damage::ALL.map(|damage| Variant { layout, damage }));
    side_by_side::run(options, &Vec::from_iter(variants), tally, run_variant);
    Ok(())
}

async fn run_variant(
    options: &Options,
    variant: &Variant,
    tally: &mut Tally,
) -> anyhow::Result<String> {
    let setup = Setup {
        layout: variant.layout,
        has_own_ports: true,
        ..Setup::without_mounts(3)
    };
    let directory = &options.directory;
    let mut cluster = Cluster::start(options, &setup, directory).await?;
    write_history(&mut cluster, directory).await?;
    let (home, older) = (
        directory.join(format!("m{VICTIM}")),
        directory.join("older"),
    );
    let roots = cluster.storage[VICTIM].roots();
    let paths = Vec::from_iter(roots.into_iter().flat_map(walk));
    let (mut served, mut refused) = (0, 0);
    for path in paths {
        let name = path.strip_prefix(&home)?;
        // A member cannot notice by itself that all of its data is older. The others must tell it.
        let is_all_older = variant.damage == Damage::Older
            && variant.layout == Layout::Together
            && cluster.storage[VICTIM]
                .log
                .ancestors()
                .skip(1)
                .any(|above| above == path);
        // The layout with the log apart differs only in the log, and in the files at the top.
        let is_repeated = variant.layout == Layout::LogApart && name.components().count() > 3;
        if is_repeated || (variant.damage == Damage::Older && !differs(&path, &older.join(name))) {
            continue;
        }
        let others: &[usize] = if is_all_older {
            &[WITNESS, LAGGARD]
        } else {
            &[LAGGARD]
        };
        for &member in others {
            restore(directory, member)?;
        }
        variant
            .damage
            .apply(&path, &older.join(name), &directory.join("aside"))?;
        let result = start_and_judge(&mut cluster, others).await;
        match result {
            Ok(true) => served += 1,
            Ok(false) => refused += 1,
            Err(_) => {}
        }
        tally.outcome(
            &format!("{} is {}", name.display(), variant.damage),
            result.map(drop),
        );
        cluster
            .members
            .iter_mut()
            .try_for_each(|member| member.kill())?;
        restore(directory, VICTIM)?;
    }
    tally.check("no member panicked or differs", &cluster.fatal_lines());
    restore(directory, LAGGARD)?;
    let serves = start_and_judge(&mut cluster, &[LAGGARD]).await?;
    ensure!(serves, "the member refuses its undamaged files");
    Ok(format!(
        "{served} starts with all writes, {refused} refusals"
    ))
}

/// Writes keys, with clean restarts in between, so that the store has files and differs from its older
/// copy. Then kills the members and saves their files.
async fn write_history(cluster: &mut Cluster, directory: &Path) -> anyhow::Result<()> {
    for round in 0..ROUNDS - 1 {
        write_keys(cluster, round).await?;
        cluster.members[VICTIM].stop()?;
        if round == 0 {
            damage::copy(
                &directory.join(format!("m{VICTIM}")),
                &directory.join("older"),
            )?;
        }
        cluster.recover().await?;
    }
    cluster.members[LAGGARD].stop()?;
    cluster
        .wait_serving(&[WITNESS, VICTIM], HEAL_TIMEOUT)
        .await?;
    write_keys(cluster, ROUNDS - 1).await?;
    for member in [WITNESS, VICTIM, LAGGARD] {
        cluster.members[member].kill()?;
        let (home, saved) = home_and_saved(directory, member);
        damage::copy(&home, &saved)?;
    }
    Ok(())
}

/// A put may fail while the leader changes. It is sent again, because only the keys are counted.
async fn write_keys(cluster: &Cluster, round: i64) -> anyhow::Result<()> {
    for number in 0..KEYS_PER_ROUND {
        let put = convert::put(&format!("k{round}-{number}"), "v", 0, false);
        wait_async("a put succeeds", HEAL_TIMEOUT, sleep, async || {
            Ok(cluster.probe(VICTIM).kv().put(put.clone()).await.is_ok())
        })
        .await?;
    }
    Ok(())
}

fn home_and_saved(directory: &Path, member: usize) -> (PathBuf, PathBuf) {
    let home = directory.join(format!("m{member}"));
    (home.clone(), home.with_extension("saved"))
}

fn restore(directory: &Path, member: usize) -> anyhow::Result<()> {
    let (home, saved) = home_and_saved(directory, member);
    damage::copy(&saved, &home)
}

/// Whether `older` exists and may have other content than `path`.
fn differs(path: &Path, older: &Path) -> bool {
    older.is_dir() || (older.is_file() && fs::read(path).ok() != fs::read(older).ok())
}

/// Starts the other members and then the victim. Returns whether the victim serves.
async fn start_and_judge(cluster: &mut Cluster, others: &[usize]) -> anyhow::Result<bool> {
    for &other in others {
        let member = &mut cluster.members[other];
        member.start()?;
        wait_async("a member listens", HEAL_TIMEOUT, sleep, async || {
            Ok(TcpStream::connect(("127.0.0.1", member.peer_port))
                .await
                .is_ok())
        })
        .await?;
    }
    if others.contains(&WITNESS) {
        cluster.wait_serving(others, HEAL_TIMEOUT).await?;
    }
    cluster.members[VICTIM].start()?;
    let deadline = Instant::now() + DECISION_LIMIT;
    while cluster.members[VICTIM].exit_status().is_none() && Instant::now() < deadline {
        if cluster.members[VICTIM].is_serving()? {
            cluster.wait_serving(&[LAGGARD], HEAL_TIMEOUT).await?;
            check_keys(cluster, LAGGARD).await?;
            return check_keys(cluster, VICTIM).await.map(|()| true);
        }
        sleep(POLL).await;
    }
    // The others have a quorum if the victim has voted without serving.
    if cluster.members[LAGGARD].is_serving()? {
        if others.contains(&WITNESS) || cluster.members[VICTIM].exit_status().is_none() {
            check_keys(cluster, LAGGARD).await?;
        } else {
            anyhow::bail!("the member voted before it exited");
        }
    }
    damage::check_advice(&cluster.members[VICTIM]).map(|()| false)
}

async fn check_keys(cluster: &Cluster, member: usize) -> anyhow::Result<()> {
    let mut kv = cluster.probe(member).kv();
    let mut count = 0;
    wait_async("a read succeeds", HEAL_TIMEOUT, sleep, async || {
        let read = timeout(
            HEAL_TIMEOUT,
            kv.range(convert::range("k", "l", 0, 0, false)),
        )
        .await?;
        Ok(read
            .map(|response| count = response.into_inner().count)
            .is_ok())
    })
    .await
    .with_context(|| format!("m{member}"))?;
    let written = ROUNDS * KEYS_PER_ROUND;
    ensure!(
        count == written,
        "WRITES ARE LOST: m{member} has {count} of {written} acknowledged keys"
    );
    Ok(())
}

impl fmt::Display for Variant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flag = if self.layout == Layout::LogApart {
            ", with --wal-dir"
        } else {
            ""
        };
        write!(formatter, "each path is {}{flag}:", self.damage)
    }
}
