//! Processes that run in the background, and their log files.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

/// The maximum number of bytes that are read from the end of a log.
const LOG_LIMIT: u64 = 4 << 20;

/// A process in the background. Dropping it kills the process.
#[derive(Debug)]
pub struct Background {
    pub child: Child,
    name: String,
    log: PathBuf,
}

impl Background {
    /// Starts a command. Its output goes to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Background> {
        let name = command.get_program().to_string_lossy().into_owned();
        let output =
            File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn();
        Ok(Background {
            child: child.with_context(|| format!("cannot run {name}"))?,
            name,
            log: log.to_owned(),
        })
    }

    /// Fails if the process has exited.
    pub fn check_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => bail!("{} exited with {status}", self.name),
            None => Ok(()),
        }
    }

    /// The last lines of the process's output.
    pub fn log_tail(&self) -> String {
        last_lines(&self.log, 15)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The last lines of a log file. Empty if the file cannot be read.
pub fn last_lines(log: &Path, count: usize) -> String {
    let text = read_from(log, 0).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let first = lines.len().saturating_sub(count);
    lines.get(first..).unwrap_or_default().join("\n")
}

/// Reads a log file from `offset` to its end, but at most the last [`LOG_LIMIT`] bytes.
pub(crate) fn read_from(log: &Path, offset: u64) -> Result<String> {
    let mut file = File::open(log).with_context(|| format!("cannot read {}", log.display()))?;
    let length = file.metadata()?.len();
    let start = offset.max(length.saturating_sub(LOG_LIMIT));
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(LOG_LIMIT).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_keeps_the_order() {
        let log = std::env::temp_dir().join(format!("harness-log-{}", std::process::id()));
        std::fs::write(&log, "a\nb\nc\n").unwrap();
        let (last, all) = (last_lines(&log, 2), last_lines(&log, 9));
        std::fs::remove_file(&log).unwrap();
        assert_eq!((last.as_str(), all.as_str()), ("b\nc", "a\nb\nc"));
        assert_eq!(last_lines(&log, 2), "");
    }
}
