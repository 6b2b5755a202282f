//! `mainstay get`, `put`, `edit`, `del`, `watch` and `history`. `store/tools/values` has their output.

mod cluster;
mod consistency;
mod edit;
mod source;
mod write;

use std::io::{BufWriter, IsTerminal as _, stdout};

use anyhow::Result;
use clap::Subcommand;
use mainstay_archive::{Target, commands};
use mainstay_connect::Server;
use mainstay_values::{GetFlags, HistoryFlags, Keys, Printer, Style, Versions};

use self::source::{Opened, Source, only_for_archives};

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Prints keys of a cluster, a backup or an archive. Into a pipe, one key gives its exact bytes.
    #[command(
        mut_arg("time", only_for_archives),
        mut_arg("timeline", only_for_archives)
    )]
    #[command(mut_arg("store", |flag| flag.help("This store instead of the default store. In an archive, the store that had this name at the target")))]
    #[command(mut_arg("revision", |flag| flag.help("The values at this revision")))]
    Get {
        #[command(flatten)]
        flags: GetFlags,
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        source: Source,
    },
    /// Writes one key.
    #[command(alias = "set")]
    Put(write::Put),
    /// Opens a value in your editor, and writes it unless somebody has changed the key meanwhile.
    Edit(edit::Edit),
    /// Deletes one key, or all keys with a prefix.
    #[command(aliases = ["delete", "rm"])]
    Del(write::Del),
    /// Prints each write of keys, until it is stopped.
    Watch {
        #[command(flatten)]
        keys: Keys,
        /// Begins with the writes of this revision.
        #[arg(long, visible_alias = "rev", value_parser = clap::value_parser!(i64).range(1..))]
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
    #[command(
        mut_arg("time", only_for_archives),
        mut_arg("timeline", only_for_archives)
    )]
    History {
        #[command(flatten)]
        flags: HistoryFlags,
        /// This store instead of the default store.
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// The timeline of the archive, if there are several.
        #[arg(long, value_name = "ID")]
        timeline: Option<String>,
        /// Only the writes up to this time, of the store that had the name then.
        #[arg(long)]
        time: Option<jiff::Timestamp>,
        #[command(flatten)]
        source: Source,
    },
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Get {
            flags,
            target,
            source,
        } => get(&flags, &target, source.open(&target).await?).await,
        Action::Put(put) => put.run().await,
        Action::Edit(edit) => edit.run().await,
        Action::Del(del) => del.run().await,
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
        Opened::Cluster(cluster) => cluster
            .get(flags, target.revision, &mut printer)
            .await
            .map_err(|error| cluster.consistency.explain(error))?,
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
        Opened::Cluster(cluster) => cluster
            .history(&flags.keys, &mut versions)
            .await
            .map_err(|error| cluster.consistency.explain(error))?,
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
