//! Writes etcd's file in either form, from its first byte to its last.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;

use zeekstd::SeekTable;
use zstd_safe::{CCtx, CParameter};

use crate::form::FRAME_MAGIC;
use crate::input::read_table;
use crate::page::PAGE_BYTES;
use crate::{Error, Form, Input, trailer};

/// A reader unpacks a whole frame for each page that it needs, and the pages of etcd's own files have no order.
const FRAME_BYTES: usize = 128 << 10;
/// The pages of a [`crate::Writer`] are read in order. Each frame repeats what its values share, which a store keeps only once.
const ORDERED_FRAME_BYTES: usize = 1 << 20;
/// Higher levels make a backup much slower, and hardly smaller.
const LEVEL: i32 = 1;
/// The two meta pages, which a [`crate::Writer`] knows last.
pub(crate) const START_BYTES: usize = 2 * PAGE_BYTES;

/// The file is valid only after [`Output::finish`].
pub struct Output<W: Write = File> {
    out: W,
    /// Less than one frame.
    pending: Vec<u8>,
    frame_bytes: usize,
    /// `None` for a plain file.
    packer: Option<Packer>,
}

struct Packer {
    context: CCtx<'static>,
    table: SeekTable,
    frame: Vec<u8>,
}

fn zstd_error(code: zstd_safe::ErrorCode) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}

impl Packer {
    fn new() -> io::Result<Packer> {
        let mut context = CCtx::default();
        for parameter in [
            CParameter::CompressionLevel(LEVEL),
            CParameter::ChecksumFlag(true),
        ] {
            context.set_parameter(parameter).map_err(zstd_error)?;
        }
        Ok(Packer {
            context,
            table: SeekTable::new(),
            frame: Vec::new(),
        })
    }

    fn pack(&mut self, content: &[u8]) -> io::Result<&[u8]> {
        self.frame.clear();
        self.frame.reserve(zstd_safe::compress_bound(content.len()));
        let packed = self.context.compress2(&mut self.frame, content);
        self.log(packed.map_err(zstd_error)?, content.len())?;
        Ok(&self.frame)
    }

    fn log(&mut self, frame_bytes: usize, content_bytes: usize) -> io::Result<()> {
        let logged = (self.table).log_frame(frame_bytes as u32, content_bytes as u32);
        logged.map_err(io::Error::other)
    }
}

impl<W: Write> Output<W> {
    pub fn new(out: W, form: Form) -> io::Result<Output<W>> {
        Ok(Output {
            out,
            pending: Vec::new(),
            frame_bytes: FRAME_BYTES,
            packer: (form == Form::Compressed).then(Packer::new).transpose()?,
        })
    }

    /// Begins with space for the meta pages; see [`Output::seal`].
    pub(crate) fn without_start(out: W, form: Form) -> io::Result<Output<W>> {
        let mut output = Output {
            frame_bytes: ORDERED_FRAME_BYTES,
            ..Output::new(out, form)?
        };
        let space = [&header_of_start(form)[..], &[0; START_BYTES]].concat();
        output.out.write_all(&space)?;
        if let Some(packer) = &mut output.packer {
            packer.log(space.len(), START_BYTES)?;
        }
        Ok(output)
    }

    /// Returns the file, which is not synced.
    pub fn finish(mut self) -> io::Result<W> {
        self.end_frame()?;
        if let Some(packer) = self.packer {
            io::copy(&mut packer.table.into_serializer(), &mut self.out)?;
        }
        Ok(self.out)
    }

    fn end_frame(&mut self) -> io::Result<()> {
        match &mut self.packer {
            _ if self.pending.is_empty() => {}
            Some(packer) => self.out.write_all(packer.pack(&self.pending)?)?,
            None => self.out.write_all(&self.pending)?,
        }
        self.pending.clear();
        Ok(())
    }
}

impl<W: Write> Write for Output<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pending.len() == self.frame_bytes {
            self.end_frame()?;
        }
        let (taken, _) = bytes.split_at(bytes.len().min(self.frame_bytes - self.pending.len()));
        self.pending.extend_from_slice(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.end_frame()
    }
}

/// What precedes the meta pages in a frame that stores them as they are (RFC 8878, 3.1.1). So the length of the frame does not
/// depend on them.
fn header_of_start(form: Form) -> Vec<u8> {
    const ONE_SEGMENT_WITH_SHORT_SIZE: u8 = 0x60;
    const SHORT_SIZE: [u8; 2] = (START_BYTES as u16 - 256).to_le_bytes();
    const LAST_RAW_BLOCK: [u8; 4] = ((START_BYTES as u32) << 3 | 1).to_le_bytes();
    let [block @ .., _] = LAST_RAW_BLOCK;
    match form {
        Form::Plain => Vec::new(),
        Form::Compressed => [
            &FRAME_MAGIC[..],
            &[ONE_SEGMENT_WITH_SHORT_SIZE],
            &SHORT_SIZE,
            &block,
        ]
        .concat(),
    }
}

impl Output {
    /// Continues a compressed file after its last frame.
    pub(crate) fn resume(mut file: File) -> Result<Output, Error> {
        let table = read_table(&file)?;
        file.set_len(table.size_comp())?;
        file.seek(SeekFrom::End(0))?;
        let packer = Some(Packer {
            table,
            ..Packer::new()?
        });
        Ok(Output {
            packer,
            ..Output::new(file, Form::Plain)?
        })
    }

    /// Like [`Output::finish`], but first fills in the meta pages, and adds the checksum.
    pub(crate) fn seal(
        mut self,
        start: &[u8],
        mut progress: impl FnMut(u64, u64),
    ) -> Result<File, Error> {
        self.end_frame()?;
        let offset = header_of_start(Form::of_file(&self.out)?).len();
        self.out.write_all_at(start, offset as u64)?;
        let table = self.packer.as_ref().map(|packer| packer.table.clone());
        let written = Input::with_table(&self.out, table)?;
        let checksum = trailer::sum(&written, |read| progress(read, written.bytes()))?;
        self.write_all(&checksum)?;
        Ok(self.finish()?)
    }
}
