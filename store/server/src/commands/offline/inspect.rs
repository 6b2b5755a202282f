//! `mainstay inspect wal|db|members`: shows the content of a stopped member's directory. Damage is reported, and the
//! command continues after it. The exit code is 0 without damage, 1 with damage or if the directory cannot be read,
//! and 2 for wrong arguments.

mod db;
mod members;
mod wal;

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use mainstay_apply::{AppliedPosition, rows};
use mainstay_mvcc::Inspector;
use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use crate::data_dir::foreign_data::{ETCD_DB, ETCD_SNAP};
use crate::data_dir::{MEMBER, STORE};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 without damage; 1 with damage, shown in lines that start with DAMAGED, or if the \
    directory cannot be read; 2 for wrong arguments."
)]
pub struct Arguments {
    #[command(subcommand)]
    subject: Subject,
}

#[derive(Debug, Subcommand)]
enum Subject {
    /// Shows every record of the raft log.
    Wal(wal::Wal),
    /// Shows the revisions, leases, alarms and members in the store, and optionally every record.
    Db(db::Db),
    /// Shows this member and the members of its cluster, from the store and from the log.
    Members(members::Members),
}

#[derive(Debug, Args)]
struct Directory {
    /// The stopped member's data directory.
    #[arg(long)]
    data_dir: PathBuf,
}

#[derive(Debug, Args)]
struct Log {
    #[command(flatten)]
    directory: Directory,
    /// The member's log directory, if it is not in its data directory.
    #[arg(long)]
    wal_dir: Option<PathBuf>,
}

impl Log {
    fn dir(&self, member: &Path) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| member.join("wal"))
    }
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let mut out = Output {
        writer: io::BufWriter::new(io::stdout().lock()),
        damaged: false,
    };
    match &arguments.subject {
        Subject::Wal(arguments) => wal::show(arguments, &mut out)?,
        Subject::Db(arguments) => db::show(arguments, &mut out)?,
        Subject::Members(arguments) => members::show(arguments, &mut out)?,
    }
    out.writer.flush()?;
    match out.damaged {
        true => bail!("the data is damaged, see above"),
        false => Ok(()),
    }
}

/// The output of the command.
struct Output<W: Write> {
    writer: W,
    damaged: bool,
}

impl<W: Write> Output<W> {
    fn line(&mut self, text: impl std::fmt::Display) -> io::Result<()> {
        writeln!(self.writer, "{text}")
    }

    fn damage(&mut self, text: impl std::fmt::Display) -> io::Result<()> {
        self.damaged = true;
        self.line(format_args!("DAMAGED {text}"))
    }
}

/// Locks the member's directory and returns its path. The lock is held while the returned file is open. Fails if another
/// process uses the directory, or if it belongs to etcd.
pub fn lock_member(data_dir: &Path) -> Result<(PathBuf, Option<File>)> {
    let member = data_dir.join(MEMBER);
    if !member.is_dir() {
        bail!("{} contains no member", data_dir.display());
    }
    let etcd_database = member.join(ETCD_SNAP).join(ETCD_DB);
    if etcd_database.exists() {
        bail!(
            "this is a data directory of etcd: use etcdutl on {}, or run `mainstay import`",
            etcd_database.display()
        );
    }
    let path = member.join("lock");
    let Ok(file) = File::open(&path) else {
        return Ok((member, None));
    };
    match flock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok((member, Some(file))),
        Err(_) => bail!("{} is in use: stop the member first", data_dir.display()),
    }
}

/// The store of a member, opened for reading.
struct Store {
    inspector: Inspector,
    /// Temporary directory, if the store had to be rebuilt from its table files. Removed after the store is closed.
    _scratch: Option<TempDir>,
}

impl std::ops::Deref for Store {
    type Target = Inspector;

    fn deref(&self) -> &Inspector {
        &self.inspector
    }
}

/// Opens the store, or rebuilds it from its table files if it is damaged. `None` if nothing can be read.
fn open_store<W: Write>(member: &Path, out: &mut Output<W>) -> Result<Option<Store>> {
    let dir = member.join(STORE);
    let opened = match Inspector::open(&dir) {
        Ok(inspector) => Ok(Store {
            inspector,
            _scratch: None,
        }),
        Err(error) => {
            out.damage(format_args!("{}: {error}", dir.display()))?;
            salvage(member, &dir, out)
        }
    };
    match opened {
        Ok(store) => {
            for error in store.damage() {
                out.damage(error)?;
            }
            Ok(Some(store))
        }
        Err(error) => {
            out.damage(format_args!("the store cannot be read: {error:#}"))?;
            Ok(None)
        }
    }
}

fn salvage<W: Write>(member: &Path, dir: &Path, out: &mut Output<W>) -> Result<Store> {
    // Prefer a temporary directory inside the member's directory: on the same file system, the table files are linked
    // instead of copied. That file system may be read-only, so fall back to the system's temporary directory.
    let scratch = tempfile::Builder::new()
        .prefix("inspect-")
        .tempdir_in(member)
        .or_else(|_| tempfile::tempdir())?;
    let inspector = Inspector::salvage(dir, scratch.path())?;
    out.line("the following data was rebuilt from the table files and may contain deleted rows")?;
    Ok(Store {
        inspector,
        _scratch: Some(scratch),
    })
}

fn applied_position(store: &Inspector) -> Result<AppliedPosition> {
    let row = store.applied()?;
    Ok(AppliedPosition::decode(row.as_deref())?)
}

/// Prints the name and client URLs of each member.
fn print_members<W: Write>(store: &Inspector, out: &mut Output<W>) -> Result<()> {
    print_rows(store, rows::MEMBERS, out, |key, value| {
        let member = rows::member_of(key, bytes::Bytes::copy_from_slice(value))?;
        let urls = member.client_urls.join(",");
        Ok(format!(
            "member {:x} is {} at {urls}",
            member.member, member.name
        ))
    })
}

/// Prints a line for each row with this prefix.
fn print_rows<W: Write>(
    store: &Inspector,
    prefix: &[u8],
    out: &mut Output<W>,
    format_row: impl Fn(&[u8], &[u8]) -> Result<String>,
) -> Result<()> {
    for row in store.meta_scan(prefix) {
        let result = row
            .map_err(Into::into)
            .and_then(|(key, value)| format_row(&key, &value));
        match result {
            Ok(text) => out.line(text)?,
            Err(error) => out.damage(format!("{}: {error:#}", prefix.escape_ascii()))?,
        }
    }
    Ok(())
}
