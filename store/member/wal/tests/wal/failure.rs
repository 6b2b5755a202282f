//! After a failed write or sync the log stops: it acknowledges nothing more and retries nothing.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use mainstay_wal::storage::{Disk, File, Storage};
use mainstay_wal::{Error, Observer, Options, Wal};
use parking_lot::Mutex;
use tempfile::tempdir;

use crate::support::{all, append, entries, id, ignore, open, options, wait};

/// The real disk, with counters, and with switches that make operations fail.
#[derive(Clone, Default)]
struct FailingDisk(Arc<Switches>);

#[derive(Default)]
struct Switches {
    fail_sync: AtomicBool,
    disk_full: AtomicBool,
    writes: AtomicUsize,
    syncs: AtomicUsize,
    /// The pages that were written since the last sync, and those that a failed sync has left only in the cache.
    pages: Mutex<(BTreeSet<u64>, BTreeSet<u64>)>,
    /// As in ext4, writing those pages again does not help until they have left the cache.
    is_cache_stale: AtomicBool,
    /// A sync waits while this is locked.
    sync_gate: Mutex<()>,
}

impl FailingDisk {
    fn wrap(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(FailingFile {
            switches: Arc::clone(&self.0),
            file,
        })
    }
}

impl Storage for FailingDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        Disk.create_dir(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        Disk.list(dir)
    }
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(Disk.create(path)?))
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(Disk.open(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Disk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        Disk.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        Disk.sync_dir(dir)
    }
}

struct FailingFile {
    switches: Arc<Switches>,
    file: Arc<dyn File>,
}

impl File for FailingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.switches.disk_full.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.allocate(len)
    }
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buf, offset)
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.switches.writes.fetch_add(1, Ordering::SeqCst);
        let (dirty, lost) = &mut *self.switches.pages.lock();
        for page in (offset..offset + buf.len() as u64).step_by(4096) {
            dirty.insert(page);
            if !self.switches.is_cache_stale.load(Ordering::SeqCst) {
                lost.remove(&page);
            }
        }
        self.file.write_at(buf, offset)
    }
    fn sync(&self) -> io::Result<()> {
        self.switches.syncs.fetch_add(1, Ordering::SeqCst);
        drop(self.switches.sync_gate.lock());
        let dirty = std::mem::take(&mut self.switches.pages.lock().0);
        // Like a real sync, this reports an error only once: the next sync would succeed.
        if self.switches.fail_sync.swap(false, Ordering::SeqCst) {
            self.switches.pages.lock().1.extend(dirty);
            return Err(io::Error::other("input/output error"));
        }
        self.file.sync()
    }
    fn drop_from_cache(&self) {
        self.switches.is_cache_stale.store(false, Ordering::SeqCst);
    }
}

#[derive(Default)]
struct FailureObserver(AtomicBool);

impl Observer for FailureObserver {
    fn failed(&self, _error: &Error) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn a_failed_sync_stops_the_log_and_is_not_retried() {
    let dir = tempdir().unwrap();
    let (disk, failure_observer) = (FailingDisk::default(), Arc::new(FailureObserver::default()));
    let storage = Arc::new(disk.clone());
    let observer = Arc::clone(&failure_observer) as Arc<dyn Observer>;
    let wal = Wal::open(Options {
        storage,
        observer,
        ..options(dir.path())
    })
    .unwrap();
    append(&wal, entries(1, 0..3, 100));
    disk.0.fail_sync.store(true, Ordering::SeqCst);
    let (send, results) = mpsc::channel();
    let syncs_before = disk.0.syncs.load(Ordering::SeqCst);
    for index in 3..20 {
        let send = send.clone();
        let done = Box::new(move |result| send.send(result).unwrap());
        if wal.append(entries(1, index..index + 1, 100), done).is_err() {
            break;
        }
    }
    drop(send);
    let results: Vec<Result<(), Error>> = results.iter().collect();
    assert!(
        !results.is_empty() && results.iter().all(Result::is_err),
        "{results:?}"
    );
    assert!(failure_observer.0.load(Ordering::SeqCst));
    let text = wal.poisoned().unwrap().to_string();
    assert!(
        text.starts_with("raft log has stopped: cannot sync "),
        "{text}"
    );
    let writes = disk.0.writes.load(Ordering::SeqCst);
    assert!(matches!(
        wal.append(entries(1, 3..4, 1), ignore()),
        Err(Error::Poisoned(_))
    ));
    assert!(matches!(
        wal.save_vote(Bytes::new(), ignore()),
        Err(Error::Poisoned(_))
    ));
    assert!(wal.save_committed(Bytes::new()).is_err());
    assert!(wal.truncate_after(None, ignore()).is_err());
    assert!(wal.read(0, 3, usize::MAX).is_err());
    wal.close();
    assert_eq!(
        disk.0.syncs.load(Ordering::SeqCst),
        syncs_before + 1,
        "a second sync was tried"
    );
    assert_eq!(
        disk.0.writes.load(Ordering::SeqCst),
        writes,
        "something was written after the failed sync"
    );
    let found = all(&open(dir.path()));
    assert_eq!(&found[..3], entries(1, 0..3, 100));
}

#[test]
fn a_callback_that_panics_stops_the_log_and_no_caller_hangs() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    wal.append(entries(1, 0..1, 10), Box::new(|_| panic!("planted")))
        .unwrap();
    // The next append must not succeed: the call fails, or its callback is dropped or gets an error.
    let (send, receive) = mpsc::channel::<Result<(), Error>>();
    let done = Box::new(move |result| send.send(result).unwrap());
    if wal.append(entries(1, 1..2, 10), done).is_ok() {
        assert!(!matches!(receive.recv(), Ok(Ok(()))));
    }
    wal.clone().close();
    let text = wal.poisoned().unwrap().to_string();
    assert!(
        text.ends_with("the thread that writes the raft log has panicked"),
        "{text}"
    );
}

