//! The applied position. It is written in the same commit as the effects of the entries.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::Error;

/// First byte of the encoding.
const VERSION: u8 = 1;

/// The position of an entry in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub term: u64,
    pub index: u64,
}

/// The last applied entry and the last applied membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedPosition {
    /// `None` before the first entry.
    pub log: Option<LogPosition>,
    /// The last membership: the position of its entry, and its encoded form.
    pub membership: Option<(LogPosition, Bytes)>,
}

impl AppliedPosition {
    /// Format: one version byte, the position of `log`, the position of `membership`, and the encoded
    /// membership. A position is the byte 0 if it is missing. Otherwise it is the byte 1, then term and
    /// index in big-endian.
    pub fn encode(&self) -> Bytes {
        let membership_len = self.membership.as_ref().map_or(0, |(_, bytes)| bytes.len());
        let mut out = BytesMut::with_capacity(35 + membership_len);
        out.put_u8(VERSION);
        put_position(&mut out, self.log);
        put_position(
            &mut out,
            self.membership.as_ref().map(|(position, _)| *position),
        );
        if let Some((_, bytes)) = &self.membership {
            out.put_slice(bytes);
        }
        out.freeze()
    }

    /// Decodes the result of [`AppliedPosition::encode`]. `blob` is `None` if no entry was applied yet.
    pub fn decode(blob: Option<&[u8]>) -> Result<AppliedPosition, Error> {
        let Some(mut blob) = blob else {
            return Ok(AppliedPosition::default());
        };
        let version = blob.try_get_u8().map_err(|_| unreadable("it is empty"))?;
        if version != VERSION {
            return Err(unreadable(&format!("its version is {version}")));
        }
        let log = get_position(&mut blob)?;
        let membership = get_position(&mut blob)?;
        if membership.is_none() && blob.has_remaining() {
            return Err(unreadable("it has extra bytes at the end"));
        }
        let membership = membership.map(|position| (position, Bytes::copy_from_slice(blob)));
        Ok(AppliedPosition { log, membership })
    }

    /// Index of the last applied entry, 0 before the first.
    pub fn index(&self) -> u64 {
        self.log.map_or(0, |position| position.index)
    }

    pub fn term(&self) -> u64 {
        self.log.map_or(0, |position| position.term)
    }
}

fn put_position(out: &mut BytesMut, position: Option<LogPosition>) {
    out.put_u8(u8::from(position.is_some()));
    if let Some(position) = position {
        out.put_u64(position.term);
        out.put_u64(position.index);
    }
}

fn get_position(blob: &mut &[u8]) -> Result<Option<LogPosition>, Error> {
    let cut_short = |_| unreadable("it is cut short");
    match blob.try_get_u8().map_err(cut_short)? {
        0 => Ok(None),
        1 => {
            let term = blob.try_get_u64().map_err(cut_short)?;
            let index = blob.try_get_u64().map_err(cut_short)?;
            Ok(Some(LogPosition { term, index }))
        }
        other => Err(unreadable(&format!("{other} is not a valid flag"))),
    }
}

fn unreadable(what: &str) -> Error {
    Error::State {
        what: what.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_round_trip_and_truncated_ones_are_refused() {
        let position = |term, index| LogPosition { term, index };
        let states = [
            AppliedPosition::default(),
            AppliedPosition {
                log: Some(position(3, u64::MAX)),
                membership: None,
            },
            AppliedPosition {
                log: Some(position(4, 9)),
                membership: Some((position(2, 5), Bytes::from_static(b"members"))),
            },
        ];
        for state in states {
            let blob = state.encode();
            assert_eq!(
                AppliedPosition::decode(Some(&blob)).expect("a valid encoding"),
                state
            );
            let header_len = blob.len() - state.membership.as_ref().map_or(0, |(_, b)| b.len());
            for len in 0..header_len {
                assert!(
                    AppliedPosition::decode(Some(&blob[..len])).is_err(),
                    "{len} bytes"
                );
            }
        }
        assert!(
            AppliedPosition::decode(Some(&[2, 0, 0])).is_err(),
            "an unknown version"
        );
        assert!(
            AppliedPosition::decode(Some(&[1, 0, 0, 7])).is_err(),
            "trailing bytes"
        );
        assert_eq!(AppliedPosition::decode(None).expect("none").index(), 0);
    }
}
