//! `mainstay inspect wal`: shows every record of the raft log.

use std::io::{self, Write};

use anyhow::Result;
use clap::Args;
use mainstay_raft::describe;
use mainstay_wal::{LogItem, LogRecord};

use super::{Log, Output, lock_member};

#[derive(Debug, Args)]
pub struct Wal {
    #[command(flatten)]
    log: Log,
    /// First entry to show.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Last entry to show.
    #[arg(long, default_value_t = u64::MAX)]
    to: u64,
}

pub fn show<W: Write>(arguments: &Wal, out: &mut Output<W>) -> Result<()> {
    let (member, _lock) = lock_member(&arguments.log.directory.data_dir)?;
    let dir = arguments.log.dir(&member);
    let mut result = Ok(());
    mainstay_wal::inspect(&dir, |item| {
        if result.is_ok() {
            result = print_item(item, arguments, out);
        }
    })?;
    Ok(result?)
}

fn print_item<W: Write>(item: LogItem, arguments: &Wal, out: &mut Output<W>) -> io::Result<()> {
    let (offset, record) = match item {
        LogItem::Segment {
            file,
            sequence,
            bytes,
            recycled,
        } => {
            let suffix = if recycled { ", recycled" } else { "" };
            let file = file.display();
            return out.line(format_args!(
                "segment {sequence} {file}, {bytes} bytes{suffix}"
            ));
        }
        LogItem::End { offset } => return out.line(format_args!("{offset:>10} end")),
        LogItem::Damage { error, next } => {
            return match next {
                Some(next) => out.damage(format_args!(
                    "{error}; the next valid batch is at offset {next}"
                )),
                None => out.damage(format_args!(
                    "{error}; no valid batch follows in this segment"
                )),
            };
        }
        LogItem::Record { offset, record } => (offset, record),
    };
    let text = match record {
        LogRecord::Entry { id, .. } if !(arguments.from..=arguments.to).contains(&id.index) => {
            return Ok(());
        }
        LogRecord::Entry { id, kind, payload } => {
            let bytes = payload.len();
            let description = describe::entry(kind, payload);
            format!(
                "entry {} of term {}, {bytes} bytes: {description}",
                id.index, id.term
            )
        }
        LogRecord::Vote(vote) => describe::vote(vote),
        LogRecord::Committed(position) => describe::committed(position),
        LogRecord::Truncate(Some(index)) => format!("remove the entries after {index}"),
        LogRecord::Truncate(None) => "remove all entries".to_owned(),
        LogRecord::Purge(upto) => format!("purge up to {} of term {}", upto.index, upto.term),
        LogRecord::Unknown => {
            return out.damage(format_args!("{offset}: a record of an unknown class"));
        }
    };
    out.line(format_args!("{offset:>10} {text}"))
}
