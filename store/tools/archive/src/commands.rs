//! The commands that work on an archive. The server and the operator's agent both have them.

use std::io::{BufWriter, IsTerminal, Seek, Write, stdout};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use mainstay_values::{GetFlags, HistoryFlags, Printer, Versions};

use crate::archiver::duration;
use crate::check::Check;
use crate::history;
use crate::{Archive, Restore, Restored, Target, delete, millis, now};

/// `L` has the flags that say where the archive is.
#[derive(Debug, Subcommand)]
pub enum Query<L: Args> {
    /// Shows which revisions and times can be restored, from the names of the files. Fails if one is missing or the key is wrong.
    Status {
        #[command(flatten)]
        location: L,
        /// Only this store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// Also fails if the last cut is older, such as `2m`.
        #[arg(long, value_name = "TIME", default_value = "none", value_parser = max_age)]
        max_age: Duration,
    },
    /// Reads every file, and shows what can be restored. Fails for damage, a store that lacks its newest state, or an old last cut.
    Verify {
        #[command(flatten)]
        location: L,
        /// Only this store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// The highest age of the last cut, or `none`.
        #[arg(long, value_name = "TIME", default_value = "2m", value_parser = max_age)]
        max_age: Duration,
    },
    /// Writes a backup with the state at a revision or a time, by default the newest.
    Restore {
        /// The new backup, or `-` for the standard output. `snapshot restore` and etcdutl read it.
        file: PathBuf,
        #[command(flatten)]
        location: L,
        #[command(flatten)]
        restore: Restore,
    },
    /// Prints the value that a key had at a revision or a time.
    Get {
        #[command(flatten)]
        flags: GetFlags,
        #[command(flatten)]
        location: L,
        #[command(flatten)]
        target: Target,
    },
    /// Lists the writes and deletes of a key.
    History {
        #[command(flatten)]
        flags: HistoryFlags,
        #[command(flatten)]
        location: L,
        /// The timeline, if there are several. `status` lists them.
        #[arg(long, value_name = "ID")]
        timeline: Option<String>,
        /// The last store that had this name, instead of the default store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
    },
    /// Deletes a timeline that has ended, or one of its stores, for ever.
    Delete {
        #[command(flatten)]
        location: L,
        /// The timeline. `status` lists them.
        #[arg(long, value_name = "ID")]
        timeline: String,
        /// Deletes only the bases of the stores that had this name.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// Deletes it even if it may still grow, or if no later timeline can be restored.
        #[arg(long)]
        force: bool,
    },
    /// Adds the writes that an archiver could not store before it stopped.
    Add {
        /// The folder that the archiver has named. It is removed afterwards.
        folder: PathBuf,
        #[command(flatten)]
        location: L,
    },
}

fn max_age(text: &str) -> Result<Duration> {
    match text {
        "none" => Ok(Duration::MAX),
        _ => duration(text),
    }
}

impl<L: Args> Query<L> {
    pub async fn run(self, open: impl AsyncFn(L) -> Result<Archive>) -> Result<()> {
        with_notes(async |notes| self.answer(open, notes).await).await
    }

