//! The file of `--audit-log`, and the thread that writes it.

use std::collections::hash_map::{Entry, HashMap};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mainstay_api::{AuditLog, AuditPart};
use mainstay_ids::StoreId;

use super::rotation::RotatingFile;
use crate::settings::{LogOutput, LogSettings, Rotation};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const FILE_BYTES: u64 = 100 << 20;
const FILE_BYTES_OF_STORE: u64 = 10 << 20;
const OLD_FILES: usize = 9;

/// The thread drops each sender that it gets, after it has written the waiting lines.
static OPEN: OnceLock<(Arc<AuditLog>, SyncSender<SyncSender<()>>)> = OnceLock::new();

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// It opens its path again after another program, such as logrotate, has moved or deleted the file.
struct Output {
    path: PathBuf,
    max_bytes: u64,
    opened: Option<(u64, u64)>,
    file: Box<dyn Write + Send>,
    may_end_within_line: bool,
}

impl Output {
    fn open(path: PathBuf, max_bytes: u64, outputs: &[LogOutput]) -> io::Result<Output> {
        Ok(Output {
            file: open_file(&path, max_bytes, outputs)?,
            max_bytes,
            opened: identity(&path),
            path,
            may_end_within_line: false,
        })
    }

    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if identity(&self.path) != self.opened {
            *self = Output::open(self.path.clone(), self.max_bytes, &[])?;
        }
        if std::mem::replace(&mut self.may_end_within_line, true) {
            self.file.write_all(b"\n")?;
        }
        self.file.write_all(lines)?;
        self.may_end_within_line = false;
        Ok(())
    }
}

fn open_file(
    path: &Path,
    max_bytes: u64,
    outputs: &[LogOutput],
) -> io::Result<Box<dyn Write + Send>> {
    let mut of_log = outputs.iter().filter_map(|output| match output {
        LogOutput::Stderr => identity("/dev/stderr".as_ref()),
        LogOutput::Stdout => identity("/dev/stdout".as_ref()),
        LogOutput::File(path) => identity(path),
        LogOutput::Journal => None,
    });
    if of_log.any(|file| Some(file) == identity(path)) {
        return Err(io::Error::other("this is the ordinary log"));
    }
    if path == Path::new("/dev/stdout") {
        return Ok(Box::new(io::stdout()));
    }
    if fs::metadata(path).is_ok_and(|file| !file.is_file()) {
        return Ok(Box::new(File::options().append(true).open(path)?));
    }
    let rotation = Rotation {
        max_bytes,
        max_backups: Some(OLD_FILES),
        ..Rotation::default()
    };
    Ok(Box::new(RotatingFile::open(
        &fs::canonicalize(path).unwrap_or(path.to_owned()),
        &rotation,
    )?))
}

pub fn start(path: &Path, settings: &LogSettings) -> io::Result<()> {
    let is_stdout = matches!(path.to_str(), Some("-" | "stdout" | "/dev/stdout"));
    let mut main = Output::open(
        if is_stdout {
            "/dev/stdout".into()
        } else {
            path.to_owned()
        },
        FILE_BYTES,
        &settings.outputs,
    )?;
    let has_files = !is_stdout && path.is_file();
    let mut busy: HashMap<StoreId, Output> = HashMap::new();
    let mut write_part = move |part: AuditPart, lines: &[u8]| match part {
        AuditPart::Busy(store) if has_files => match busy.entry(store) {
            Entry::Occupied(open) => open.into_mut().write(lines),
            Entry::Vacant(closed) => {
                let path = main.path.with_extension(format!("store{store}.log"));
                closed
                    .insert(Output::open(path, FILE_BYTES_OF_STORE, &[])?)
                    .write(lines)
            }
        },
        _ => main.write(lines),
    };
    let (sender, flushes) = sync_channel(1);
    let (log, _) = OPEN.get_or_init(|| {
        (
            Arc::new(AuditLog::new(settings.audit_skipped.clone())),
            sender,
        )
    });
    let write = move || {
        loop {
            let _waiter = flushes.recv_timeout(WRITE_INTERVAL);
            if let Err(error) = log.write_to(&mut write_part) {
                tracing::warn!(%error, "cannot write the audit log");
            }
        }
    };
    std::thread::Builder::new()
        .name("audit log".to_owned())
        .spawn(write)
        .map(drop)
}

/// Call this after the member has replayed its raft log, so that old leases are not logged again.
pub fn connect() -> Option<Arc<AuditLog>> {
    let (log, _) = OPEN.get()?;
    mainstay_apply::EndedLease::listen(|lease| log.add_lease(lease));
    Some(log.clone())
}

/// Waits a short time for the remaining lines.
pub fn flush() {
    let (waiter, written) = sync_channel(0);
    if OPEN
        .get()
        .is_some_and(|(_, flushes)| flushes.try_send(waiter).is_ok())
    {
        let _done_or_late = written.recv_timeout(FLUSH_TIMEOUT);
    }
}

#[test]
fn a_file_that_was_moved_away_gets_no_more_lines() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let mut output = Output::open(path.clone(), FILE_BYTES, &[]).unwrap();
    output.write(b"1\n").unwrap();
    fs::rename(&path, dir.path().join("old")).unwrap();
    output.write(b"2\n").unwrap();
    assert_eq!(fs::read(path).unwrap(), b"2\n");
}
