//! Describes requests for the log: keys, names and sizes, but never a value, password or hash.
//!
//! All types here do their work when they are formatted, so a line that is left out costs nothing.

use std::fmt::{self, Display, Formatter};

use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, request_op::Request,
};

use crate::entry::{self, DecodedCommand};
use crate::{CommittedEntry, EntryPayload, Operation};

/// Longer keys and names are cut.
const TEXT_BYTES: usize = 256;
/// The number of items that are described in each list of a txn, and in a batch.
const ITEMS_MAX: usize = 3;
/// Txns that are nested deeper than this are only named.
const TXN_LEVELS: usize = 2;

/// A key or name as printable ASCII of limited length. Other bytes are escaped, as in `\x00`.
pub struct Text<'a>(pub &'a [u8]);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0.split_at_checked(TEXT_BYTES) {
            Some((start, [_, ..])) => {
                write!(f, "{}… ({} bytes)", start.escape_ascii(), self.0.len())
            }
            _ => self.0.escape_ascii().fmt(f),
        }
    }
}

/// A key, and the end of its range if there is one.
pub struct Keys<'a>(pub &'a [u8], pub &'a [u8]);

impl Display for Keys<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "key:\"{}\"", Text(self.0))?;
        if !self.1.is_empty() {
            write!(f, " range_end:\"{}\"", Text(self.1))?;
        }
        Ok(())
    }
}

pub fn put(f: &mut Formatter<'_>, request: &PutRequest) -> fmt::Result {
    let (keys, size) = (Keys(&request.key, b""), request.value.len());
    write!(f, "{keys} value_size:{size}")?;
    if request.lease != 0 {
        write!(f, " lease:{:x}", request.lease)?;
    }
    Ok(())
}

pub fn range(f: &mut Formatter<'_>, request: &RangeRequest) -> fmt::Result {
    Keys(&request.key, &request.range_end).fmt(f)?;
    for (name, number) in [("limit", request.limit), ("revision", request.revision)] {
        if number != 0 {
            write!(f, " {name}:{number}")?;
        }
    }
    Ok(())
}

pub fn delete(f: &mut Formatter<'_>, request: &DeleteRangeRequest) -> fmt::Result {
    Keys(&request.key, &request.range_end).fmt(f)
}

pub fn txn(f: &mut Formatter<'_>, request: &TxnRequest) -> fmt::Result {
    nested_txn(f, request, TXN_LEVELS)
}

fn nested_txn(f: &mut Formatter<'_>, request: &TxnRequest, levels: usize) -> fmt::Result {
    let Some(levels) = levels.checked_sub(1) else {
        return f.write_str("…");
    };
    f.write_str("compare:<")?;
    list(f, &request.compare, |f, compare| {
        Keys(&compare.key, &compare.range_end).fmt(f)
    })?;
    for (name, operations) in [("success", &request.success), ("failure", &request.failure)] {
        write!(f, "> {name}:<")?;
        list(f, operations, |f, operation| match &operation.request {
            Some(Request::RequestPut(request)) => f.write_str("put ").and(put(f, request)),
            Some(Request::RequestRange(request)) => f.write_str("range ").and(range(f, request)),
            Some(Request::RequestDeleteRange(request)) => {
                f.write_str("delete ").and(delete(f, request))
            }
            Some(Request::RequestTxn(request)) => {
                f.write_str("txn ").and(nested_txn(f, request, levels))
            }
            None => Ok(()),
        })?;
    }
    f.write_str(">")
}

/// Describes the first items, and counts the others.
fn list<T>(
    f: &mut Formatter<'_>,
    items: &[T],
    describe: impl Fn(&mut Formatter<'_>, &T) -> fmt::Result,
) -> fmt::Result {
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            f.write_str(", ")?;
        }
        if at == ITEMS_MAX {
            return write!(f, "{} more", items.len() - at);
        }
        describe(f, item)?;
    }
    Ok(())
}

/// The commands of a batch. Those that can touch many keys come first, then the largest.
pub struct Entries<'a>(pub &'a [CommittedEntry]);

impl Display for Entries<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let decode = |entry: &CommittedEntry| match &entry.payload {
            EntryPayload::Command(bytes) => {
                Some((entry::decode(entry.index, bytes).ok()?, bytes.len()))
            }
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        let mut commands: Vec<_> = self.0.iter().filter_map(decode).collect();
        commands.sort_by_key(|(command, bytes)| {
            std::cmp::Reverse((touches_many_keys(&command.body), *bytes))
        });
        list(f, &commands, |f, (decoded, _)| command(f, decoded))
    }
}

