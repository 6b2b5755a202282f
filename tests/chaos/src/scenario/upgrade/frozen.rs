//! Opens the data in `tests/chaos/data`, which earlier releases have written. The server must report
//! the same content as the release did. To add a release, see `docs/internals/releasing.md`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, ensure};
use mainstay_harness::{member::Member, process::wait_async};
use tokio::time::sleep;
use xtask::{paths, release::RELEASES};

use super::{
    LIMIT,
    archive::Archive,
    backup::{self, CLUSTER_FILE, COMPRESSED_FILE},
    content::{self, History, PASSWORD},
    replicas, standbys, stores,
};
use crate::{
    cluster::{Cluster, Setup},
    options::Options,
    scenario::{Case, scenario},
    stores::ROOT,
    tally::Tally,
};

/// The index of the first release that has stores and archives.
const FIRST_WITH_STORES: usize = 2;
/// The index of the first release that has replicas and compressed backups, and raises the revision in a restore.
const FIRST_WITH_REPLICAS: usize = 6;
/// In place of a release, for a format that is frozen before its first release.
const ARCHIVE_FORMAT_3: &str = "format3";
pub const KEY: &str = "the key of all frozen archives, which is no secret";
const FOLDER: &str = "tests/chaos/data";
/// Set this variable to the commit of a release to write its files, with the server in `MAINSTAY_BIN`.
const FREEZE: &str = "MAINSTAY_FREEZE";

/// What a release has frozen.
#[derive(Clone, Copy)]
enum Kind {
    Data,
    Replicas,
    /// With the name of its file.
    Backup(&'static str),
    Stores,
    StoreBackups,
    /// With its key.
    Archive(Option<&'static str>),
}

/// Each kind with the end of its file names, and the index of the first release that can write it.
const KINDS: [(Kind, &str, usize); 8] = [
    (Kind::Data, "", 0),
    (Kind::Replicas, "-replicas", FIRST_WITH_REPLICAS),
    (Kind::Backup(CLUSTER_FILE), "-backup", 0),
    (
        Kind::Backup(COMPRESSED_FILE),
        "-compressed-backup",
        FIRST_WITH_REPLICAS,
    ),
    (Kind::Stores, "-stores", FIRST_WITH_STORES),
    (Kind::StoreBackups, "-store-backups", FIRST_WITH_STORES),
    (Kind::Archive(None), "-archive", FIRST_WITH_STORES),
    (
        Kind::Archive(Some(KEY)),
        "-encrypted-archive",
        FIRST_WITH_STORES,
    ),
];

impl Kind {
    /// `name` is that of its files, without an extension.
    fn open_case(self, name: String) -> Case {
        let title = format!("frozen {name}");
        let steps = async move |options: &Options, tally: &mut Tally| match self {
            Kind::Data => open(&name, prepare(options)?, describe, tally).await,
            Kind::Replicas => open(&name, prepare(options)?, replicas::describe, tally).await,
            Kind::Backup(file) => backup::open(&name, file, options, tally).await,
            Kind::Stores => {
                let cluster = prepare_with_stores(options, &options.directory)?;
                open(&name, cluster, describe_stores, tally).await
            }
            Kind::StoreBackups => backup::open_stores(&name, options, tally).await,
            Kind::Archive(key) => Archive::new(options, key)?.open(&name, tally).await,
        };
        scenario(&title, steps)
    }

    fn freeze_case(self, name: String) -> Case {
        let title = format!("freeze {name}");
        let steps = async move |options: &Options, tally: &mut Tally| match self {
            Kind::Data => freeze(&name, options, tally).await,
            Kind::Replicas => replicas::freeze(&name, options, tally).await,
            Kind::Backup(file) => backup::freeze(&name, file, options, tally).await,
            Kind::Stores => freeze_stores(&name, options, tally).await,
            Kind::StoreBackups => backup::freeze_stores(&name, options, tally).await,
            Kind::Archive(key) => Archive::new(options, key)?.freeze(&name, tally).await,
        };
        scenario(&title, steps)
    }
}

pub fn cases() -> Vec<Case> {
    if let Ok(release) = env::var(FREEZE) {
        return Vec::from(KINDS.map(|(kind, end, _)| kind.freeze_case(format!("{release}{end}"))));
    }
    let of_kind = |(kind, end, first): (Kind, &'static str, usize)| {
        let releases = RELEASES[first..].iter();
        releases.map(move |release| kind.open_case(format!("{release}{end}")))
    };
    let encrypted = scenario("frozen encrypted-backup", backup::open_encrypted);
    let compressed = scenario("frozen compressed-backup", backup::open_compressed);
    let archives = KINDS
        .into_iter()
        .filter(|(kind, ..)| matches!(kind, Kind::Archive(_)))
        .map(|(kind, end, _)| kind.open_case(format!("{ARCHIVE_FORMAT_3}{end}")));
    KINDS
        .into_iter()
        .flat_map(of_kind)
        .chain([encrypted, compressed])
        .chain(archives)
        .collect()
}

/// A command of the member's program that connects to the member as root. Spaces separate the words of `line`.
pub fn client(cluster: &Cluster, line: &str) -> Command {
    let member = &cluster.members[0];
    let mut command = Command::new(&member.program);
    command
        .args(line.split(' '))
        .args(["--endpoints", &member.client_url()]);
    command.args(["--user", ROOT, "--password", PASSWORD]);
    // The member's certificate selects the default store.
    for (flag, of_member) in [
        ("--cacert", "--trusted-ca-file="),
        ("--cert", "--cert-file="),
        ("--key", "--key-file="),
    ] {
        if let Some(file) = member
            .flags
            .iter()
            .find_map(|flag| flag.strip_prefix(of_member))
        {
            command.args([flag, file]);
        }
    }
    command
}

pub fn prepare(options: &Options) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(options, &Setup::without_mounts(1), &options.directory)?;
    // The first release does not have this flag.
    cluster.members[0].drop_flag("--client-threads");
    Ok(cluster)
}

/// The certificates are new in each run. The data has only their common names.
pub fn prepare_with_stores(options: &Options, directory: &Path) -> anyhow::Result<Cluster> {
    let setup = Setup {
        has_certificates: true,
        ..Setup::without_mounts(1)
    };
    Cluster::prepare(options, &setup, directory)
}

async fn describe(cluster: &mut Cluster) -> anyhow::Result<String> {
    content::describe(cluster.probe(0), History::With).await
}

async fn describe_stores(cluster: &mut Cluster) -> anyhow::Result<String> {
    stores::describe(cluster, History::With).await
}

async fn open(
    name: &str,
    mut cluster: Cluster,
    describe: impl AsyncFn(&mut Cluster) -> anyhow::Result<String>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let data = cluster.members[0].data();
    let expected = unpack(name, &data)?;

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
        let found = describe(&mut cluster).await?;
        compare(tally, &format!("the {start} start"), &found, &expected);
        cluster.members[0].stop()?;
    }
    Ok(())
}

