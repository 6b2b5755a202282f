//! A compressed backup as a member sends it in one pass.
//!
//! The meta pages depend on the last page, and the checksum depends on the meta pages. So the stream is a compressed file with
//! zeros in place of the meta pages and without a checksum, followed by the meta pages. The receiver completes the file.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;

use crate::form::FRAME_MAGIC;
use crate::output::START_BYTES;
use crate::{Db, Error, Form, Output, Writer};

pub fn begin<W: Write>(out: W) -> Result<Writer<Output<W>>, Error> {
    let output = Output::without_start(out, Form::Compressed)?;
    Ok(Writer::after_meta_pages(output))
}

pub fn finish<W: Write>(writer: Writer<Output<W>>) -> Result<W, Error> {
    let (output, layout) = writer.finish_stream()?;
    let mut out = output.finish()?;
    out.write_all(&layout.meta_pages())?;
    Ok(out)
}

/// Whether a stream that begins with these bytes is packed. etcd sends the plain file instead.
pub fn is_start(bytes: &[u8]) -> bool {
    bytes.starts_with(&FRAME_MAGIC)
}

/// Turns a file with a whole stream into a backup. That reads the file once, and verifies the checksum of each frame. `progress`
/// is as in [`Writer::finish_with_progress`].
pub fn complete(file: &File, progress: impl FnMut(u64, u64)) -> Result<(), Error> {
    let mut start = [0; START_BYTES];
    let bytes = file.metadata()?.len().checked_sub(START_BYTES as u64);
    let bytes = bytes.ok_or_else(|| Error::damaged("it ends too early"))?;
    file.read_exact_at(&mut start, bytes)?;
    file.set_len(bytes)?;
    Output::resume(file.try_clone()?)?.seal(&start, progress)?;
    Db::open(file).map(drop)
}
