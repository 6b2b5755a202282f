//! The file of `--audit-log`, and the thread that writes it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mainstay_api::AuditLog;

use super::rotation::RotatingFile;
use crate::settings::{LogOutput, LogSettings, Rotation};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const FILE_BYTES: u64 = 100 << 20;
const OLD_FILES: usize = 9;

/// The thread drops each sender that it gets, after it has written the waiting lines.
static OPEN: OnceLock<(Arc<AuditLog>, SyncSender<SyncSender<()>>)> = OnceLock::new();

fn open_file(path: &Path, outputs: &[LogOutput]) -> io::Result<Box<dyn Write + Send>> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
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
        max_bytes: FILE_BYTES,
        max_backups: Some(OLD_FILES),
        ..Rotation::default()
    };
    Ok(Box::new(RotatingFile::open(
        &fs::canonicalize(path).unwrap_or(path.to_owned()),
        &rotation,
    )?))
}

pub fn start(path: &Path, settings: &LogSettings) -> io::Result<()> {
    let mut file = open_file(path, &settings.outputs)?;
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
            if let Err(error) = log.write_to(&mut file) {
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