#[test]
fn the_log_stops_on_a_full_disk_and_opens_again_when_there_is_space() {
    let dir = tempdir().unwrap();
    let disk = FailingDisk::default();
    let storage = Arc::new(disk.clone());
    let wal = Wal::open(Options {
        storage,
        ..options(dir.path())
    })
    .unwrap();
    disk.0.disk_full.store(true, Ordering::SeqCst);
    let mut acknowledged = 0;
    let error = loop {
        let one_entry = entries(1, acknowledged..acknowledged + 1, 100);
        match wait(|done| wal.append(one_entry, done)) {
            Ok(()) => acknowledged += 1,
            Err(error) => break error,
        }
    };
    let text = error.to_string();
    let prefix = "raft log has stopped: no space left for the raft log: cannot allocate ";
    assert!(text.starts_with(prefix), "{text}");
    assert_eq!(
        acknowledged, 15,
        "a segment of sixteen pages holds fifteen small batches"
    );
    drop(wal);
    let wal = open(dir.path());
    assert_eq!(all(&wal), entries(1, 0..15, 100));
    append(&wal, entries(1, 15..40, 100));
}

#[test]
fn changes_during_a_slow_sync_are_written_as_one_batch() {
    #[derive(Default)]
    struct Count(AtomicUsize);
    impl Observer for Count {
        fn written(&self, _records: usize, _bytes: usize, _took: Duration) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
    let dir = tempdir().unwrap();
    let count = Arc::new(Count::default());
    let observer = Arc::clone(&count) as Arc<dyn Observer>;
    let wal = Wal::open(Options {
        observer,
        ..options(dir.path())
    })
    .unwrap();
    // Callbacks run on the writer thread, so a blocked callback has the same effect as a slow sync.
    let (send_resume, receive_resume) = mpsc::channel::<()>();
    let (send_started, receive_started) = mpsc::channel();
    let blocking_callback = Box::new(move |_| {
        send_started.send(()).unwrap();
        receive_resume.recv().unwrap();
    });
    wal.append(entries(1, 0..1, 10), blocking_callback).unwrap();
    receive_started.recv().unwrap();
    for index in 1..50 {
        wal.append(entries(1, index..index + 1, 10), ignore())
            .unwrap();
    }
    send_resume.send(()).unwrap();
    append(&wal, entries(1, 50..51, 10));
    let batches = count.0.load(Ordering::SeqCst);
    assert!(
        batches <= 3,
        "{batches} batches: expected one for the first change, one for all waiting changes and one for the last change"
    );
}

#[test]
fn no_change_waits_for_a_disk_that_hangs() {
    const MIB: usize = 1 << 20;
    let dir = tempdir().unwrap();
    let disk = FailingDisk::default();
    let wal = Wal::open(Options {
        storage: Arc::new(disk.clone()),
        ..options(dir.path())
    })
    .unwrap();
    let sync_blocker = disk.0.sync_gate.lock();
    let (send_queued, receive_queued) = mpsc::channel();
    let (send_durable, receive_durable) = mpsc::channel();
    let writer = wal.clone();
    // Use another thread, so that the test fails instead of hanging if a change waits.
    let thread = std::thread::spawn(move || {
        for index in 0..100 {
            let large_entry = entries(1, index..index + 1, MIB);
            writer.append(large_entry, ignore()).unwrap();
        }
        let vote = Bytes::from_static(b"vote");
        writer.save_vote(vote, ignore()).unwrap();
        writer.truncate_after(Some(50), ignore()).unwrap();
        let done = Box::new(move |result| send_durable.send(result).unwrap());
        writer.purge(id(1, 40), done).unwrap();
        send_queued.send(()).unwrap();
    });
    let queued_in_time = receive_queued.recv_timeout(Duration::from_secs(60));
    let early_result = receive_durable.try_recv();
    drop(sync_blocker);
    thread.join().unwrap();
    assert!(queued_in_time.is_ok(), "a change waited for the disk");
    assert!(
        early_result.is_err(),
        "a change was reported durable before it was on disk"
    );
    receive_durable.recv().unwrap().unwrap();
    assert_eq!(all(&wal), entries(1, 41..51, MIB));
}

#[test]
fn a_start_writes_again_what_a_failed_sync_has_left_in_the_cache() {
    // Without an entry, the sync of the closing batch fails.
    for bytes in [Some(10), Some(20_000), None] {
        let (dir, disk) = (tempdir().unwrap(), FailingDisk::default());
        let start = || {
            Wal::open(Options {
                storage: Arc::new(disk.clone()),
                ..options(dir.path())
            })
            .unwrap()
        };
        let wal = start();
        append(&wal, entries(1, 0..3, 100));
        disk.0.fail_sync.store(true, Ordering::SeqCst);
        if let Some(bytes) = bytes {
            wait(|done| wal.append(entries(1, 3..4, bytes), done)).unwrap_err();
        }
        wal.close();
        assert!(!disk.0.pages.lock().1.is_empty());
        disk.0.is_cache_stale.store(true, Ordering::SeqCst);
        let _wal = start();
        assert_eq!(*disk.0.pages.lock(), Default::default(), "{bytes:?}");
    }
}
