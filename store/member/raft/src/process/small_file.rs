//! Small files in the member's directory. After a crash, each has its old or its new content.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

pub use mainstay_durable::write;

const DIGITS: usize = 16;

/// `None` if the file is missing.
pub fn number(path: &Path) -> io::Result<Option<u64>> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(with_path(path, &error)),
    };
    match u64::from_str_radix(text.trim(), 16) {
        Ok(number) if text.trim().len() == DIGITS => Ok(Some(number)),
        _ => Err(with_path(
            path,
            &io::Error::other("it is damaged; remove it, and the member starts without it"),
        )),
    }
}

/// `None` removes the file.
pub fn set_number(path: &Path, number: Option<u64>) -> io::Result<()> {
    let result = match number {
        Some(number) => write(path, format!("{number:0DIGITS$x}\n")),
        None => mainstay_durable::remove(path),
    };
    result.map_err(|error| with_path(path, &error))
}

pub fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
