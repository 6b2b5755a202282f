//! The disk of a member, and simulated power cuts.
//!
//! SIGKILL does not lose written data, because the page cache survives the process. For a power cut
//! the member has its own file system: ext4 on a loop device with a backing file. Data that was
//! written but not synced is in the page cache and not in the backing file. So a copy of the backing
//! file, made while the member is paused, has the content of a disk after a power cut. The copy is
//! valid only if the device wrote nothing during the copying.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, bail};
use mainstay_harness::command;

/// The size of a member's file system. It needs room for as many as six log segments and all data of a run.
/// The backing file is sparse.
pub const IMAGE_MIB: u64 = 1024;

/// Seconds between automatic journal commits. Longer than a run, so that only the server's own syncs
/// make data durable.
const JOURNAL_COMMIT_SECONDS: u32 = 3600;

/// The maximum number of attempts to copy the backing file. An attempt fails if the device wrote
/// something during the copy.
const COPY_ATTEMPTS: u32 = 20;

/// Where a member stores its data.
#[derive(Debug)]
pub struct Disk {
    root: PathBuf,
    /// The backing file, if this is a separate file system on a loop device.
    image: Option<PathBuf>,
}

/// A copy of a backing file: the content of the disk after a power cut.
#[derive(Debug)]
pub struct PowerCutImage(PathBuf);

/// Whether this user can mount a file system.
#[must_use]
pub fn can_mount() -> bool {
    rustix::process::geteuid().is_root()
        && Path::new("/dev/loop-control").exists()
        && ["mkfs.ext4", "mount", "umount"].iter().all(|tool| {
            ["/usr/sbin", "/sbin", "/usr/bin", "/bin"]
                .iter()
                .any(|directory| Path::new(directory).join(tool).exists())
        })
}

impl Disk {
    /// Creates a plain directory.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn plain(directory: PathBuf) -> io::Result<Disk> {
        fs::create_dir_all(&directory)?;
        Ok(Disk {
            root: directory,
            image: None,
        })
    }

    /// Creates an ext4 file system of `mib` MiB in `<directory>.img` and mounts it at `directory`.
    /// Needs root.
    ///
    /// # Errors
    /// If a tool is missing or fails.
    pub fn mounted(directory: PathBuf, mib: u64) -> anyhow::Result<Disk> {
        fs::create_dir_all(&directory)?;
        let image = directory.with_extension("img");
        fs::File::create(&image)?.set_len(mib << 20)?;
        // No lazy initialisation: it would write to the device in the background.
        let extended_options = "lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        let flags = ["-q", "-F", "-m", "0", "-N", "2048", "-J", "size=8"];
        let mut mkfs = Command::new("mkfs.ext4");
        run(mkfs.args(flags).args(["-E", extended_options]).arg(&image))?;
        mount(&image, &directory)?;
        Ok(Disk {
            root: directory,
            image: Some(image),
        })
    }

    /// The data directory of the member.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    fn image(&self) -> anyhow::Result<&Path> {
        let image = self.image.as_deref();
        image.context("a power cut needs a separate file system")
    }

    /// Copies the data that has reached the device. The member must be paused (SIGSTOP).
    ///
    /// # Errors
    /// If this is a plain directory, or the device does not stop writing.
    pub fn copy(&self) -> anyhow::Result<PowerCutImage> {
        let image = self.image()?;
        let device = device_of(&self.root)?;
        let copy = image.with_extension("cut");
        for _ in 0..COPY_ATTEMPTS {
            let before = write_counters(&device)?;
            let mut cp = Command::new("cp");
            run(cp.arg("--sparse=always").arg(image).arg(&copy))?;
            if write_counters(&device)? == before {
                return Ok(PowerCutImage(copy));
            }
        }
        bail!("{device} did not stop writing while its backing file was copied");
    }

    /// Replaces the content of the disk with the copy. The member must not be running.
    ///
    /// # Errors
    /// If the file system cannot be unmounted or mounted.
    pub fn revert(&self, copy: PowerCutImage) -> anyhow::Result<()> {
        let image = self.image()?;
        unmount(&self.root)?;
        fs::rename(copy.0, image)?;
        mount(image, &self.root)
    }

    /// Syncs the whole file system. A kernel normally does this every 30 seconds.
    ///
    /// # Errors
    /// If the file system reports an error.
    pub fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(fs::File::open(&self.root)?)?)
    }

    /// Fills the file system completely. Returns how many bytes were free.
    ///
    /// # Errors
    /// For all errors except "no space left".
    pub fn fill(&self) -> anyhow::Result<u64> {
        let mut file = fs::File::options()
            .create(true)
            .append(true)
            .open(self.filler())?;
        let mut total = 0;
        // Smaller and smaller pieces, so that no free block remains.
        for size in [1 << 20, 4096, 512] {
            let piece = vec![0x55; size];
            loop {
                match io::Write::write(&mut file, &piece) {
                    Ok(written) => total += written as u64,
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => break,
                    Err(error) => return Err(error).context("cannot fill the disk"),
                }
            }
        }
        // ext4 allocates blocks late. Sync now, so that this file gets the free blocks before the server does.
        match file.sync_all() {
            Err(error) if error.kind() != io::ErrorKind::StorageFull => Err(error.into()),
            _ => Ok(total),
        }
    }

    /// Frees the space that [`Disk::fill`] used.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn free(&self) -> io::Result<()> {
        fs::remove_file(self.filler())
    }

    fn filler(&self) -> PathBuf {
        self.root.join("filler")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.image.is_some()
            && let Err(error) = unmount(&self.root)
        {
            eprintln!("{error:#}");
        }
    }
}

