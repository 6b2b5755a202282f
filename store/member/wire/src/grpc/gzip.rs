//! Compression of messages with gzip.

use std::io::Read;

use bytes::{Buf, Bytes};
use flate2::{Compression, bufread::GzDecoder, bufread::GzEncoder};
use http::{HeaderMap, HeaderValue};
use tonic::{Code, Status};

use crate::shorten::shorten;

/// The value of the header `grpc-encoding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Identity,
    Gzip,
}

/// The value of `grpc-accept-encoding` in responses.
pub const ACCEPTED_ENCODINGS: HeaderValue = HeaderValue::from_static("gzip");

impl Encoding {
    /// Reads the header. Fails with the error of grpc-go if the encoding is not supported.
    pub fn from_headers(headers: &HeaderMap) -> Result<Encoding, Status> {
        match headers.get("grpc-encoding").map(|value| value.as_bytes()) {
            None | Some(b"identity") => Ok(Encoding::Identity),
            Some(b"gzip") => Ok(Encoding::Gzip),
            Some(other) => Err(Status::new(
                Code::Unimplemented,
                format!(
                    "grpc: Decompressor is not installed for grpc-encoding {:?}",
                    shorten(&String::from_utf8_lossy(other))
                ),
            )),
        }
    }

    /// The encoding of the response: that of the request if the client accepts it, otherwise `Identity`.
    pub fn for_response(self, headers: &HeaderMap) -> Encoding {
        if self == Encoding::Identity {
            return self;
        }
        let mut accepted = headers.get_all("grpc-accept-encoding").iter().peekable();
        let header_is_missing = accepted.peek().is_none();
        let mut names = accepted
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','));
        if header_is_missing || names.any(|name| name.trim() == "gzip") {
            self
        } else {
            Encoding::Identity
        }
    }
}

/// Decompresses a message. Fails if the result is longer than `limit` bytes. The limit is needed
/// because a small body can contain a very large message.
pub fn decompress(compressed: &[u8], limit: usize) -> Result<Bytes, Status> {
    decompress_if_short(compressed, limit)?.ok_or_else(|| {
        let text = format!("grpc: message after decompression larger than max {limit}");
        Status::new(Code::ResourceExhausted, text)
    })
}

/// Decompresses a message, or returns `None` if it is longer than `limit` bytes.
pub fn decompress_if_short(compressed: &[u8], limit: usize) -> Result<Option<Bytes>, Status> {
    let mut message = Vec::new();
    let read_limit = limit as u64 + 1;
    let result = GzDecoder::new(compressed)
        .take(read_limit)
        .read_to_end(&mut message);
    if let Err(error) = result {
        let text = format!("grpc: failed to decompress the received message: {error}");
        return Err(Status::new(Code::Internal, text));
    }
    Ok((message.len() <= limit).then(|| message.into()))
}

/// Compresses a message and appends it to `out`.
pub fn compress(message: impl Buf, out: &mut Vec<u8>) -> std::io::Result<()> {
    let reader = std::io::BufReader::new(message.reader());
    GzEncoder::new(reader, Compression::fast()).read_to_end(out)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_the_same_after_compression_and_decompression() {
        let message = Bytes::from(vec![7u8; 100_000]);
        let mut compressed = Vec::new();
        compress(message.clone(), &mut compressed).unwrap();
        assert!(compressed.len() < 1000);
        assert_eq!(decompress(&compressed, 100_000).unwrap(), message);
        let refusal = decompress(&compressed, 99_999).unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
        assert_eq!(decompress(b"junk", 10).unwrap_err().code(), Code::Internal);
    }

    #[test]
    fn responses_are_compressed_if_the_client_accepts_it() {
        let encoding_for = |value: Option<&'static str>| {
            let value = value.map(HeaderValue::from_static);
            let name = http::HeaderName::from_static("grpc-accept-encoding");
            Encoding::Gzip.for_response(&value.map(|value| (name, value)).into_iter().collect())
        };
        assert_eq!(encoding_for(None), Encoding::Gzip);
        assert_eq!(encoding_for(Some("identity, gzip")), Encoding::Gzip);
        assert_eq!(encoding_for(Some("identity,deflate")), Encoding::Identity);
        assert_eq!(encoding_for(Some("")), Encoding::Identity);
        assert_eq!(
            Encoding::Identity.for_response(&HeaderMap::new()),
            Encoding::Identity
        );
    }

    #[test]
    fn an_unknown_encoding_is_refused() {
        let mut headers = HeaderMap::new();
        assert_eq!(
            Encoding::from_headers(&headers).unwrap(),
            Encoding::Identity
        );
        headers.insert("grpc-encoding", "snappy".parse().unwrap());
        let refusal = Encoding::from_headers(&headers).unwrap_err();
        assert_eq!(refusal.code(), Code::Unimplemented);
        assert_eq!(
            refusal.message(),
            "grpc: Decompressor is not installed for grpc-encoding \"snappy\""
        );
    }
}