pub fn compare(tally: &mut Tally, what: &str, found: &str, expected: &str) {
    let name = format!("{what} has the whole content");
    tally.check(&name, &differences(found, expected));
}

pub fn differences(found: &str, expected: &str) -> Vec<String> {
    let mut differences: Vec<String> = (found.lines().zip(expected.lines()))
        .filter(|(found, expected)| found != expected)
        .map(|(found, expected)| format!("found {found}, expected {expected}"))
        .collect();
    if found.lines().count() != expected.lines().count() {
        differences.push(format!("another number of lines:\n{found}"));
    }
    differences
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
pub async fn start_member(member: &mut Member) -> anyhow::Result<()> {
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

async fn freeze(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = prepare(options)?;
    start_member(&mut cluster.members[0]).await?;
    content::write_first_part(cluster.probe(0)).await?;
    flush(&mut cluster.members[0]).await?;
    content::write_second_part(cluster.probe(0)).await?;
    save_description(name, &describe(&mut cluster).await?)?;
    let packed = pack_member(name, &mut cluster.members[0]);
    tally.outcome("the data directory is packed", packed);
    Ok(())
}

async fn freeze_stores(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = prepare_with_stores(options, &options.directory)?;
    start_member(&mut cluster.members[0]).await?;
    stores::write_first_part(&mut cluster).await?;
    standbys::write(&mut cluster, "early").await?;
    flush(&mut cluster.members[0]).await?;
    stores::write_second_part(&mut cluster).await?;
    let packed = pack_member(name, &mut cluster.members[0]);
    tally.outcome("the data directory is packed", packed);
    // A description writes the state of each standby again, which the frozen log must not have.
    start_member(&mut cluster.members[0]).await?;
    save_description(name, &describe_stores(&mut cluster).await?)
}

/// A member flushes its store when it stops.
pub async fn flush(member: &mut Member) -> anyhow::Result<()> {
    member.stop()?;
    start_member(member).await
}

/// Kills the member, so that the writes since the last flush are only in the log.
pub fn pack_member(name: &str, member: &mut Member) -> anyhow::Result<()> {
    member.kill()?;
    for segment in fs::read_dir(member.data().join("member/wal"))? {
        make_sparse(&segment?.path())?;
    }
    pack(name, &member.data(), "member")
}

pub fn save_description(name: &str, description: &str) -> anyhow::Result<()> {
    Ok(fs::write(files(name)?.with_extension("txt"), description)?)
}

/// Writes `entry` of `directory` into the file of this name.
pub fn pack(name: &str, directory: &Path, entry: &str) -> anyhow::Result<()> {
    let files = files(name)?;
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
    tar(&flags, &files, directory, &[entry])
}

/// Creates `directory` with the frozen files of this name. Returns their description.
pub fn unpack(name: &str, directory: &Path) -> anyhow::Result<String> {
    let files = files(name)?;
    fs::create_dir_all(directory)?;
    tar(&["--extract", "--no-same-owner"], &files, directory, &[])?;
    Ok(fs::read_to_string(files.with_extension("txt"))?)
}

pub fn files(name: &str) -> anyhow::Result<PathBuf> {
    Ok(paths::checkout()?.join(FOLDER).join(name))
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
