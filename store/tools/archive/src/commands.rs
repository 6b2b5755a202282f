//! The commands that work on an archive. The server and the operator's agent both have them.

mod restore;

use std::io::{BufWriter, IsTerminal, Write, stdout};
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use mainstay_cli::units::duration;
use mainstay_cli::{Output, progress, stdio};
use mainstay_values::{GetFlags, HistoryFlags, Printer, Versions};
use tokio::time::timeout;

use crate::check::Check;
use crate::check::report::Report;
use crate::history;
use crate::{Archive, Restore, Target, delete, millis, now};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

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
        #[command(flatten)]
        output: Output,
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
        #[command(flatten)]
        output: Output,
    },
    /// Writes a backup with the state at a revision or a time, by default the newest.
    Restore {
        /// The new backup, or `-` for the standard output. `snapshot restore` and etcdutl read it. A name that ends in `.zst` gives a compressed file, which etcdutl does not read.
        file: PathBuf,
        #[command(flatten)]
        location: L,
        #[command(flatten)]
        restore: Restore,
        #[command(flatten)]
        output: Output,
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
        #[arg(value_parser = stdio::named_path())]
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
                output,
            }
            | Query::Verify {
                location,
                store,
                max_age,
                output,
            } => {
                let archive = open(location).await?;
                let check = Check {
                    scratch: is_deep.then_some(&*scratch),
                    store: store.as_deref().or(archive.store.as_deref()),
                    max_age: (max_age != Duration::MAX).then(|| millis(max_age)),
                    now: now(),
                };
                let mut report = Report::default();
                let outcome = with_progress(&archive, check.run(&archive, &mut report)).await;
                // A script must not take a report that an error has cut off for one without problems.
                if output.is_text() || outcome.is_ok() || !report.problems.is_empty() {
                    output.print(&report, &report)?;
                }
                outcome?;
            }
            Query::Restore {
                file,
                location,
                restore,
                output,
            } => restore::run(&open(location).await?, &restore, &file, output, notes).await?,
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

/// Shows how many files the work has read. The work must print nothing.
async fn with_progress<T>(archive: &Archive, work: impl Future<Output = T>) -> T {
    let bar = progress::files("reading the archive");
    let mut work = pin!(work);
    loop {
        match timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(outcome) => return outcome,
            Err(_) => bar.set_position(archive.files_read()),
        }
    }
}

pub async fn get(
    archive: &Archive,
    target: &Target,
    flags: &GetFlags,
    notes: &mut Vec<String>,
) -> Result<()> {
    let scratch = std::env::temp_dir();
    let mut printer = Printer::new(flags, BufWriter::new(stdout()), stdout().is_terminal());
    let added = if flags.keys.prefix || flags.count_only {
        let read = history::get_all(archive, target, flags.clone(), &scratch, notes);
        let matches = with_progress(archive, read).await?;
        matches.values().try_for_each(|kv| printer.add(kv))
    } else {
        let read = history::get(archive, target, flags.keys.key().to_vec(), &scratch, notes);
        printer.add(&with_progress(archive, read).await?)
    };
    stdio::ignore_closed_pipe(added.and_then(|()| printer.finish()))
}

pub async fn history(
    archive: &Archive,
    target: &Target,
    versions: Versions,
    notes: &mut Vec<String>,
) -> Result<()> {
    let scratch = std::env::temp_dir();
    let read = history::history(archive, target, versions, &scratch, notes);
    let versions = with_progress(archive, read).await?;
    stdio::ignore_closed_pipe(versions.print(
        &mut BufWriter::new(stdout()),
        true,
        "the timeline has no such key; see also --prefix, --store and --timeline",
    ))
}
