//! Encoding and decoding of log entries.

mod value_reads;

use bytes::Bytes;
use mainstay_auth::Caller;
use mainstay_ids::{MemberId, StoreId};
use mainstay_mvcc::{DEFAULT_STORE, Format};
use mainstay_proto::{
    entry::{
        self, Command,
        command::{Body, Origin},
        store_change::Change,
    },
    etcdserverpb::{TxnRequest, request_op::Request as Op},
};
use prost::Message;

use self::value_reads::ValueReads;
use crate::quota::{self, Quota};
use crate::{ApplyError, Error};

/// The newest format of a [`Command`]. Each command has the oldest one that is enough for it.
pub const FORMAT: u32 = Format::Refills as u32;
const FIRST_FORMAT: u32 = Format::First as u32;

/// One committed entry of the log.
#[derive(Debug, Clone)]
pub struct CommittedEntry {
    pub term: u64,
    pub index: u64,
    pub payload: EntryPayload,
}

#[derive(Debug, Clone)]
pub enum EntryPayload {
    /// The first entry of a new leader. It only changes the applied position.
    Blank,
    /// An encoded [`Command`].
    Command(Bytes),
    /// An encoded membership, stored with the position of its entry.
    Membership(Bytes),
}

/// Maximum nesting depth of a txn, the outer one included. Our decoder allows messages 100 levels
/// deep, and each nested txn needs two levels. An entry that cannot be decoded would stop every
/// member.
pub const TXN_DEPTH_MAX: usize = 40;

/// Encodes a command entry. Every proposer must use this function: it sets the format and refuses
/// commands that the apply thread could not decode ([`ApplyError::TooDeep`]).
///
/// `request_number` is the number under which the request is registered in [`crate::Waiters`].
/// `quota` is the quota of the proposer; 0 and negative values have the same meaning as in
/// [`crate::ApplyOptions`]. All members use this quota for this command.
pub fn encode(
    proposer: MemberId,
    request_number: u64,
    caller: Caller,
    quota: i64,
    body: Body,
) -> Result<Bytes, ApplyError> {
    encode_for(DEFAULT_STORE, proposer, request_number, caller, quota, body)
}

/// Like [`encode`], for the store with this id.
pub fn encode_for(
    store: StoreId,
    proposer: MemberId,
    request_number: u64,
    caller: Caller,
    quota: i64,
    body: Body,
) -> Result<Bytes, ApplyError> {
    if let Body::Txn(txn) = &body
        && !nests_within(txn, TXN_DEPTH_MAX)
    {
        return Err(ApplyError::TooDeep);
    }
    let command = Command {
        format: format_of(store, &body) as u32,
        store: store.0,
        proposer: proposer.0,
        request: request_number,
        origin: origin(caller),
        quota: quota::for_entry(quota),
        body: Some(body),
    };
    Ok(Bytes::from(command.encode_to_vec()))
}

/// An older release would ignore the fields that it does not know, such as the id of the store.
fn format_of(store: StoreId, body: &Body) -> Format {
    match body {
        Body::Replay(_) => Format::Standbys,
        Body::StoreChange(request) => match request.change {
            Some(
                Change::OpenRaised(_)
                | Change::RaiseRevisions(_)
                | Change::RaiseAuthRevision(_)
                | Change::BeginRefill(_)
                | Change::FinishRefill(_),
            ) => Format::Refills,
            Some(Change::SetStandby(_) | Change::DeleteStandby(_)) => Format::Standbys,
            Some(Change::FinishRestore(finish)) if finish.standby => Format::Standbys,
            _ => Format::Stores,
        },
        _ if store != DEFAULT_STORE => Format::Stores,
        _ => Format::First,
    }
}

fn origin(caller: Caller) -> Option<Origin> {
    match caller {
        Caller::Unauthenticated => None,
        Caller::Member => Some(Origin::Member(entry::Member {})),
        Caller::User { name, revision } => Some(Origin::Caller(entry::Caller {
            user: name,
            auth_revision: revision,
        })),
    }
}

/// An entry without an origin gets the caller with the fewest permissions: an unauthenticated one.
fn caller(origin: Option<Origin>) -> Caller {
    match origin {
        None => Caller::Unauthenticated,
        Some(Origin::Member(_)) => Caller::Member,
        Some(Origin::Caller(caller)) => Caller::User {
            name: caller.user,
            revision: caller.auth_revision,
        },
    }
}

