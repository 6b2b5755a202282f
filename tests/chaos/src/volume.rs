//! A volume that can be slow, hung, full or failing: a FUSE file system that this program serves
//! from an ordinary directory. Needs root.
//!
//! The volume never syncs the machine's disk, so a healthy volume is fast on a busy machine too.
//! Like a real file system, a broken one still answers from the kernel's caches: `stat`, `open` and
//! reads of cached pages work.

mod files;
mod protocol;

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read},
    path::PathBuf,
    process::Command,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context, ensure};
use mainstay_harness::command;
use rustix::io::Errno;

use files::Files;
use protocol::{Cost, REQUEST_BYTES_MAX, Request};

const DEVICE: &str = "/dev/fuse";

/// What is wrong with a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The volume does one thing at a time. Each sync takes `sync`.
    Slow {
        sync: Duration,
        bytes_per_second: u32,
    },
    /// Reads, writes and syncs wait until the repair.
    Hung,
    /// Files cannot be created or grow (ENOSPC).
    Full,
    /// Reads, writes and syncs fail (EIO).
    Failing,
}

impl Trouble {
    /// Far slower than a healthy volume.
    pub const SLOW: Trouble = Trouble::Slow {
        sync: Duration::from_millis(400),
        bytes_per_second: 1 << 20,
    };

    /// Whether a member gets errors, so that it may exit.
    #[must_use]
    pub fn gives_errors(self) -> bool {
        matches!(self, Trouble::Full | Trouble::Failing)
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::Slow { .. } => formatter.write_str("slow"),
            Trouble::Hung => formatter.write_str("hung"),
            Trouble::Full => formatter.write_str("full"),
            Trouble::Failing => formatter.write_str("failing"),
        }
    }
}

/// Whether this user can mount a volume.
#[must_use]
pub fn is_available() -> bool {
    rustix::process::geteuid().is_root() && File::open(DEVICE).is_ok()
}

/// A mounted volume. Dropping it repairs and unmounts it.
///
/// A process that waits for a hung volume cannot be killed or paused: repair the volume first.
#[derive(Debug)]
pub struct Volume {
    /// Where the member sees the files.
    pub mount: PathBuf,
    /// Where the files really are. Tests look here, because this directory never hangs.
    pub backing: PathBuf,
    server: Arc<Server>,
}

#[derive(Debug)]
struct Server {
    device: File,
    files: Mutex<Files>,
    trouble: Mutex<Option<Trouble>>,
    changed: Condvar,
}

impl Volume {
    /// Creates the directory `backing`, and mounts it at `<backing>.mount`. Unless `is_cached`,
    /// the kernel keeps no pages of the files. That saves memory, but files cannot be mapped.
    ///
    /// # Errors
    /// If the user may not mount, or the kernel has no FUSE.
    pub fn mount(backing: PathBuf, is_cached: bool) -> anyhow::Result<Volume> {
        let mount = backing.with_extension("mount");
        fs::create_dir_all(&backing)?;
        fs::create_dir_all(&mount)?;
        let device = File::options().read(true).write(true).open(DEVICE);
        let server = Arc::new(Server {
            device: device.context(DEVICE)?,
            files: Mutex::new(Files::new(&backing, is_cached)?),
            trouble: Mutex::new(None),
            changed: Condvar::new(),
        });
        // `mount` gets the device as its standard input, which is file descriptor 0.
        let mut command = Command::new("mount");
        command.args(["--internal-only", "--no-mtab", "--no-canonicalize"]);
        command.args([
            "-t",
            "fuse",
            "-o",
            "fd=0,rootmode=40000,user_id=0,group_id=0",
        ]);
        command
            .arg("mainstay-chaos")
            .arg(std::path::absolute(&mount)?);
        let status = command.stdin(server.device.try_clone()?).status()?;
        ensure!(status.success(), "cannot mount {}", mount.display());
        let serving = Arc::clone(&server);
        thread::spawn(move || serving.serve());
        Ok(Volume {
            mount,
            backing,
            server,
        })
    }

