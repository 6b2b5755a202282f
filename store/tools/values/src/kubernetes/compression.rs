//! The frame in which an API server stores a compressed object, since Kubernetes 1.38.

use std::io::Read as _;

use anyhow::{Context as _, Result, bail, ensure};
use flate2::bufread::DeflateDecoder;

pub const PREFIX: &[u8] = b"\0k8s";
const STORED: u8 = 0;
const DEFLATE: u8 = 1;
/// The format has three bytes for the length, with seven bits each.
const INFLATED_MAX: usize = 1 << 21;

/// The prefix is followed by the algorithm, the CRC32C of all other bytes, and the body.
pub fn unpack(frame: &[u8]) -> Result<Vec<u8>> {
    let (head @ [.., algorithm], rest) = frame.split_first_chunk::<5>().context("it is cut off")?;
    let (checksum, mut body) = rest.split_first_chunk().context("it is cut off")?;
    let expected = crc32c::crc32c_append(crc32c::crc32c(head), body);
    ensure!(*checksum == expected.to_le_bytes(), "its checksum is wrong");
    match *algorithm {
        STORED => return Ok(body.to_vec()),
        DEFLATE => {}
        other => bail!("this release does not know algorithm {other}"),
    }
    let length = prost::decode_length_delimiter(&mut body)?;
    ensure!(length <= INFLATED_MAX, "it has more than 2 MiB");
    let mut plain = Vec::new();
    let mut inflated = DeflateDecoder::new(body).take(length as u64 + 1);
    inflated.read_to_end(&mut plain)?;
    ensure!(plain.len() == length, "its length is wrong");
    Ok(plain)
}
