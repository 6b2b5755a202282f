//! The commands that read an archive. The server has them for directories, the operator for buckets.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};

use crate::target::{NO_BASE, NO_TIMELINE};
use crate::{Archive, Restore, Target, history, timestamp};

/// `L` has the flags that say where the archive is.
#[derive(Debug, Subcommand)]
pub enum Query<L: Args> {
    /// Shows which revisions and times can be restored. Fails if a file is missing or the key is wrong.
    Status {
        #[command(flatten)]
        location: L,
    },
    /// Writes a backup with the state at a revision or a time, by default the newest.
    Restore {
        /// The new backup. `snapshot restore` and etcdutl read it.
        file: PathBuf,
        #[command(flatten)]
        location: L,
        #[command(flatten)]
        restore: Restore,
    },
    /// Prints the value that a key had at a revision or a time.
    Get {
        /// The key.
        key: OsString,
        #[command(flatten)]
        location: L,
        #[command(flatten)]
        target: Target,
    },
    /// Lists the writes and deletes of a key.
    History {
        /// The key.
        key: OsString,
        #[command(flatten)]
        location: L,
        /// Lists all keys that begin with this one.
        #[arg(long)]
        prefix: bool,
        /// The timeline, if there are several. `status` lists them.
        #[arg(long, value_name = "ID")]
        timeline: Option<String>,
    },
}

impl<L: Args> Query<L> {
    pub async fn run(self, open: impl Fn(L) -> Result<Archive>) -> Result<()> {
        let (scratch, mut out) = (std::env::temp_dir(), std::io::stdout());
        match self {
            Query::Status { location } => status(&open(location)?, &mut out).await?,
            Query::Restore {
                file,
                location,
                restore,
            } => {
                let restored = restore.write(&open(location)?, &file).await?;
                let time = restored
                    .time
                    .map_or(String::new(), |time| format!(" at {time}"));
                let (keys, revision, timeline) =
                    (restored.keys, restored.revision, restored.timeline);
                writeln!(
                    out,
                    "wrote {keys} keys of revision {revision}{time} of timeline {timeline} to {}",
                    file.display()
                )?;
                if restored.stores > 0 {
                    let count = restored.stores;
                    writeln!(
                        out,
                        "that is the default store; the file also has {count} other stores, each up to the target"
                    )?;
                }
                writeln!(
                    out,
                    "a cluster that is restored from it starts at revision {}",
                    restored.new_revision
                )?;
            }
            Query::Get {
                key,
                location,
                target,
            } => {
                let found =
                    history::get(&open(location)?, &target, key.into_vec(), &scratch).await?;
                out.write_all(&found.value)?;
            }
            Query::History {
                key,
                location,
                prefix,
                timeline,
            } => {
                let key = key.into_vec();
                let is_chosen =
                    move |other: &[u8]| other == key || (prefix && other.starts_with(&key));
                let changes =
                    history::history(&open(location)?, timeline, is_chosen, &scratch).await?;
                ensure!(
                    !changes.is_empty(),
                    "the timeline has no such key; see also --prefix and --timeline"
                );
                writeln!(
                    out,
                    "{:<16} {:<24} {:<20} KEY",
                    "REVISION", "BEFORE", "CHANGE"
                )?;
                for change in changes {
                    let time = change
                        .time
                        .map_or("-".to_owned(), |time| format!("{time:.3}"));
                    let what = change
                        .bytes
                        .map_or("delete".to_owned(), |bytes| format!("put {bytes} bytes"));
                    writeln!(
                        out,
                        "{:<16} {time:<24} {what:<20} {}",
                        change.revision,
                        change.key.escape_ascii()
                    )?;
                }
            }
        }
        Ok(out.flush()?)
    }
}

/// Reads only the names of bases and segments.
pub(crate) async fn status(archive: &Archive, out: &mut impl Write) -> Result<()> {
    let timelines = archive.timelines().await?;
    let newest = timelines.iter().max_by_key(|timeline| timeline.last_time());
    let newest = newest.context(NO_TIMELINE)?;
    let mut complete = Ok(());
    for timeline in &timelines {
        let about = &timeline.description;
        writeln!(out, "timeline {}", timeline.id)?;
        writeln!(out, "  cluster    {}", about.cluster.escape_debug())?;
        writeln!(out, "  started    {}", about.reason.escape_debug())?;
        writeln!(
            out,
            "  key        {}",
            about.key_id.as_deref().unwrap_or("none").escape_debug()
        )?;
        if timeline.bases.is_empty() {
            writeln!(out, "  revisions  none, because it has no base")?;
            continue;
        }
        let (first, last) = (timeline.first_revision(), timeline.last_revision());
        writeln!(out, "  revisions  {first} to {last}")?;
        writeln!(
            out,
            "  times      {} to {}",
            timestamp(timeline.first_time()),
            timestamp(timeline.last_time())
        )?;
        let bases = timeline.bases.iter().map(|base| base.bytes);
        let bytes: u64 = bases
            .chain(timeline.deltas.iter().map(|delta| delta.bytes))
            .sum();
        let (bases, segments) = (timeline.bases.len(), timeline.deltas.len());
        writeln!(
            out,
            "  files      {bases} bases and {segments} segments, {bytes} bytes"
        )?;
        let archived = timeline
            .deltas
            .iter()
            .map(|delta| delta.last)
            .max()
            .unwrap_or(first);
        complete = complete.and(timeline.deltas_between(first, archived).map(drop));
    }
    for name in archive.store_names().await? {
        let timelines = archive.of_store(&name).timelines().await?;
        let usable = timelines
            .iter()
            .filter(|timeline| !timeline.bases.is_empty());
        let until = usable
            .map(|timeline| format!("until {}", timestamp(timeline.last_time())))
            .next_back();
        writeln!(
            out,
            "store {}: {}",
            name.escape_debug(),
            until.unwrap_or("no base yet".to_owned())
        )?;
    }
    ensure!(!newest.bases.is_empty(), "timeline {} {NO_BASE}", newest.id);
    if archive.key.is_some() {
        archive.check_key(newest)?;
    }
    complete
}