/// Whether the apply thread can decode these bytes. A leader checks this before it appends an entry
/// from another member, because an entry that cannot be decoded stops every member.
pub fn can_decode(bytes: &Bytes) -> bool {
    decode(0, bytes).is_ok()
}

fn nests_within(txn: &TxnRequest, levels: usize) -> bool {
    levels > 0
        && txn
            .success
            .iter()
            .chain(&txn.failure)
            .all(|op| match &op.request {
                Some(Op::RequestTxn(inner)) => nests_within(inner, levels - 1),
                _ => true,
            })
}

/// Decoded entries, ready for [`crate::Applier::apply_decoded`]. Their indices are not checked yet.
pub struct DecodedEntries {
    pub(crate) entries: Vec<DecodedEntry>,
}

pub(crate) struct DecodedEntry {
    pub term: u64,
    pub index: u64,
    pub payload: Payload,
}

pub(crate) enum Payload {
    Blank,
    Command(DecodedCommand),
    Membership(Bytes),
}

impl DecodedEntries {
    /// # Errors
    /// If an entry cannot be decoded. The member must stop after this error.
    pub fn of(entries: &[CommittedEntry]) -> Result<DecodedEntries, Error> {
        let mut decoded = DecodedEntries {
            entries: Vec::with_capacity(entries.len()),
        };
        for entry in entries {
            let payload = match &entry.payload {
                EntryPayload::Blank => Payload::Blank,
                EntryPayload::Membership(bytes) => Payload::Membership(bytes.clone()),
                EntryPayload::Command(bytes) => Payload::Command(decode(entry.index, bytes)?),
            };
            decoded.entries.push(DecodedEntry {
                term: entry.term,
                index: entry.index,
                payload,
            });
        }
        Ok(decoded)
    }

    /// The keys whose values these entries might read. `want_prev` selects the keys whose previous
    /// values watchers need.
    pub(crate) fn value_reads(
        &self,
        want_prev: Option<mainstay_mvcc::KeyFilter>,
        is_awaited: impl Fn(&DecodedCommand) -> bool,
    ) -> Vec<&Bytes> {
        let mut reads = ValueReads {
            want_prev,
            is_awaited: false,
            keys: Vec::new(),
        };
        for entry in &self.entries {
            if let (Payload::Command(command), DEFAULT_STORE) = (&entry.payload, entry.store()) {
                reads.is_awaited = is_awaited(command);
                reads.add_command(&command.body);
            }
        }
        reads.keys
    }
}

impl DecodedEntry {
    pub fn store(&self) -> StoreId {
        match &self.payload {
            Payload::Command(command) => command.store,
            Payload::Blank | Payload::Membership(_) => DEFAULT_STORE,
        }
    }

    /// Whether the entry may change what a client is allowed to do.
    pub fn changes_permissions(&self) -> bool {
        let Payload::Command(command) = &self.payload else {
            return false;
        };
        match command.body {
            Body::AuthEnable(_)
            | Body::AuthDisable(_)
            | Body::UserAdd(_)
            | Body::UserChangePassword(_)
            | Body::UserDelete(_)
            | Body::UserGrantRole(_)
            | Body::UserRevokeRole(_)
            | Body::RoleAdd(_)
            | Body::RoleDelete(_)
            | Body::RoleGrantPermission(_)
            | Body::RoleRevokePermission(_) => true,
            Body::Put(_)
            | Body::DeleteRange(_)
            | Body::Txn(_)
            | Body::Compact(_)
            | Body::LeaseGrant(_)
            | Body::LeaseRevoke(_)
            | Body::Alarm(_)
            | Body::Stamp(_)
            | Body::Replay(_)
            | Body::Publish(_)
            | Body::ClusterVersion(_)
            | Body::Downgrade(_)
            | Body::StoreChange(_)
            | Body::Authenticate(_) => false,
        }
    }
}

/// A decoded command entry.
pub(crate) struct DecodedCommand {
    /// Whether a request waits for the reply on this member. Otherwise apply reads nothing that only the reply needs.
    pub is_awaited: bool,
    /// The member that received the request.
    pub proposer: MemberId,
    /// The number that the proposer gave to the request.
    pub request_number: u64,
    pub caller: Caller,
    /// `None` if the entry has no quota.
    pub quota: Option<Quota>,
    pub store: StoreId,
    pub body: Body,
}

