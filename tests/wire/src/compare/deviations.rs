//! The intended differences between Mainstay and etcd. Each item gives the reason for the difference, and says how the tests
//! avoid it. "The generator" creates the random requests of the suite `random`. Apart from these differences, the tests ignore
//! only ids, terms, sizes and times (see `normalise`).
//!
//! - **Range with a limit, sort order NONE and a sort target other than KEY**: etcd applies the limit in
//!   key order before it sorts, so the result does not have the smallest values. The generator drops the
//!   limit.
//! - **RangeStream of more than ten records with sort order NONE and a sort target other than KEY**: etcd
//!   sorts each chunk and continues after its last record, so some records are repeated and others
//!   missing. The generator drops the sort target, and the suite `script` sorts at most ten records.
//! - **The lease in a keys-only range**: etcd 3.7 leaves it out, unlike 3.6. The tests remove it, and the suite `client-expectations`
//!   checks it.
//! - **Txn nested more than 40 levels deep**: the protobuf library decodes at most 100 nested messages,
//!   and every member must be able to decode the log entry. The tests send 40 levels, which both servers accept, and 129
//!   levels, which both refuse.
//! - **The order of records with equal sort values**: etcd's sort is not stable, so the order of these
//!   records is not defined. The tests sort them by key. If the limit may have removed some of these records, the tests
//!   compare only the sort value.
//! - **A txn comparison with an unknown result or target**: etcd treats it as true and runs the success branch.
//!   The generator does not send it.
//! - **Alarm with an unknown action**: it crashes the etcd process that serves it. The generator does not
//!   send it.
//! - **MemberUpdate with invalid URLs**: etcd commits them, and all other members panic at each start.
//!   The generator does not send it.
//! - **The id of a watch that a compaction has cancelled**: etcd keeps the id registered. So the id cannot be reused, and
//!   the stream gets no progress responses. The tests do not cancel or reuse the id, and request no progress on that stream.
//! - **Watch id -1 chosen by the client**: etcd also uses -1 in progress responses, and when it refuses to create a watch.
//!   The generator does not send it.
//! - **A txn that deletes all keys from a start key to the end (`--from-key`), and then puts one of them
//!   with ignore_value or ignore_lease**: it crashes etcd on every member, and again at each start. The
//!   generator sends no such put in a txn with a delete.
//! - **Compact and HashKV at the revision of a txn with a delete and a put**: the txn deletes with `--from-key` and then
//!   puts one of the deleted keys. etcd treats this key as deleted. It removes the new record and crashes at the next read.
//!   The tests send neither Compact nor HashKV for such a revision.
//! - **HashKV(0) after Compact(0)**: etcd returns the hash that it stored for the compaction at 0.
//!   This happens only if Compact(0) is the first compaction of the store. The generator avoids that.
//! - **The permission check if `range_end <= key` (an empty range)**: both servers refuse the request if the user has no
//!   permission for the key. If the user has a permission for the key, the servers can differ. In etcd, the result then
//!   depends on the user's other permissions. Mainstay allows the request only if the first key of the permitted range is
//!   less than `range_end`. The tests use only users without a permission for the key.
//! - **Error texts for messages that cannot be decoded**: the texts come from the protobuf library. Only
//!   the codes are compared.
