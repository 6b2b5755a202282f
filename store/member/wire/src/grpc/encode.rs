//! Encodes messages with their gRPC prefix: the compression flag and the length.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use tonic::{Code, Status};

use super::{Encoding, PREFIX_BYTES, gzip};

/// Encodes a message with its prefix, and compresses it with this encoding. Fails for messages above
/// 4 GiB.
pub fn encode(message: &impl Message, encoding: Encoding) -> Result<Bytes, Status> {
    if encoding == Encoding::Gzip {
        return compress(message.encode_to_vec().into());
    }
    let length = message.encoded_len();
    let prefix = prefix(length)?;
    let mut out = BytesMut::with_capacity(PREFIX_BYTES + length);
    out.put_slice(&prefix);
    message.encode(&mut out).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: error marshalling: {error}"))
    })?;
    Ok(out.freeze())
}

/// The prefix of an uncompressed message.
pub fn prefix(length: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    let [a, b, c, d] = u32::try_from(length)
        .map_err(|_| too_large(length))?
        .to_be_bytes();
    Ok([0, a, b, c, d])
}

/// Compresses a message and adds its prefix.
pub fn compress(message: Bytes) -> Result<Bytes, Status> {
    let mut out = vec![0; PREFIX_BYTES];
    gzip::compress(message, &mut out).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: error compressing: {error}"))
    })?;
    let [_, a, b, c, d] = prefix(out.len() - PREFIX_BYTES)?;
    out.splice(..PREFIX_BYTES, [1, a, b, c, d]);
    Ok(out.into())
}

fn too_large(length: usize) -> Status {
    Status::new(
        Code::ResourceExhausted,
        format!(
            "grpc: trying to send message larger than max ({length} vs. {})",
            u32::MAX
        ),
    )
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::PutRequest;

    use super::*;

    #[test]
    fn the_prefix_has_the_length_of_the_message() {
        let message = PutRequest {
            key: "k".into(),
            ..Default::default()
        };
        let encoded = encode(&message, Encoding::Identity).unwrap();
        assert_eq!(&encoded[..5], &[0, 0, 0, 0, 3]);
        assert_eq!(PutRequest::decode(&encoded[5..]).unwrap(), message);
    }
}
