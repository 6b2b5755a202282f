//! Archives the only member, and writes a backup from the archive.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;
use mainstay_harness::process;

use super::steps::Run;
use super::updates::Updates;
use super::{machine, wait_until_idle_within};
use crate::archive::Archiver;

/// The updates that are archived after the base.
const UPDATES: u64 = 5000;

/// An archive whose archiver has ended.
pub struct Archive {
    folder: PathBuf,
    restore: Command,
}

impl Archive {
    pub fn write(run: &mut Run<'_>) -> Result<Archive> {
        let Run {
            members,
            figures,
            pods,
            ledger,
            program,
            ..
        } = run;
        let folder = members.folder.join("archiver");
        fs::create_dir(&folder)?;
        let began = Instant::now();
        let mut archiver = Archiver::start(
            program,
            &folder,
            vec![members.first().endpoint()],
            members.limit,
        )?;
        figures.time(
            "archiver: until its first base is stored, s",
            began.elapsed().as_secs_f64(),
        );
        Updates::new(pods, members.urls())
            .during(ledger, |progress| progress.wait_for_more(UPDATES))?;
        archiver.catch_up()?;
        // The archiver reads its files back in the background, and that memory belongs to its peak.
        wait_until_idle_within(members.limit, archiver.pid())?;
        figures.size(
            "archiver: most resident memory, MiB",
            process::peak_resident(archiver.pid())?,
        );
        figures.size(
            "archive: size, MiB",
            machine::bytes_in(&folder.join("archive")),
        );
        let restore = archiver.command("archive restore restored.db.zst --dir=archive");
        Ok(Archive { folder, restore })
    }

    /// Uses the same code as the archiver's daily rebuild of a base. Deletes all files afterwards.
    pub fn restore(mut self, run: &mut Run<'_>) -> Result<()> {
        machine::drop_from_page_cache(&self.folder)?;
        let restored = run.command(&mut self.restore)?;
        run.figures.time("`archive restore`, s", restored.seconds);
        run.figures.size(
            "`archive restore`: most resident memory, MiB",
            restored.peak_resident,
        );
        Ok(fs::remove_dir_all(self.folder)?)
    }
}