    /// `None` repairs the volume.
    pub fn set(&self, trouble: Option<Trouble>) {
        *lock(&self.server.trouble) = trouble;
        self.server.changed.notify_all();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        self.set(None);
        // `--force` ends the connection to the kernel, and with it the threads of the server.
        let mut umount = Command::new("umount");
        umount.args(["--force", "--lazy"]).arg(&self.mount);
        if let Err(error) = command::output(&mut umount) {
            eprintln!("{error:#}");
        }
    }
}

impl Server {
    /// Answers requests until the volume is unmounted. Those that must wait go to a second thread.
    fn serve(&self) {
        let (queue, waiting) = mpsc::channel::<Vec<u8>>();
        thread::scope(|scope| {
            scope.spawn(move || {
                for bytes in waiting {
                    if let Some(request) = Request::parse(&bytes) {
                        self.wait(request.cost());
                        self.answer(&request);
                    }
                }
            });
            let mut buffer = vec![0; REQUEST_BYTES_MAX];
            loop {
                let bytes = match (&self.device).read(&mut buffer) {
                    Ok(length) => &buffer[..length],
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Err(_) => break,
                };
                let Some(request) = Request::parse(bytes) else {
                    break;
                };
                let trouble = *lock(&self.trouble);
                if trouble.is_none() || request.cost() == Cost::Cached {
                    self.answer(&request);
                } else if queue.send(bytes.to_vec()).is_err() {
                    break;
                }
            }
            drop(queue);
        });
    }

    /// Waits as long as the volume needs for a request, or until the trouble changes.
    fn wait(&self, cost: Cost) {
        let trouble = lock(&self.trouble);
        let before = *trouble;
        let time = match (before, cost) {
            (Some(Trouble::Hung), _) => Duration::MAX,
            (Some(Trouble::Slow { sync, .. }), Cost::Sync) => sync,
            (
                Some(Trouble::Slow {
                    bytes_per_second, ..
                }),
                Cost::Bytes(bytes),
            ) => Duration::from_secs(bytes.into()) / bytes_per_second,
            _ => return,
        };
        drop(
            self.changed
                .wait_timeout_while(trouble, time, |now| *now == before),
        );
    }

    fn answer(&self, request: &Request<'_>) {
        let trouble = *lock(&self.trouble);
        let result = if trouble == Some(Trouble::Failing) && request.cost() != Cost::Cached {
            Err(Errno::IO.into())
        } else {
            lock(&self.files).execute(request, trouble == Some(Trouble::Full))
        };
        request.reply(&self.device, result);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another process uses the volume: a process that waits for its own volume may never exit.
    fn shell(volume: &Volume, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("cd \"$0\"; {script}")]);
        shell.arg(&volume.mount).env("LC_ALL", "C");
        shell
    }

    #[test]
    fn a_volume_stores_files_and_has_each_trouble() {
        if !is_available() {
            eprintln!("skipped: mounting a file system needs root");
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let volume = Volume::mount(directory.path().join("v"), true).unwrap();
        let run = |script| command::output(&mut shell(&volume, script));
        let script = "mkdir d; echo one > d/a; ln d/a d/b; mv d/a d/c; sync d/c; ls d; cat d/b";
        assert_eq!(run(script).unwrap(), "b\nc\none\n");
        for (trouble, text) in [
            (Trouble::Full, "No space"),
            (Trouble::Failing, "Input/output"),
        ] {
            volume.set(Some(trouble));
            let error = run("cp d/b e").unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
        volume.set(Some(Trouble::Hung));
        let mut writer = shell(&volume, "echo two >> d/b").spawn().unwrap();
        assert_eq!(run("ls d").unwrap(), "b\nc\n");
        thread::sleep(Duration::from_millis(200));
        assert!(writer.try_wait().unwrap().is_none());
        volume.set(None);
        assert!(writer.wait().unwrap().success());
        let stored = fs::read_to_string(volume.backing.join("d/c")).unwrap();
        assert_eq!(stored, "one\ntwo\n");
        let mount = volume.mount.clone();
        drop(volume);
        assert_eq!(fs::read_dir(mount).unwrap().count(), 0);
    }
}
