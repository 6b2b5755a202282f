//! The row keys in etcd's bbolt bucket `key`. Each consists of the main revision, `_`, the sub revision,
//! and `t` if the row is a tombstone.

use crate::Error;

const SEPARATOR: u8 = b'_';
const TOMBSTONE: u8 = b't';

/// The decoded key of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Revision {
    pub main: i64,
    pub sub: i64,
    pub tombstone: bool,
}

impl Revision {
    pub fn read(key: &[u8]) -> Result<Revision, Error> {
        let read = || {
            let (main, rest) = key.split_first_chunk::<8>()?;
            let (&[separator], rest) = rest.split_first_chunk::<1>()?;
            let (sub, mark) = rest.split_first_chunk::<8>()?;
            let tombstone = match mark {
                [] => false,
                [TOMBSTONE] => true,
                _ => return None,
            };
            let (main, sub) = (i64::from_be_bytes(*main), i64::from_be_bytes(*sub));
            (separator == SEPARATOR && main >= 0 && sub >= 0).then_some(Revision {
                main,
                sub,
                tombstone,
            })
        };
        read().ok_or_else(|| Error::damaged("the key of a row is not a revision"))
    }

    pub fn encode(self) -> Vec<u8> {
        let mut key = self.main.to_be_bytes().to_vec();
        key.push(SEPARATOR);
        key.extend_from_slice(&self.sub.to_be_bytes());
        key.extend(self.tombstone.then_some(TOMBSTONE));
        key
    }

    /// Encodes a main revision for the bucket `meta`.
    pub fn encode_main(main: i64) -> Vec<u8> {
        let (sub, tombstone) = (0, false);
        Revision {
            main,
            sub,
            tombstone,
        }
        .encode()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_revisions_are_decoded() {
        let key = Revision::encode_main(7);
        let read = Revision::read(&key).unwrap();
        assert_eq!((read.main, read.sub, read.tombstone), (7, 0, false));
        let marked = [key.as_slice(), b"t"].concat();
        assert!(Revision::read(&marked).unwrap().tombstone);
        for invalid in [
            key[..16].to_vec(),
            [key.as_slice(), b"x"].concat(),
            [marked.as_slice(), b"t"].concat(),
            Revision::encode_main(-1),
            key.iter().map(|byte| byte & !0x5f).collect(),
        ] {
            assert!(Revision::read(&invalid).is_err(), "{invalid:?}");
        }
    }
}
