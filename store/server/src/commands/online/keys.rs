//! `mainstay get`, `put`, `del`, `watch` and `history`. `store/tools/values` has their output.

mod cluster;

use std::ffi::OsString;
use std::io::{BufWriter, IsTerminal as _, Read as _, Write as _, stdin, stdout};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use mainstay_archive::{Archive, Saved, Target, commands};
use mainstay_client::Client;
use mainstay_connect::Server;
use mainstay_values::{GetFlags, HistoryFlags, Keys, Printer, Style, Versions, text};

use super::archive::Location;
use crate::commands::backup_file;

/// No member takes a larger request.
const VALUE_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Prints keys of a cluster, a backup or an archive. Into a pipe, one key gives its exact bytes.
    #[command(mut_arg("time", |flag| flag.requires("archive")), mut_arg("timeline", |flag| flag.requires("archive")))]
    Get {
        #[command(flatten)]
        flags: GetFlags,
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        source: Source,
    },
    /// Writes one key.
    Put {
        /// The key.
        #[arg(id = "KEY")]
        key: OsString,
        /// The value. Without it, the value is the standard input.
        #[arg(allow_negative_numbers = true)]
        value: Option<OsString>,
        #[command(flatten)]
        server: Server,
    },
    /// Deletes one key.
    Del {
        /// The key.
        #[arg(id = "KEY")]
        key: OsString,
        #[command(flatten)]
        server: Server,
    },
    /// Prints each write of keys, until it is stopped.
    Watch {
        #[command(flatten)]
        keys: Keys,
        /// Begins with the writes of this revision.
        #[arg(long, value_parser = clap::value_parser!(i64).range(1..))]
        revision: Option<i64>,
        /// This store instead of the default store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        #[command(flatten)]
        style: Style,
        #[command(flatten)]
        server: Server,
    },
    /// Lists the writes and deletes of keys in a cluster, a backup or an archive.
    History {
        #[command(flatten)]
        flags: HistoryFlags,
        /// This store instead of the default store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// The timeline of the archive, if there are several.
        #[arg(long, value_name = "ID", requires = "archive")]
        timeline: Option<String>,
        /// Only the writes up to this time, of the store that had the name then.
        #[arg(long, requires = "archive")]
        time: Option<jiff::Timestamp>,
        #[command(flatten)]
        source: Source,
    },
}

#[derive(Debug, Args)]
pub struct Source {
    /// Reads this backup of Mainstay or etcd: a file, or its URL in a bucket.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive", "endpoints"])]
    backup: Option<PathBuf>,
    /// Reads the archive of a continuous backup: a directory, or its URL in a bucket.
    #[arg(long, value_name = "DIR", conflicts_with = "endpoints")]
    archive: Option<PathBuf>,
    /// A file with the key of the archive.
    #[arg(long, value_name = "FILE", requires = "archive")]
    encryption_key_file: Option<PathBuf>,
    #[command(flatten)]
    server: Server,
}

enum Opened {
    Cluster(Client),
    Backup(Saved),
    Archive(Archive),
}

impl Source {
    async fn open(self, target: &Target) -> Result<Opened> {
        // clap waives `requires` if a conflicting flag is given.
        ensure!(
            self.archive.is_some() || (target.time.is_none() && target.timeline.is_none()),
            "--time and --timeline need --archive"
        );
        let store = target.store.as_deref();
        Ok(match (self.backup, self.archive) {
            (Some(path), _) => Opened::Backup(
                Saved::open(backup_file::open(&path)?, store)
                    .with_context(|| path.display().to_string())?,
            ),
            (_, Some(dir)) => Opened::Archive(
                Location {
                    dir,
                    encryption_key_file: self.encryption_key_file,
                }
                .open_to_read()
                .await?,
            ),
            (None, None) => Opened::Cluster(super::reach(&self.server, store).await?),
        })
    }
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Get {
            flags,
            target,
            source,
        } => get(&flags, &target, source.open(&target).await?).await,
        Action::Put { key, value, server } => {
            let value = value.map_or_else(read_value, |value| Ok(value.into_encoded_bytes()))?;
            let written = server
                .reach()
                .await?
                .put(key.as_encoded_bytes(), value)
                .await?;
            Ok(writeln!(
                stdout(),
                "written in revision {}",
                written.revision
            )?)
        }
        Action::Del { key, server } => {
            let deleted = server.reach().await?.delete(key.as_encoded_bytes()).await?;
            ensure!(
                deleted.count > 0,
                "{} does not exist",
                text::line(key.as_encoded_bytes())
            );
            Ok(writeln!(
                stdout(),
                "deleted in revision {}",
                deleted.revision
            )?)
        }
        Action::Watch {
            keys,
            revision,
            store,
            style,
            server,
        } => {
            cluster::watch(
                &super::reach(&server, store.as_deref()).await?,
                &keys,
                revision,
                style,
            )
            .await
        }
        Action::History {
            flags,
            store,
            timeline,
            time,
            source,
        } => {
            let target = Target {
                store,
                timeline,
                time,
                ..Target::default()
            };
            history(&flags, &target, source.open(&target).await?).await
        }
    }
}

fn read_value() -> Result<Vec<u8>> {
    ensure!(
        !stdin().is_terminal(),
        "give a value, or send it to the standard input"
    );
    let mut value = Vec::new();
    stdin()
        .take(VALUE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut value)?;
    ensure!(
        value.len() <= VALUE_BYTES_MAX,
        "the value has more than 64 MiB"
    );
    // The command before the pipe has probably failed.
    ensure!(
        !value.is_empty(),
        "the standard input is empty; to write an empty value, give ''"
    );
    Ok(value)
}

async fn get(flags: &GetFlags, target: &Target, source: Opened) -> Result<()> {
    if target.store.is_some() && !flags.keys.prefix && !stdout().is_terminal() {
        eprintln!(
            "note: only a client of that store can put this back; `put` as root writes to the default store"
        );
    }
    let mut printer = Printer::new(flags, BufWriter::new(stdout()), stdout().is_terminal());
    match source {
        Opened::Archive(archive) => {
            return commands::with_notes(async |notes| {
                commands::get(&archive, target, flags, notes).await
            })
            .await;
        }
        Opened::Backup(saved) => saved
            .get(flags, target.revision)?
            .values()
            .try_for_each(|kv| printer.add(kv))?,
        Opened::Cluster(client) => {
            cluster::get(&client, flags, target.revision, |kv| printer.add(kv)).await?
        }
    }
    printer.finish()
}

async fn history(flags: &HistoryFlags, target: &Target, source: Opened) -> Result<()> {
    let mut versions = Versions::new(flags);
    let oldest = match source {
        Opened::Archive(archive) => {
            return commands::with_notes(async |notes| {
                commands::history(&archive, target, versions, notes).await
            })
            .await;
        }
        Opened::Backup(saved) => saved.history(&mut versions).map(|()| saved.oldest)?,
        Opened::Cluster(client) => cluster::history(&client, &flags.keys, &mut versions).await?,
    };
    if oldest > 1 {
        eprintln!("note: {}", cluster::compacted(oldest));
    }
    versions.print(
        &mut BufWriter::new(stdout()),
        false,
        "the history has no such key; see also --prefix",
    )
}