fn mount(image: &Path, directory: &Path) -> anyhow::Result<()> {
    let options = format!("loop,noatime,commit={JOURNAL_COMMIT_SECONDS}");
    let mut mount = Command::new("mount");
    mount.args(["-t", "ext4", "-o", &options]);
    run(mount.arg(image).arg(directory))
}

fn unmount(directory: &Path) -> anyhow::Result<()> {
    run(Command::new("umount").arg(directory))
}

/// The name of the loop device that is mounted at `mount`, such as `loop3`.
fn device_of(mount: &Path) -> anyhow::Result<String> {
    let mount = fs::canonicalize(mount)?;
    let mounts = procfs::mounts()?;
    let entry = mounts.iter().find(|it| Path::new(&it.fs_file) == mount);
    let device = entry.and_then(|it| it.fs_spec.strip_prefix("/dev/"));
    let device = device.with_context(|| format!("{} is not mounted", mount.display()))?;
    Ok(device.to_owned())
}

/// Completed writes, written sectors, and requests in flight of a block device.
fn write_counters(device: &str) -> anyhow::Result<[u64; 3]> {
    let path = format!("/sys/block/{device}/stat");
    let stat = fs::read_to_string(&path).with_context(|| path.clone())?;
    let fields: Result<Vec<u64>, _> = stat.split_whitespace().map(str::parse).collect();
    match fields.as_deref() {
        Ok(&[_, _, _, _, count, _, sectors, _, in_flight, ..]) => Ok([count, sectors, in_flight]),
        _ => bail!("unexpected content of {path}: {stat}"),
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    command::output(command).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_power_cut_loses_only_unsynced_data() {
        if !can_mount() {
            eprintln!("skipped: mounting a file system needs root");
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let disk = Disk::mounted(directory.path().join("m"), 64).unwrap();
        let file = disk.root.join("file");
        fs::write(&file, "synced").unwrap();
        fs::File::open(&file).unwrap().sync_all().unwrap();
        fs::File::open(&disk.root).unwrap().sync_all().unwrap();
        fs::write(disk.root.join("other"), "not synced").unwrap();
        let copy = disk.copy().unwrap();
        disk.revert(copy).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "synced");
        assert!(!disk.root.join("other").exists());
        assert!(disk.fill().unwrap() > 30 << 20);
        assert!(fs::write(disk.root.join("more"), [1; 8192]).is_err());
        disk.free().unwrap();
        fs::write(disk.root.join("more"), [1; 8192]).unwrap();
    }
}
