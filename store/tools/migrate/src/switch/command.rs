//! The stop command: what can be checked before the fence, and its processes.

use std::env;
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::Scratch;
use crate::report::say;

const NO_SHELL: &str = "cannot run `sh`";
/// For the effects of a killed command that are on their way.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Runs no part of the command.
pub async fn check(command: &str, scratch: &Scratch) -> Result<()> {
    let parsed = Command::new("sh")
        .args(["-nc", command])
        .output()
        .await
        .context(NO_SHELL)?;
    ensure!(
        parsed.status.success(),
        "the stop command has a mistake: {}",
        String::from_utf8_lossy(&parsed.stderr).trim()
    );
    ensure!(
        !command
            .replace("\\\n", " ")
            .split([';', '&', '|', '(', '\n'])
            .any(scales_unseen),
        "the stop command must scale with a plain `kubectl` from the PATH, so that the switch can see whether that would delete volumes. If it cannot, make sure that the StatefulSet has whenScaled: Retain, and put the command into a script"
    );
    if !command.contains("kubectl") {
        return Ok(());
    }
    // On a volume with `noexec`, the shell would skip the guard.
    let folder = guard_volumes(&mut Command::new("sh"), scratch)?;
    let mut probe = Command::new("sh");
    probe
        .args(["-c", "test -x \"$0/kubectl\" || ! command -v kubectl"])
        .arg(folder.path());
    ensure!(
        probe.output().await.context(NO_SHELL)?.status.success(),
        "the switch cannot see whether `kubectl` would delete volumes; choose a --scratch-dir in which programs may run"
    );
    Ok(())
}

/// True if one simple command scales, but may not find `kubectl.sh`, as with `sudo` or `ssh`.
fn scales_unseen(command: &str) -> bool {
    let keeps_path = |word: &str| {
        [
            "if", "then", "else", "do", "!", "{", "exec", "env", "timeout",
        ]
        .contains(&word)
            || word.starts_with(|first: char| first.is_ascii_digit())
            || (word.contains('=') && !word.starts_with("PATH="))
    };
    command.contains(" scale ")
        && command.contains("--replicas")
        && command.split_whitespace().find(|word| !keeps_path(word)) != Some("kubectl")
}

/// Puts `kubectl.sh` first into the PATH of the shell, for as long as the folder exists.
fn guard_volumes(shell: &mut Command, scratch: &Scratch) -> Result<TempDir> {
    let folder = scratch.folder()?;
    let script = folder.path().join("kubectl");
    fs::write(&script, include_str!("kubectl.sh"))?;
    #[cfg(unix)]
    fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    shell.env(
        "PATH",
        env::join_paths(
            [folder.path().to_owned()]
                .into_iter()
                .chain(env::split_paths(&path)),
        )?,
    );
    Ok(folder)
}

/// A command that outlives its switch could stop etcd after a cancel. So a second shell kills their process group when its
/// input ends without a line, which also happens if this process is killed.
#[derive(Default)]
pub struct Processes {
    reaper: Option<Child>,
    is_running: bool,
}

impl Processes {
    pub async fn run(&mut self, command: &str, scratch: &Scratch) -> Result<()> {
        let mut reaper = Command::new("sh");
        reaper
            .args(["-c", "trap '' TTIN TTOU; read line || kill -s KILL 0"])
            .stdin(Stdio::piped());
        #[cfg(unix)]
        reaper.process_group(0);
        self.reaper = Some(reaper.spawn().context(NO_SHELL)?);
        let mut shell = Command::new("sh");
        // Outside the terminal's group, a prompt must fail instead of suspending the command.
        shell
            .args(["-c", "trap '' TTIN TTOU; exec sh -c \"$0\"", command])
            .stdin(Stdio::null());
        #[cfg(unix)]
        shell.process_group(
            self.reaper
                .as_ref()
                .and_then(Child::id)
                .context("`sh` has ended")?
                .try_into()?,
        );
        let _folder = guard_volumes(&mut shell, scratch)?;
        self.is_running = true;
        let status = shell.status().await.context(NO_SHELL)?;
        self.is_running = false;
        ensure!(
            status.success(),
            "the stop command has failed with {status}"
        );
        Ok(())
    }

    /// What the command has left in the background may go on.
    pub async fn release(&mut self) -> Result<()> {
        if let Some(input) = self
            .reaper
            .as_mut()
            .and_then(|reaper| reaper.stdin.as_mut())
        {
            input
                .write_all(b"\n")
                .await
                .context("the stop command has killed its process group")?;
        }
        Ok(())
    }

    pub async fn kill(self) -> Result<()> {
        if let Some(mut reaper) = self.reaper {
            // This closes the input.
            reaper
                .wait()
                .await
                .context("cannot kill the stop command")?;
        }
        if self.is_running {
            say(
                "note: the stop command is killed, but what it has begun on other machines may still stop etcd; if so, start etcd again",
            );
            sleep(SETTLE_TIME).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_plain_kubectl_may_scale() {
        let is_unseen =
            |start| super::scales_unseen(&format!("{start} -n a scale sts etcd --replicas=0"));
        for start in ["kubectl", " do timeout 60 kubectl", "KUBECONFIG=x kubectl"] {
            assert!(!is_unseen(start), "{start}");
        }
        for start in [
            "sudo kubectl",
            "k3s kubectl",
            "$K",
            "/bin/kubectl",
            "PATH=/bin kubectl",
            "ssh a kubectl",
            "oc",
        ] {
            assert!(is_unseen(start), "{start}");
        }
    }
}