/// Decodes a command. Every error stops the member: skipping an entry that the others apply would
/// make this member differ from them forever.
pub(crate) fn decode(index: u64, bytes: &Bytes) -> Result<DecodedCommand, Error> {
    let command =
        Command::decode(bytes.clone()).map_err(|source| Error::Undecodable { index, source })?;
    if !(FIRST_FORMAT..=FORMAT).contains(&command.format) {
        return Err(Error::UnknownFormat {
            index,
            format: command.format,
        });
    }
    let Command {
        proposer,
        request: request_number,
        origin,
        quota,
        store,
        body,
        ..
    } = command;
    let body = body.ok_or(Error::UnknownCommand { index })?;
    Ok(DecodedCommand {
        is_awaited: false,
        proposer: MemberId(proposer),
        request_number,
        caller: caller(origin),
        quota: (quota != 0).then(|| Quota::new(quota)),
        store: StoreId(store),
        body,
    })
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{PutRequest, RequestOp};

    use super::*;

    /// A put inside `levels` txns.
    fn nested(levels: usize) -> TxnRequest {
        let put = Op::RequestPut(PutRequest::default());
        let mut txn = TxnRequest::default();
        txn.success.push(RequestOp { request: Some(put) });
        for _ in 1..levels {
            let inner = RequestOp {
                request: Some(Op::RequestTxn(txn)),
            };
            txn = TxnRequest {
                failure: vec![inner],
                ..TxnRequest::default()
            };
        }
        txn
    }

    #[test]
    fn the_deepest_txn_that_can_be_proposed_can_be_decoded() {
        let deepest = encode(
            MemberId(1),
            2,
            Caller::Member,
            0,
            Body::Txn(nested(TXN_DEPTH_MAX)),
        )
        .expect("within the limit");
        assert!(decode(9, &deepest).is_ok());
        let deeper = encode(
            MemberId(1),
            2,
            Caller::Member,
            0,
            Body::Txn(nested(TXN_DEPTH_MAX + 1)),
        );
        assert_eq!(deeper, Err(ApplyError::TooDeep));
        assert!(can_decode(&deepest) && !can_decode(&Bytes::from_static(b"\xff")));
    }

    #[test]
    fn a_stored_stamp_may_follow_a_list_of_alarms() {
        let stamp = Body::Stamp(mainstay_proto::admin::Stamp { id: 7, number: 8 });
        let list = encode(
            MemberId(1),
            2,
            Caller::Member,
            0,
            Body::Alarm(Default::default()),
        );
        let mut bytes = list.unwrap().to_vec();
        stamp.encode(&mut bytes);
        assert_eq!(decode(9, &bytes.into()).unwrap().body, stamp);
    }

    #[test]
    fn the_caller_survives_encoding() {
        let callers = [
            Caller::Unauthenticated,
            Caller::Member,
            Caller::User {
                name: "alice".into(),
                revision: 7,
            },
        ];
        for caller in callers {
            let body = Body::Put(PutRequest::default());
            let bytes = encode(MemberId(1), 2, caller.clone(), 0, body).expect("a command");
            assert_eq!(decode(9, &bytes).expect("valid bytes").caller, caller);
        }
    }

    #[test]
    fn an_entry_that_cannot_be_decoded_is_an_error() {
        let good = encode(
            MemberId(1),
            2,
            Caller::Member,
            0,
            Body::Put(PutRequest::default()),
        )
        .expect("a put");
        assert!(decode(9, &good).is_ok());
        let truncated = good.slice(..good.len() - 1);
        assert!(matches!(
            decode(9, &truncated),
            Err(Error::Undecodable { index: 9, .. })
        ));
        let newer = Command {
            format: 5,
            ..Command::decode(good).expect("valid bytes")
        };
        let newer = Bytes::from(newer.encode_to_vec());
        assert!(matches!(
            decode(9, &newer),
            Err(Error::UnknownFormat { format: 5, .. })
        ));
        let empty = Command {
            format: FORMAT,
            ..Command::default()
        }
        .encode_to_vec();
        assert!(matches!(
            decode(9, &empty.into()),
            Err(Error::UnknownCommand { .. })
        ));
    }
}
