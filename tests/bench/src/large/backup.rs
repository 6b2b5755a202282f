//! Backs up the only member and restores it, with the commands that a user would run.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use mainstay_harness::command;
use xtask::paths;

use super::steps::Run;
use super::{Server, block_on, machine, timed};

/// The longest time without a message that a client of Mainstay's backup may see.
const GAP_MAX: f64 = 5.0;

/// Downloads the plain file that `etcdctl snapshot save` gets. Only `--restore` stores it.
pub fn stream(run: &mut Run<'_>, hash: u32) -> Result<()> {
    let is_restored = run.options.restore && run.server == Server::Mainstay;
    let file = is_restored.then(|| run.members.folder.join("backup.db"));
    let began = Instant::now();
    let download = block_on(run.traffic(0).back_up(file.as_deref()))?;
    let gap = download.gap.as_secs_f64();
    run.figures.time("backup, s", began.elapsed().as_secs_f64());
    run.figures
        .time("backup: longest time without a message, s", gap);
    run.figures
        .size("backup: size of the plain stream, MiB", download.bytes);
    if let Some(file) = file {
        ensure!(
            !run.options.timed || gap <= GAP_MAX,
            "the client of the backup got no message for {gap:.1} s"
        );
        restore_with_etcdutl(&file, &run.members.folder.join("restored"), hash)?;
    }
    Ok(())
}

/// Deletes the file and the restored directory.
fn restore_with_etcdutl(file: &Path, restored: &Path, hash: u32) -> Result<()> {
    command::output(
        etcdutl()?
            .args(["snapshot", "restore"])
            .arg(file)
            .arg("--data-dir")
            .arg(restored),
    )?;
    let found = command::output(
        etcdutl()?
            .arg("hashkv")
            .arg(restored.join("member/snap/db")),
    )?;
    ensure!(
        found.starts_with(&format!("{hash},")),
        "etcdutl has the hash {found}, the member {hash}"
    );
    println!("  etcdutl has restored the backup, with the equal hash {hash}");
    fs::remove_dir_all(restored)?;
    Ok(fs::remove_file(file)?)
}

fn etcdutl() -> Result<Command> {
    Ok(Command::new(paths::peers()?.join("etcdutl")))
}

/// Saves a backup, deletes the member, and replaces it with a restored one, which must have the same `hash`.
pub fn save_and_restore(run: &mut Run<'_>, hash: u32) -> Result<()> {
    let folder = run.members.folder.join("backup");
    fs::create_dir(&folder)?;
    let (file, mut save, mut restore) = match run.server {
        Server::Etcd => (
            folder.join("backup.db"),
            Command::new(paths::peers()?.join("etcdctl")),
            etcdutl()?,
        ),
        Server::Mainstay => (
            folder.join("backup.db.zst"),
            Command::new(&run.program),
            Command::new(&run.program),
        ),
    };
    save.args(["snapshot", "save"])
        .arg(&file)
        .args(["--endpoints", &run.members.first().endpoint()]);
    restore.args(["snapshot", "restore"]).arg(&file);
    // etcdutl keeps the revision by default.
    restore.args((run.server == Server::Mainstay).then_some("--keep-revision"));

    let saved = run.command(&mut save)?;
    run.figures.time("`snapshot save`, s", saved.seconds);
    run.figures.size(
        "`snapshot save`: size of the file, MiB",
        fs::metadata(&file)?.len(),
    );

    run.members.remove_all()?;
    run.members.create_for_restore(&mut restore)?;
    // Otherwise a small file would be read from memory, and a large one from the disk.
    machine::drop_from_page_cache(&folder)?;
    let restored = run.command(&mut restore)?;
    let start = timed(|| run.members.start_and_read(0))?;
    run.figures.time(
        "restore: from the file to a serving member, s",
        restored.seconds + start,
    );
    run.figures.size(
        "restore: most resident memory of the command, MiB",
        restored.peak_resident,
    );
    fs::remove_dir_all(folder)?;

    let found = run.members.equal_hash()?;
    ensure!(
        found == hash,
        "the restored cluster has the hash {found}, the original had {hash}"
    );
    block_on(run.traffic(0).check_against(&run.ledger))?;
    println!("  the restored cluster has the hash {hash}, and every acknowledged write");
    run.members.wait_until_idle()
}
