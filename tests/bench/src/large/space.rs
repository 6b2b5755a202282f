//! The disk space of a run: an estimate before it, and the peaks during it.

use std::fs;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::members::Members;
use super::{Options, Server, Step, machine};

const GIGABYTE: f64 = 1e9;
/// The sizes of files, as multiples of the data.
const MEMBER: f64 = 0.22;
const COMPRESSED_BACKUP: f64 = 0.2;
const PLAIN_BACKUP: f64 = 1.5;
const ETCD_MEMBER: f64 = 1.5;
/// The gigabytes that each member needs for its raft log and its reserve of free space.
const MEMBER_OVERHEAD: f64 = 0.5;
const SOAK_MEMBERS: usize = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Deletes the data of the last run. Fails if the largest size clearly does not fit.
pub fn check(options: &Options) -> Result<()> {
    if !options.alone {
        Members::new_folder(&Server::Etcd.product()?)?;
    }
    let folder = Members::new_folder(&Server::Mainstay.product()?)?;
    let volume = rustix::fs::statvfs(&folder)?;
    let free = (volume.f_bavail * volume.f_frsize) as f64 / GIGABYTE;
    let members = options
        .soak_seconds
        .map_or(options.members, |_| SOAK_MEMBERS) as f64;
    let (factor, overhead) = (peak_factor(options, members), members * MEMBER_OVERHEAD);
    let largest = options.gigabytes.iter().copied().fold(0.0, f64::max);
    let needed = largest * factor + overhead;
    let fitting = ((free - overhead).max(0.0) / factor * 10.0).floor() / 10.0;
    ensure!(
        needed <= free,
        "--gigabytes {largest} needs about {needed:.1} GB in {}, but {free:.1} GB are free. The largest size that fits is --gigabytes {fitting}",
        folder.display()
    );
    Ok(())
}

/// The disk space of the step that needs the most, as a multiple of the data.
fn peak_factor(options: &Options, members: f64) -> f64 {
    let (backs_up, with_etcd) = (options.runs(Step::Backup), !options.alone);
    let steps = [
        (true, members * MEMBER),
        (backs_up, MEMBER + COMPRESSED_BACKUP),
        (backs_up && options.restore, MEMBER + 2.0 * PLAIN_BACKUP),
        // The archiver prepares its base in a scratch file.
        (
            options.runs(Step::Archive),
            MEMBER + 2.0 * COMPRESSED_BACKUP,
        ),
        (with_etcd, options.members as f64 * ETCD_MEMBER),
        (with_etcd && backs_up, 2.0 * ETCD_MEMBER),
    ];
    let factors = steps
        .into_iter()
        .filter_map(|(runs, factor)| runs.then_some(factor));
    factors.fold(0.0, f64::max)
}

/// In bytes. Temporary files without a name are not counted.
#[derive(Default)]
pub struct Peaks {
    pub member: u64,
    pub all: u64,
}

/// Samples the files in the folder of a run until `work` returns.
pub fn peaks_during(folder: &Path, work: impl FnOnce() -> Result<()>) -> Result<Peaks> {
    thread::scope(|scope| {
        let (working, ended) = mpsc::channel::<()>();
        let sampling = scope.spawn(move || {
            let mut peaks = Peaks::default();
            while ended.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                peaks.sample(folder)?;
            }
            Ok(peaks)
        });
        work()?;
        drop(working);
        sampling
            .join()
            .map_err(|_| anyhow!("the sampling of the disk has panicked"))?
    })
}

impl Peaks {
    fn sample(&mut self, folder: &Path) -> Result<()> {
        self.all = self.all.max(machine::allocated_in(folder));
        for entry in fs::read_dir(folder)? {
            self.member = self
                .member
                .max(machine::allocated_in(&entry?.path().join("member")));
        }
        Ok(())
    }
}
