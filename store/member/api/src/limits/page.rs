//! Checks the page of limits against the code.

use mainstay_admission::limits::*;
use mainstay_logins::limits::*;
use mainstay_wire::budget::names;
use mainstay_wire::limits::*;

use super::*;

const MIB: usize = 1 << 20;

fn assert_has(text: &str) {
    let page = include_str!("../../../../../docs/reference/limits.md").replace('\n', " ");
    assert!(
        page.replace(',', "").contains(&text.replace(',', "")),
        "limits.md lacks {text:?}"
    );
}

fn size(bytes: usize) -> String {
    match bytes {
        MIB.. => format!("{} MiB", bytes / MIB),
        _ => format!("{} KiB", bytes >> 10),
    }
}

#[test]
fn the_page_has_the_fixed_limits() {
    let limits = Limits::default();
    for text in [
        format!(
            "size of a request | {} MiB",
            limits.request_bytes as f64 / MIB as f64
        ),
        format!("operations in a txn | {} ", limits.txn_ops),
        format!("depth of nested txns | {} ", mainstay_apply::TXN_DEPTH_MAX),
        format!("{BCRYPT_BYTES} bytes with bcrypt"),
        format!("{PASSWORD_BYTES} bytes with Argon2id"),
        format!("| {CONCURRENT_BACKUPS}; others wait"),
        format!(
            "its client reads nothing for {} minutes",
            BACKUP_STALL_TIME.as_secs() / 60
        ),
        format!(
            "their client reads nothing for {} minutes",
            mainstay_watch::STALL_TIME.as_secs() / 60
        ),
        format!(
            "with {} bytes for each key",
            mainstay_mvcc::work::KEY_MEMORY
        ),
        format!("its reads wait for {} s", STORE_LATE_READ_TIME.as_secs()),
        format!("client URLs | {} ", limits.connections),
        format!(
            "reads at most {} at a time",
            size(UNAUTHENTICATED_READ_BYTES)
        ),
        format!("include {ELEMENT_BYTES} bytes for each operation"),
        format!(
            "`unauthenticated_message` | {}",
            size(UNAUTHENTICATED_MESSAGE_BYTES)
        ),
        format!(
            "up to {}, {}.",
            size(limits.memory.shares().unauthenticated()),
            size(UNAUTHENTICATED_CONNECTION_BYTES)
        ),
        format!("{} for each call", size(WAITING_CALL_BYTES)),
        format!("`stalled_request` | {} s", STALLED_REQUEST_TIME.as_secs()),
        format!("`stalled_request_head` | {} s", REQUEST_HEAD_TIME.as_secs()),
        format!("or {} unread", size(unread_bytes(&limits.memory))),
        format!("read something within {} s", UNREAD_TIME.as_secs()),
        format!("of each stream within {} s", UNREAD_STREAM_TIME.as_secs()),
        format!("read nothing for {} s", BACKLOG_TIME.as_secs()),
        format!(
            "nothing of one stream for {} s",
            BACKLOG_STREAM_TIME.as_secs()
        ),
        format!("no more responses after {}", size(PAUSE_BYTES)),
        format!("{ERROR_RESETS} streams that fail"),
        format!("{HEADER_FIELDS} header fields"),
        format!("{STREAMS_MIN} open calls"),
        format!("| headers | {} |", size(HEADER_LIST_BYTES as usize)),
        format!("collects up to {}", size(WRITE_BUFFER_BYTES)),
        format!("While {WAITING_WRITE_BUFFERS} such buffers"),
        format!("quoted in an error ({})", size(QUOTED_BYTES)),
        format!("label ({CLIENT_VERSION_BYTES} bytes)"),
    ] {
        assert_has(&text);
    }
    names::ALL
        .iter()
        .for_each(|name| assert_has(&format!("`{name}`")));
}
