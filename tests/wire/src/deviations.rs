//! Behaviour of etcd that Mainstay intentionally does not copy, why, and how this suite handles it. Apart
//! from these differences, the suite ignores only ids, terms, sizes and times (see `normalise`).
//!
//! - **Range with limit, a sort target other than KEY and sort order NONE**: etcd applies the limit in
//!   key order before it sorts, so the result does not have the smallest values. The generator drops the
//!   limit.
//! - **RangeStream of more than ten records with a sort target other than KEY and sort order NONE**: etcd
//!   sorts each chunk and continues after its last record, so some records are repeated and others
//!   missing. The generator drops the sort target; the suite `script` uses ten records.
//! - **Txn nested more than 40 levels deep**: the protobuf library decodes at most 100 nested messages,
//!   and every member must be able to decode the log entry. The suite sends 40 levels, which both servers
//!   accept, and 129 levels, which both refuse.
//! - **The order of records with equal sort values**: etcd's sort is not stable, so the order of these
//!   records is not defined. The suite sorts them by key. If the limit may have removed some of them, it
//!   compares only the sort value of these records.
//! - **Compare with an unknown result or target**: etcd treats it as true and runs the success branch.
//!   The generator does not send it.
//! - **Alarm with an unknown action**: it crashes the etcd process that serves it. The generator does not
//!   send it.
//! - **MemberUpdate with invalid URLs**: etcd commits them, and all other members panic at each start.
//!   The generator does not send it.
//! - **A watch id that a compaction cancelled**: etcd keeps it registered: the id cannot be reused, and
//!   the stream gets no progress responses. The suite does not cancel or reuse the id, and requests no
//!   progress on that stream.
//! - **Watch id -1 chosen by the client**: refused creates and progress responses also use -1. The
//!   generator does not send it.
//! - **A txn that deletes all keys from a start key to the end (`--from-key`), and then puts one of them
//!   with ignore_value or ignore_lease**: it crashes etcd on every member, and again at each start. The
//!   generator sends no such put in a txn with a delete.
//! - **Compact and HashKV at a revision whose txn deleted all keys from a start key to the end, and then
//!   put one of them again**: etcd treats the key as deleted at this revision: it removes the new record
//!   and crashes at the next read. The suite sends neither Compact nor HashKV for such a revision.
//! - **HashKV(0) after Compact(0)**: etcd returns the hash that it stored for the compaction at 0.
//!   Only the suite `script` sends Compact(0) to a store without compactions.
//! - **The permission check of a request for an empty range, whose end is not after its key**: both servers
//!   refuse the request if the user has no permission for the key. If the user has one, etcd allows the
//!   request, but its search can miss this permission if the user has other permissions too. Mainstay
//!   allows the request only if this permission begins before the end of the range. The suite compares
//!   only users without a permission for the key.
//! - **Error texts for messages that cannot be decoded**: the texts come from the protobuf library. Only
//!   the codes are compared.
