//! The standard input and output, and the file name `-` that stands for them.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Read, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::{PathBufValueParser, TypedValueParser};

use crate::Usage;

/// Prints to the standard output. A closed pipe is no error.
pub fn print(text: impl Display) -> Result<()> {
    let mut out = io::stdout().lock();
    ignore_closed_pipe(
        write!(out, "{text}")
            .and_then(|()| out.flush())
            .map_err(Into::into),
    )
}

/// For work whose output may go to `head`.
pub fn ignore_closed_pipe(outcome: Result<()>) -> Result<()> {
    match outcome {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(ErrorKind::BrokenPipe) => {
            Ok(())
        }
        outcome => outcome,
    }
}

pub fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Parses a path for which the standard input and output cannot stand, such as a directory.
pub fn named_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match is_dash(&path) {
        true => {
            Err("the standard input or output cannot be used here; for the name `-`, write `./-`")
        }
        false => Ok(path),
    })
}

/// Reserves the standard input for `purpose`, such as `--password-file`. A second reader would get nothing, so it fails.
pub fn input(purpose: &'static str) -> Result<io::Stdin> {
    static READER: OnceLock<&str> = OnceLock::new();
    if READER.set(purpose).is_err() {
        let first = READER.get_or_init(|| purpose);
        bail!(Usage(format!(
            "{first} and {purpose} cannot both come from the standard input"
        )));
    }
    Ok(io::stdin())
}

/// Opens a file, or the standard input for `-`.
pub fn open(path: &Path, purpose: &'static str) -> Result<Box<dyn Read>> {
    Ok(match is_dash(path) {
        true => Box::new(input(purpose)?),
        false => Box::new(File::open(path)?),
    })
}

/// The standard output, for a file that is not text.
pub struct BinaryOutput(io::Stdout);

impl BinaryOutput {
    /// `content` is a noun with its article, such as `a backup`.
    pub fn new(content: &str) -> Result<BinaryOutput> {
        let out = io::stdout();
        ensure!(
            !out.is_terminal(),
            Usage(format!(
                "{content} is not for a terminal: send it into a file or a pipe"
            ))
        );
        Ok(BinaryOutput(out))
    }

    pub fn send(self, mut file: &File) -> Result<()> {
        file.rewind()?;
        self.send_with(|out| Ok(io::copy(&mut file, out).map(drop)?))
    }

    /// A closed pipe is an error, because the reader has an incomplete file.
    pub fn send_with(mut self, write: impl FnOnce(&mut io::Stdout) -> Result<()>) -> Result<()> {
        write(&mut self.0)
            .and_then(|()| Ok(self.0.flush()?))
            .context("cannot write to the standard output")
    }
}

/// Prints the message about a written file. It goes to the standard error if the file is the standard output.
pub fn report_written(file: &Path, message: impl Display) -> Result<()> {
    match is_dash(file) {
        true => Ok(write!(io::stderr(), "{message}")?),
        false => print(message),
    }
}
