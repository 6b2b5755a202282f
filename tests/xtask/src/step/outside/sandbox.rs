//! Runs a test in a network of its own, which has only the loopback interface. etcd's tests use fixed ports, so
//! they could not run side by side otherwise.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result};
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};

use super::Test;

/// After this time, Go ends a test and prints where it hangs.
const TEST_LIMIT: Duration = Duration::from_secs(900);
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
/// The storage tests start the server through this script, which shows whether a test uses a server at all.
const RECORDING_SERVER: &str = "#!/bin/sh\n: > \"$STARTED\"\nexec \"${0%/*}/bin/etcd\" \"$@\"\n";

/// A temporary folder with the programs under etcd's names, the logs, and the data of the servers.
pub struct Sandbox {
    folder: PathBuf,
}

impl Sandbox {
    pub fn new(server: &Path, peers: &Path) -> Result<Sandbox> {
        command::output(isolated().arg("true")).context("these tests need network namespaces")?;
        let folder = env::temp_dir().join(format!("mainstay-outside-{}", std::process::id()));
        fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let sandbox = Sandbox { folder };
        for folder in [sandbox.programs(), sandbox.logs(), sandbox.data()] {
            fs::create_dir(folder)?;
        }
        for (name, program) in [
            ("etcd", server),
            ("etcdctl", &peers.join("etcdctl")),
            ("etcdutl", &peers.join("etcdutl")),
        ] {
            let program = fs::canonicalize(program)
                .with_context(|| format!("cannot find {}", program.display()))?;
            symlink(program, sandbox.programs().join(name))?;
        }
        let script = sandbox.folder.join("etcd");
        fs::write(&script, RECORDING_SERVER)?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))?;
        Ok(sandbox)
    }

    /// Returns whether the test program has succeeded, and its output.
    pub fn run(&self, test: &Test<'_>) -> Result<(bool, String)> {
        let mut command = isolated();
        command
            .arg(&test.package.program)
            .arg("-test.v=test2json")
            .arg(format!("-test.run=^{}$", test.function))
            .arg(format!("-test.timeout={}s", TEST_LIMIT.as_secs()))
            .current_dir(&test.package.sources)
            .env("TMPDIR", self.data())
            .env("STARTED", self.start_record(test))
            .env("OUTSIDE_PROGRAMS", &self.folder);
        if test.package.name == "common" {
            command.arg("-bin-dir").arg(self.programs());
        }
        let log = self.log_of(test);
        let mut running = Background::start(&mut command, &log)?;
        process::wait_until(&test.name(), 2 * TEST_LIMIT, || {
            Ok(running.child.try_wait()?.is_some())
        })?;
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        Ok((running.child.wait()?.success(), output))
    }

    /// Only for the storage tests.
    pub fn has_started_server(&self, test: &Test<'_>) -> bool {
        self.start_record(test).exists()
    }

    pub fn log_of(&self, test: &Test<'_>) -> PathBuf {
        self.logs().join(test.name().replace('/', "-"))
    }

    pub fn logs(&self) -> PathBuf {
        self.folder.join("logs")
    }

    pub fn remove(self) -> Result<()> {
        fs::remove_dir_all(&self.folder).context("cannot remove the logs")
    }

    fn start_record(&self, test: &Test<'_>) -> PathBuf {
        self.log_of(test).with_extension("started")
    }

    fn programs(&self) -> PathBuf {
        self.folder.join("bin")
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }
}

/// Runs the arguments that the caller adds. Their processes have a namespace too, so no server outlives its test.
fn isolated() -> Command {
    let mut unshare = Command::new("unshare");
    unshare
        .args(["--map-root-user", "--net", "--pid", "--mount-proc"])
        .args(["--kill-child", "sh", "-ec"])
        .args([r#"ip link set lo up; exec "$@""#, "sh"])
        // Variables such as `ETCDCTL_ENDPOINTS` and `E2E_TEST_MINIMAL` would change the tests.
        .env_clear()
        .env("PATH", PATH);
    unshare
}
