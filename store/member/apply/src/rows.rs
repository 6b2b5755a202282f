//! The metadata rows that the applier writes, in addition to keys and leases. Backup and restore use
//! these rows too.

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::admin::{Stamp, StandbyState};
use mainstay_proto::entry::{Publish, StoreRow};
use prost::Message;

use crate::Error;

/// Rows of alarms: this prefix, then type and member in big-endian. The value is empty.
pub const ALARMS: &[u8] = b"alarm/";
/// Rows of members: this prefix, then the id in big-endian. The value is the encoded [`Publish`].
pub const MEMBERS: &[u8] = b"member/";
/// Rows of removed members: this prefix, then the id in big-endian. The value is empty.
pub const REMOVED: &[u8] = b"removed/";
/// Like [`REMOVED`], for those that were removed by force. Older releases do not write them, so they have the prefix that no hash has.
pub const SPLIT_OFF: &[u8] = b"stamp/split_off/";
/// Row of the cluster version, as text.
pub const CLUSTER_VERSION: &[u8] = b"cluster_version";
/// Row of a downgrade job: the target version as text. Missing if there is no job.
pub const DOWNGRADE: &[u8] = b"downgrade";
/// Rows of the other stores: this prefix, then the id in big-endian. The value is the encoded [`StoreRow`].
pub const STORES: &[u8] = b"store/";
/// Row of the highest id that a store has ever had, in big-endian.
pub const LAST_STORE: &[u8] = b"last_store";
/// Rows of the stores that are or were standbys: this prefix, then the id in big-endian. The value is the encoded
/// [`StandbyState`]. The default store has all these rows.
const STANDBYS: &[u8] = b"standby/";

/// Key of an alarm's row.
pub fn alarm_key(kind: i32, member: MemberId) -> Bytes {
    let mut key = BytesMut::with_capacity(ALARMS.len() + 12);
    key.put_slice(ALARMS);
    key.put_i32(kind);
    key.put_u64(member.0);
    key.freeze()
}

/// Type and member from the key of an alarm's row.
pub fn alarm_of(key: &[u8]) -> Result<(i32, MemberId), Error> {
    let read = || {
        let (kind, member) = key.strip_prefix(ALARMS)?.split_first_chunk::<4>()?;
        let member = <[u8; 8]>::try_from(member).ok()?;
        Some((
            i32::from_be_bytes(*kind),
            MemberId(u64::from_be_bytes(member)),
        ))
    };
    read().ok_or_else(|| corrupt(format!("alarm record {key:02x?} cannot be read")))
}

/// Key and value of a member's row.
pub fn member(published: &Publish) -> (Bytes, Bytes) {
    let key = member_key(MemberId(published.member));
    (key, published.encode_to_vec().into())
}

/// Key of a member's row.
pub fn member_key(id: MemberId) -> Bytes {
    key_with_id(MEMBERS, id.0)
}

/// Key of the row of a removed member.
pub fn removed_key(id: MemberId) -> Bytes {
    key_with_id(REMOVED, id.0)
}

pub(crate) fn split_off_key(id: MemberId) -> Bytes {
    key_with_id(SPLIT_OFF, id.0)
}

/// The member id from the key of a removed member's row.
pub fn removed_of(key: &[u8]) -> Result<MemberId, Error> {
    let id = key.strip_prefix(REMOVED);
    let id = id.and_then(|id| <[u8; 8]>::try_from(id).ok());
    let id = id.ok_or_else(|| corrupt(format!("removal record {key:02x?} cannot be read")))?;
    Ok(MemberId(u64::from_be_bytes(id)))
}

pub(crate) fn store_key(id: StoreId) -> Bytes {
    key_with_id(STORES, id.0)
}

/// The row of a store, and that of the highest id.
pub fn store(row: &StoreRow, last_id: StoreId) -> [(Bytes, Bytes); 2] {
    [
        (store_key(StoreId(row.id)), row.encode_to_vec().into()),
        (Bytes::from_static(LAST_STORE), key_with_id(&[], last_id.0)),
    ]
}

/// Decodes the row of a store. The key is only used in the error.
pub fn store_of(key: &[u8], value: Bytes) -> Result<StoreRow, Error> {
    StoreRow::decode(value).map_err(|error| corrupt(format!("store record {key:02x?}: {error}")))
}

pub fn standby_key(store: StoreId) -> Bytes {
    key_with_id(STANDBYS, store.0)
}

pub fn standby(store: StoreId, state: &StandbyState) -> (Bytes, Bytes) {
    (standby_key(store), state.encode_to_vec().into())
}

/// A store without the row serves.
pub fn standby_of(value: Option<Bytes>) -> Result<StandbyState, Error> {
    StandbyState::decode(value.unwrap_or_default())
        .map_err(|error| corrupt(format!("the state of a standby: {error}")))
}

/// Decodes the row [`LAST_STORE`].
pub fn id_of(value: &[u8]) -> Result<StoreId, Error> {
    let id = value.try_into().map(u64::from_be_bytes).map(StoreId);
    id.map_err(|_| corrupt("the last id of a store cannot be read".to_owned()))
}

/// Key and value of the row of a stamp. Two bytes of the id choose the row, so their number has a limit.
pub fn stamp(stamp: &Stamp) -> (Bytes, Bytes) {
    let key = [
        mainstay_mvcc::UNHASHED_META,
        &(stamp.id as u16).to_be_bytes(),
    ]
    .concat();
    (key.into(), stamp.encode_to_vec().into())
}

fn key_with_id(prefix: &[u8], id: u64) -> Bytes {
    let mut key = BytesMut::with_capacity(prefix.len() + 8);
    key.put_slice(prefix);
    key.put_u64(id);
    key.freeze()
}

/// Decodes a member's row. The key is only used in the error.
pub fn member_of(key: &[u8], value: Bytes) -> Result<Publish, Error> {
    Publish::decode(value).map_err(|error| corrupt(format!("member record {key:02x?}: {error}")))
}

/// Decodes a row with a version.
pub fn version_of(value: &[u8]) -> Result<String, Error> {
    String::from_utf8(value.to_vec()).map_err(|_| corrupt("a version is not UTF-8".to_owned()))
}

fn corrupt(what: String) -> Error {
    Error::Store(mainstay_mvcc::Error::Corrupt { what })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_rows_round_trip_and_truncated_ones_are_refused() {
        let key = alarm_key(2, MemberId(u64::MAX - 1));
        assert_eq!(alarm_of(&key).unwrap(), (2, MemberId(u64::MAX - 1)));
        assert!(alarm_of(&key[..key.len() - 1]).is_err());
        assert!(alarm_of(b"alarm/").is_err());
    }

    #[test]
    fn member_rows_round_trip_and_truncated_ones_are_refused() {
        let published = Publish {
            member: 7,
            name: "a".into(),
            client_urls: vec!["http://a:1".into()],
        };
        let (key, value) = member(&published);
        assert_eq!(member_of(&key, value.clone()).unwrap(), published);
        assert!(member_of(&key, value.slice(..value.len() - 1)).is_err());
        assert!(version_of(&[0xff]).is_err());
    }

    #[test]
    fn removal_rows_round_trip_and_truncated_ones_are_refused() {
        let key = removed_key(MemberId(u64::MAX - 3));
        assert_eq!(removed_of(&key).unwrap(), MemberId(u64::MAX - 3));
        assert!(removed_of(&key[..key.len() - 1]).is_err());
        assert!(removed_of(b"member/12345678").is_err());
    }
}
