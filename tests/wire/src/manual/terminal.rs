//! A terminal: a shell in its own process group, and all that it has printed.

use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::manual::shown::matches;
use mainstay_harness::process::{kill_group, wait_uninterrupted, wait_until};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::NamedTempFile;

use super::computer::Computer;

const LIMIT: Duration = Duration::from_secs(120);
/// The shell prints this after each script, followed by the number of commands that have failed.
const PROMPT: &str = "\nend of the script; failed commands: ";

pub struct Terminal {
    shell: Child,
    screen: NamedTempFile,
    /// The number of bytes on the screen that were already compared.
    seen: usize,
}

impl Terminal {
    /// A shell that waits for the scripts of [`Terminal::run`].
    pub fn shell(computer: &Computer) -> Result<Terminal> {
        Terminal::open(computer.bash().stdin(Stdio::piped()))
    }

    /// A shell that runs one script.
    pub fn start(computer: &Computer, script: &str) -> Result<Terminal> {
        Terminal::open(computer.bash().args(["-ec", script]).stdin(Stdio::null()))
    }

    fn open(bash: &mut Command) -> Result<Terminal> {
        let screen = NamedTempFile::new()?;
        let shell = bash
            .stdout(screen.as_file().try_clone()?)
            .stderr(screen.as_file().try_clone()?)
            .process_group(0)
            .spawn();
        Ok(Terminal {
            shell: shell.context("cannot run nsenter")?,
            screen,
            seen: 0,
        })
    }

    /// Runs a script to its end, and compares its output with what the page shows.
    pub fn run(&mut self, script: &str, shown: Option<&str>) -> Result<()> {
        let input = self.shell.stdin.as_mut().context("the shell is busy")?;
        writeln!(
            input,
            "failures=0; trap 'failures=$((failures + 1))' ERR\n{{\n{script}\n}} </dev/null\necho \"{PROMPT}$failures\""
        )?;
        let printed = self.read_until(|text| text.contains(PROMPT))?;
        let (output, failures) = printed.split_once(PROMPT).context("no prompt")?;
        let shown_lines = shown.unwrap_or_default().lines();
        let errors = shown_lines.filter(|line| line.starts_with("Error:"));
        ensure!(
            failures.trim().parse::<usize>()? == errors.count(),
            "{} commands have failed:\n{output}",
            failures.trim()
        );
        if let Some(shown) = shown {
            ensure!(
                matches(shown, output),
                "the page shows\n{shown}but the commands print\n{output}"
            );
        }
        Ok(())
    }

    /// Waits until the new lines are those that the page shows.
    pub fn wait_for(&mut self, shown: &str) -> Result<()> {
        let printed = self.read_until(|text| matches(shown, text));
        printed.with_context(|| format!("the page shows\n{shown}"))?;
        Ok(())
    }

    /// Returns the complete lines that are new, as soon as `is_done` accepts them.
    fn read_until(&mut self, is_done: impl Fn(&str) -> bool) -> Result<String> {
        let mut lines = Vec::new();
        let waited = wait_until("the expected output", LIMIT, || {
            let has_exited = self.shell.try_wait()?.is_some();
            lines = fs::read(self.screen.path())?.split_off(self.seen);
            let last_newline = lines.iter().rposition(|byte| *byte == b'\n');
            lines.truncate(last_newline.map_or(0, |at| at + 1));
            let is_done = is_done(&String::from_utf8_lossy(&lines));
            ensure!(is_done || !has_exited, "the shell has exited");
            Ok(is_done)
        });
        let text = String::from_utf8_lossy(&lines).into_owned();
        waited.with_context(|| format!("the terminal has\n{text}"))?;
        self.seen += lines.len();
        Ok(text)
    }

    /// Interrupts the command, if it still runs, and waits for its end.
    pub fn press_ctrl_c(&mut self) -> Result<()> {
        drop(self.shell.stdin.take());
        if self.shell.try_wait()?.is_none() {
            kill_process_group(Pid::from_child(&self.shell), Signal::INT)?;
        }
        wait_uninterrupted("the command ends after Ctrl-C", LIMIT, || {
            Ok(self.shell.try_wait()?.is_some())
        })?;
        Ok(())
    }
}

impl Drop for Terminal {
    /// `cargo xtask up` stops its members only after Ctrl-C. A kill would leave them running.
    fn drop(&mut self) {
        if let Err(error) = self.press_ctrl_c() {
            eprintln!("killing a terminal: {error:#}");
            kill_group(self.shell.id());
            let _ = self.shell.wait();
        }
    }
}
