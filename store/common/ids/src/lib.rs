//! The ids of members, clusters and stores.
//!
//! Messages and files hold the bare numbers. Wrap a number where you decode it, and unwrap it where you encode it.
//! serde does that itself.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The id of a member. It prints in hexadecimal, as in etcd.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId(pub u64);

/// The id of a cluster. It prints in hexadecimal, as in etcd.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub u64);

/// The id of a store inside its cluster. It prints in decimal.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StoreId(pub u64);

impl MemberId {
    /// What etcd's messages hold in place of a member, for example without a leader.
    pub const NONE: MemberId = MemberId(0);
}

/// `Display` and `Debug` have one format, so that an id reads the same in every text.
macro_rules! id {
    ($id:ident, $format:ident) => {
        impl From<u64> for $id {
            fn from(number: u64) -> $id {
                $id(number)
            }
        }

        impl fmt::Display for $id {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::$format::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $id {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

id!(MemberId, LowerHex);
id!(ClusterId, LowerHex);
id!(StoreId, Display);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_and_clusters_print_as_in_etcd() {
        assert_eq!(MemberId(0x8e9e_05c5).to_string(), "8e9e05c5");
        assert_eq!(format!("{:016}", ClusterId(0xc7)), "00000000000000c7");
        assert_eq!(format!("{:?}", [MemberId(10), MemberId::NONE]), "[a, 0]");
        assert_eq!(StoreId(10).to_string(), "10");
    }
}
