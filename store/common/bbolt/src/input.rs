//! Reads any part of etcd's file from a backup of either form.

mod frames;

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::sync_channel;
use std::thread;

use zeekstd::SeekTable;

use self::frames::Frames;
pub(crate) use self::frames::read_table;
use crate::meta::Meta;
use crate::{Error, Form, trailer};

/// Bytes read at a time.
const PART_BYTES: usize = 512 << 10;
const PARTS_AHEAD: usize = 4;

pub struct Input {
    file: File,
    /// `None` for a plain file.
    frames: Option<Frames>,
    bytes: u64,
}

impl Input {
    pub fn open(file: &File) -> Result<Input, Error> {
        if Form::of_file(file)? == Form::Plain {
            return Input::with_table(file, None);
        }
        let input = Input::with_table(file, Some(read_table(file)?))?;
        // A few kilobytes can unpack to gigabytes. So nobody may read more than the database needs.
        let declared = Meta::newest(&input)?.bytes();
        if trailer::database_bytes(input.bytes) > declared {
            return Err(Error::damaged(format!(
                "it unpacks to {} bytes, but its header declares only {declared}. If it is a copy of etcd's database file, first \
                 unpack it with `zstd -d`",
                input.bytes
            )));
        }
        Ok(input)
    }

    /// A plain file has no table.
    pub(crate) fn with_table(file: &File, table: Option<SeekTable>) -> Result<Input, Error> {
        Ok(Input {
            file: file.try_clone()?,
            bytes: match &table {
                Some(table) => table.size_decomp(),
                None => file.metadata()?.len(),
            },
            frames: table.map(Frames::new),
        })
    }

    /// The length of etcd's file, with its checksum if it has one.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), Error> {
        match &self.frames {
            Some(frames) => frames.read_exact_at(&self.file, buffer, offset),
            None => Ok(self.file.read_exact_at(buffer, offset)?),
        }
    }

    /// Passes the first `length` bytes to `take`, in parts. Another thread reads and unpacks the next ones meanwhile.
    pub(crate) fn read_parts(
        &self,
        length: u64,
        mut take: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut parts = (0..length).step_by(PART_BYTES).map(|offset| {
            let mut part = vec![0; (length - offset).min(PART_BYTES as u64) as usize];
            self.read_exact_at(&mut part, offset).map(|()| part)
        });
        if length <= (PARTS_AHEAD * PART_BYTES) as u64 {
            return parts.try_for_each(|part| take(&part?));
        }
        thread::scope(|scope| {
            // After an error the receiver is dropped, which ends the thread.
            let (sender, receiver) = sync_channel(PARTS_AHEAD);
            let read = move || parts.try_for_each(|part| sender.send(part));
            thread::Builder::new().spawn_scoped(scope, read)?;
            receiver.into_iter().try_for_each(|part| take(&part?))
        })
    }

    /// Writes etcd's file.
    pub fn copy_to(&self, out: &mut impl Write) -> Result<(), Error> {
        self.read_parts(self.bytes, |part| Ok(out.write_all(part)?))
    }
}
