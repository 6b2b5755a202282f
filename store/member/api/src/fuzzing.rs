//! Gives `tests/fuzz` access to the parsers of this crate. The functions are not generic, so that their
//! code is compiled here, with the fuzzer's coverage counters.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use mainstay_admission::RefusalCounters;
use mainstay_wire::budget::{Budget, ConnectionState};
use mainstay_wire::json::object_splitter::ObjectSplitter;
use mainstay_wire::socket::Socket;
use tokio::io::AsyncRead;

/// The socket of an authenticated client, as hyper reads it.
pub fn client_socket(received: &mut (dyn AsyncRead + Unpin)) -> Box<dyn AsyncRead + Unpin + '_> {
    static BUDGET: LazyLock<Arc<Budget>> =
        LazyLock::new(|| Budget::new(RefusalCounters::default()));
    let connection = ConnectionState::new(BUDGET.clone());
    connection.mark_authenticated();
    let io = tokio::io::join(received, tokio::io::sink());
    Box::new(Socket::new(io, connection, Duration::from_secs(3600)))
}

/// Splits a text that arrives in pieces of `piece_bytes`. Returns each object with the number of its
/// elements, and the error after the last object.
pub fn split_json(
    text: &[u8],
    piece_bytes: usize,
    limit: usize,
) -> (Vec<(Bytes, usize)>, Option<String>) {
    let (mut splitter, mut objects) = (ObjectSplitter::new(limit), Vec::new());
    let mut split = || {
        for piece in text.chunks(piece_bytes) {
            splitter.push(piece);
            while let Some(object) = splitter.next_object()? {
                objects.push((object, splitter.elements()));
            }
        }
        splitter.end()
    };
    let error = split().err().map(|status| status.message().to_owned());
    (objects, error)
}
