//! The two forms of a backup file. Only the name chooses the form of a new file, and only the content tells that of an existing one.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::Error;

/// What the name of a compressed backup ends with. `zstd -d` needs it.
pub const COMPRESSED_SUFFIX: &str = ".zst";
/// Each Zstandard frame begins with these bytes. A database begins with the id of its first page, which is 0.
pub(crate) const FRAME_MAGIC: [u8; 4] = zstd_safe::MAGICNUMBER.to_le_bytes();

/// What other tools begin their files with, and the commands that unpack them.
const OTHER_COMPRESSIONS: [(&[u8], &str); 3] = [
    (b"\x1f\x8b", "gunzip"),
    (b"PK\x03\x04", "unzip"),
    // pzstd begins with a skippable frame.
    (b"\x50\x2a\x4d\x18", "zstd -d"),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// etcd's file.
    #[default]
    Plain,
    /// etcd's file in the Zstandard seekable format.
    Compressed,
}

impl Form {
    pub fn of_name(name: impl AsRef<Path>) -> Form {
        let name = name.as_ref().as_os_str().as_encoded_bytes();
        match name.ends_with(COMPRESSED_SUFFIX.as_bytes()) {
            true => Form::Compressed,
            false => Form::Plain,
        }
    }

    /// Fails for a file that another tool has compressed. It would otherwise look damaged.
    pub fn of_file(file: &File) -> Result<Form, Error> {
        let mut start = [0; FRAME_MAGIC.len()];
        match file.read_exact_at(&mut start, 0) {
            Ok(()) if start == FRAME_MAGIC => Ok(Form::Compressed),
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error.into()),
            _ => match OTHER_COMPRESSIONS
                .iter()
                .find(|(magic, _)| start.starts_with(magic))
            {
                Some((_, command)) => Err(Error::OtherCompression(command)),
                None => Ok(Form::Plain),
            },
        }
    }

    /// The end of the names that Mainstay chooses.
    pub fn extension(self) -> &'static str {
        match self {
            Form::Plain => ".db",
            Form::Compressed => ".db.zst",
        }
    }

    /// Splits a name into its stem and the form of its [extension](Form::extension).
    pub fn split(name: &str) -> Option<(&str, Form)> {
        let form = Form::of_name(name);
        Some((name.strip_suffix(form.extension())?, form))
    }
}
