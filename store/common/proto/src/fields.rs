//! Reads the fields of an encoded message without its definition, and without copies.

use prost::encoding::{WireType, decode_key, decode_varint};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wire<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    /// A number of 32 or 64 bits.
    Fixed,
}

#[derive(Debug)]
pub struct Malformed;

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("invalid protobuf")
    }
}

impl std::error::Error for Malformed {}

/// Each field with its number. Ends after an error.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<(u32, Wire<'_>), Malformed>> {
    std::iter::from_fn(move || {
        (!message.is_empty()).then(|| {
            take(&mut message)
                .ok_or(Malformed)
                .inspect_err(|_| message = &[])
        })
    })
}

fn take<'a>(message: &mut &'a [u8]) -> Option<(u32, Wire<'a>)> {
    let (number, kind) = decode_key(message).ok()?;
    let wire = match kind {
        WireType::Varint => Wire::Number(decode_varint(message).ok()?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(message).ok()?).ok()?;
            Wire::Bytes(message.split_off(..length)?)
        }
        WireType::ThirtyTwoBit => message.split_off(..4).and(Some(Wire::Fixed))?,
        WireType::SixtyFourBit => message.split_off(..8).and(Some(Wire::Fixed))?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, wire))
}