fn touches_many_keys(body: &Body) -> bool {
    match body {
        Body::DeleteRange(request) => !request.range_end.is_empty(),
        Body::Txn(request) => has_range(request),
        Body::LeaseRevoke(_) | Body::Compact(_) => true,
        _ => false,
    }
}

fn has_range(txn: &TxnRequest) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure);
    let mut compares = txn.compare.iter();
    compares.any(|compare| !compare.range_end.is_empty())
        || operations.any(|operation| match &operation.request {
            Some(Request::RequestRange(request)) => !request.range_end.is_empty(),
            Some(Request::RequestDeleteRange(request)) => !request.range_end.is_empty(),
            Some(Request::RequestTxn(request)) => has_range(request),
            Some(Request::RequestPut(_)) | None => false,
        })
}

fn command(f: &mut Formatter<'_>, command: &DecodedCommand) -> fmt::Result {
    write!(f, "{:?}:<", Operation::of(&command.body))?;
    match &command.body {
        Body::Put(request) => put(f, request)?,
        Body::DeleteRange(request) => delete(f, request)?,
        Body::Txn(request) => txn(f, request)?,
        Body::Compact(request) => write!(f, "revision:{}", request.revision)?,
        Body::LeaseGrant(request) => write!(f, "lease:{:x}", request.id)?,
        Body::LeaseRevoke(request) => write!(f, "lease:{:x}", request.id)?,
        // Other commands can contain the hash of a password or token.
        _ => {}
    }
    f.write_str(">")?;
    if command.store != mainstay_mvcc::DEFAULT_STORE {
        write!(f, " store:{}", command.store)?;
    }
    match command.caller.name() {
        Some(name) => write!(f, " user:\"{}\"", Text(name.as_bytes())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use mainstay_auth::Caller;
    use mainstay_ids::MemberId;
    use mainstay_proto::entry::UserAdd;
    use mainstay_proto::etcdserverpb::RequestOp;

    use super::*;

    fn described(bodies: Vec<Body>) -> String {
        let entry = |body| CommittedEntry {
            term: 1,
            index: 1,
            payload: EntryPayload::Command(
                entry::encode(MemberId(1), 1, Caller::Member, 0, body).unwrap(),
            ),
        };
        let entries: Vec<_> = bodies.into_iter().map(entry).collect();
        Entries(&entries).to_string()
    }

    fn put_request(key: &[u8]) -> PutRequest {
        PutRequest {
            key: key.to_vec().into(),
            value: "secret".into(),
            ..Default::default()
        }
    }

    #[test]
    fn keys_are_short_printable_text() {
        assert_eq!(Text(b"a\n\"\0\xff").to_string(), r#"a\n\"\x00\xff"#);
        assert_eq!(Text(&[b'k'; TEXT_BYTES]).to_string().len(), TEXT_BYTES);
        let long = Text(&[b'k'; 5000]).to_string();
        assert_eq!(long, format!("{}… (5000 bytes)", "k".repeat(TEXT_BYTES)));
    }

    #[test]
    fn values_and_hashes_are_left_out() {
        let request = Some(Request::RequestPut(put_request(b"k")));
        let txn = TxnRequest {
            success: vec![RequestOp { request }],
            ..Default::default()
        };
        assert_eq!(
            described(vec![Body::Txn(txn)]),
            r#"Txn:<compare:<> success:<put key:"k" value_size:6> failure:<>>"#
        );
        let user = UserAdd {
            password_hash: "secret".into(),
            ..Default::default()
        };
        assert_eq!(described(vec![Body::UserAdd(user)]), "UserAdd:<>");
    }

    #[test]
    fn the_expensive_command_of_a_batch_comes_first() {
        let mut bodies = vec![Body::Put(put_request(b"k")); 100];
        bodies.push(Body::DeleteRange(DeleteRangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            prev_kv: false,
        }));
        let text = described(bodies);
        let start = r#"DeleteRange:<key:"a" range_end:"b">, Put:<key:"k" value_size:6>, "#;
        assert!(
            text.starts_with(start) && text.ends_with(", 98 more"),
            "{text}"
        );
    }
}