    async fn answer(
        self,
        open: impl AsyncFn(L) -> Result<Archive>,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let (scratch, mut out) = (std::env::temp_dir(), std::io::stdout());
        let is_deep = matches!(self, Query::Verify { .. });
        match self {
            Query::Status {
                location,
                store,
                max_age,
            }
            | Query::Verify {
                location,
                store,
                max_age,
            } => {
                let archive = open(location).await?;
                let check = Check {
                    scratch: is_deep.then_some(&*scratch),
                    store: store.as_deref().or(archive.store.as_deref()),
                    max_age: (max_age != Duration::MAX).then(|| millis(max_age)),
                    now: now(),
                };
                check.run(&archive, &mut out).await?;
            }
            Query::Restore {
                file,
                location,
                restore,
            } if file == Path::new("-") => {
                ensure!(
                    !out.is_terminal(),
                    "a backup is not for a terminal: send it into a file or a pipe"
                );
                let (mut backup, restored) =
                    restore.build(&open(location).await?, &scratch).await?;
                backup.rewind()?;
                std::io::copy(&mut backup, &mut out)?;
                print_restored(&restored, &file, &mut std::io::stderr())?;
                *notes = restored.notes;
            }
            Query::Restore {
                file,
                location,
                restore,
            } => {
                let restored = restore.write(&open(location).await?, &file).await?;
                print_restored(&restored, &file, &mut out)?;
                *notes = restored.notes;
            }
            Query::Get {
                flags,
                location,
                target,
            } => get(&open(location).await?, &target, &flags, notes).await?,
            Query::History {
                flags,
                location,
                timeline,
                store,
            } => {
                let target = Target {
                    timeline,
                    store,
                    ..Target::default()
                };
                history(
                    &open(location).await?,
                    &target,
                    Versions::all_listed(&flags),
                    notes,
                )
                .await?;
            }
            Query::Add { folder, location } => {
                let count = crate::unsaved::add(&open(location).await?, &folder).await?;
                writeln!(out, "added {count} segments")?;
            }
            Query::Delete {
                force,
                location,
                timeline,
                store,
            } => {
                let archive = open(location).await?;
                let store = store.as_deref().or(archive.store.as_deref());
                writeln!(
                    out,
                    "deleted {} files",
                    delete::delete(
                        &archive,
                        &timeline,
                        store,
                        (!force).then_some(&delete::Guard {
                            scratch: &scratch,
                            now: now()
                        })
                    )
                    .await?
                )?;
            }
        }
        Ok(out.flush()?)
    }
}

fn print_restored(restored: &Restored, file: &Path, out: &mut impl Write) -> Result<()> {
    let Restored {
        timeline,
        revision,
        time,
        new_revision,
        keys,
        stores,
        ..
    } = restored;
    let file = file.display();
    let time = crate::restore::show_time(*time);
    writeln!(
        out,
        "wrote {keys} keys of revision {revision} at {time} of timeline {timeline} to {file}"
    )?;
    if *stores > 0 {
        writeln!(
            out,
            "that is the default store; the file also has {stores} other stores"
        )?;
    }
    Ok(writeln!(
        out,
        "a cluster that is restored from it starts at revision {new_revision}"
    )?)
}

/// Prints the notes of the work, even if it fails.
pub async fn with_notes(work: impl AsyncFnOnce(&mut Vec<String>) -> Result<()>) -> Result<()> {
    let mut notes = Vec::new();
    let outcome = work(&mut notes).await;
    notes.dedup();
    for note in notes {
        writeln!(std::io::stderr(), "note: {note}")?;
    }
    outcome
}

pub async fn get(
    archive: &Archive,
    target: &Target,
    flags: &GetFlags,
    notes: &mut Vec<String>,
) -> Result<()> {
    let scratch = std::env::temp_dir();
    let mut printer = Printer::new(flags, BufWriter::new(stdout()), stdout().is_terminal());
    if flags.keys.prefix {
        let matches = history::get_all(archive, target, flags.clone(), &scratch, notes).await?;
        matches.values().try_for_each(|kv| printer.add(kv))?;
    } else {
        printer.add(
            &history::get(archive, target, flags.keys.key().to_vec(), &scratch, notes).await?,
        )?;
    }
    printer.finish()
}

pub async fn history(
    archive: &Archive,
    target: &Target,
    versions: Versions,
    notes: &mut Vec<String>,
) -> Result<()> {
    let versions =
        history::history(archive, target, versions, &std::env::temp_dir(), notes).await?;
    versions.print(
        &mut BufWriter::new(stdout()),
        true,
        "the timeline has no such key; see also --prefix, --store and --timeline",
    )
}
