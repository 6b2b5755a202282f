//! Runs other programs and collects their output.

use std::io::Write;
use std::iter;
use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};

use anyhow::{Context, Result, bail};

/// The output of a finished program.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    pub fn success(&self) -> bool {
        self.status.success()
    }

    pub fn code(&self) -> Option<i32> {
        self.status.code()
    }

    /// The standard output. If the program failed, returns an error that contains the program's stderr.
    pub fn into_stdout(self, command: &Command) -> Result<String> {
        if !self.success() {
            let (line, status) = (describe(command), self.status);
            bail!("{line} exited with {status}: {}", self.stderr);
        }
        Ok(self.stdout)
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> CommandOutput {
        CommandOutput {
            status: output.status,
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        }
    }
}

/// The program and its arguments, for messages.
pub fn describe(command: &Command) -> String {
    let words = iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    words.join(" ")
}

/// Removes all `ETCD*` environment variables from a command: etcd, Mainstay and etcdctl read them as flags.
pub fn remove_etcd_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCD") {
            command.env_remove(name);
        }
    }
}

/// Runs a command with `input` as its standard input.
pub fn run(command: &mut Command, input: &str) -> Result<CommandOutput> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", describe(command)))?;
    let mut pipe = child.stdin.take().context("the program has no input")?;
    // Write on another thread: a program whose output pipe is full does not read its input.
    let text = input.to_owned();
    let writer = std::thread::spawn(move || pipe.write_all(text.as_bytes()));
    let output = child.wait_with_output()?;
    // Writing fails if the program exits early. The exit status shows whether the early exit is an error.
    let _ = writer.join();
    Ok(output.into())
}

/// Runs a command and returns its standard output. If the command fails, the error contains the command's stderr.
pub fn output(command: &mut Command) -> Result<String> {
    run(command, "")?.into_stdout(command)
}

/// Copies a directory as an administrator would. `to` becomes the copy, and sparse files stay sparse.
pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    let mut cp = Command::new("cp");
    output(cp.args(["-a", "--sparse=always", "-T"]).args([from, to])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_contains_the_status_and_the_standard_error() {
        let mut failing = Command::new("sh");
        let error = output(failing.args(["-c", "echo reason >&2; exit 3"])).unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains("exit status: 3") && text.ends_with(": reason"),
            "{text}"
        );
    }

    #[test]
    fn a_long_input_reaches_the_program() {
        let input = "x".repeat(1 << 20);
        let copy = run(&mut Command::new("cat"), &input).unwrap();
        assert!(copy.success() && copy.stdout == input);
    }
}
