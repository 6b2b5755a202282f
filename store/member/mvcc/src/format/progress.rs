//! The progress row: which compacted records are already removed.

use crate::{error::Error, format::revision::NEVER_COMPACTED};

/// How far removal has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Records that were superseded up to this main revision are removed.
    pub superseded_through: i64,
    /// Tombstones below this main revision are removed.
    pub tombstones_below: i64,
}

impl Progress {
    pub fn is_behind(self, other: Progress) -> bool {
        self.superseded_through < other.superseded_through
            || self.tombstones_below < other.tombstones_below
    }

    pub fn encode(&self) -> Vec<u8> {
        [
            self.superseded_through.to_le_bytes(),
            self.tombstones_below.to_le_bytes(),
        ]
        .concat()
    }

    /// A store that was never compacted has no row.
    pub fn decode(row: Option<&[u8]>) -> Result<Progress, Error> {
        let Some(row) = row else {
            return Ok(Progress {
                superseded_through: NEVER_COMPACTED,
                tombstones_below: NEVER_COMPACTED,
            });
        };
        let wrong_length = || Error::corrupt("the progress row has the wrong length");
        let (superseded_through, tombstones_below) =
            row.split_first_chunk::<8>().ok_or_else(wrong_length)?;
        let tombstones_below = <[u8; 8]>::try_from(tombstones_below).map_err(|_| wrong_length())?;
        Ok(Progress {
            superseded_through: i64::from_le_bytes(*superseded_through),
            tombstones_below: i64::from_le_bytes(tombstones_below),
        })
    }
}
