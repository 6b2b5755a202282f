//! Reads the responses of a watch stream, joins fragments, and classifies each message.

use mainstay_proto::etcdserverpb::WatchResponse;
use mainstay_proto::mvccpb::Event;
use tonic::{Code, Status, Streaming};

use crate::calls::status_text;
use crate::error_class::ErrorClass;

/// etcd's `ErrNoLeader`: this member has no leader, but another member may have one.
const NO_LEADER: &str = "etcdserver: no leader";
const STALE_TOKEN_TEXTS: [&str; 2] = ["invalid auth token", "revision of auth store is old"];
const PERMISSION_DENIED: &str = "permission denied";

#[derive(Debug)]
pub(super) struct MessageStream {
    responses: Streaming<WatchResponse>,
    /// The events of a message whose last fragment has not arrived.
    pending: Vec<Event>,
}

/// A complete message.
#[derive(Debug, PartialEq)]
pub(super) enum Message {
    Events {
        events: Vec<Event>,
    },
    Progress {
        revision: i64,
    },
    /// The requested events are compacted. `revision` is the oldest revision that is available.
    Compacted {
        revision: i64,
    },
    Refused {
        code: Code,
        message: String,
    },
    TokenStale {
        reason: String,
    },
    /// The stream has ended. The watch can continue on another stream.
    Ended {
        reason: String,
    },
}

impl Message {
    pub(super) fn of_status(status: &Status) -> Message {
        match ErrorClass::of(status) {
            ErrorClass::TokenStale => Message::TokenStale {
                reason: status_text(status),
            },
            ErrorClass::Refused => Message::Refused {
                code: status.code(),
                message: status.message().to_owned(),
            },
            ErrorClass::NotProcessed | ErrorClass::Unknown => Message::Ended {
                reason: status_text(status),
            },
        }
    }

    /// Classifies the cancellation of a watch. etcd sends the reason only as text.
    fn of_cancel(response: WatchResponse) -> Message {
        let reason = response.cancel_reason;
        if response.compact_revision > 0 {
            let revision = response.compact_revision;
            return Message::Compacted { revision };
        }
        if STALE_TOKEN_TEXTS.iter().any(|text| reason.contains(text)) {
            return Message::TokenStale { reason };
        }
        if reason.is_empty() || reason.contains(NO_LEADER) {
            return Message::Ended { reason };
        }
        let code = match reason.contains(PERMISSION_DENIED) {
            true => Code::PermissionDenied,
            false => Code::Unknown,
        };
        Message::Refused {
            code,
            message: reason,
        }
    }
}

impl MessageStream {
    pub(super) fn new(responses: Streaming<WatchResponse>) -> MessageStream {
        MessageStream {
            responses,
            pending: Vec::new(),
        }
    }

    /// Waits until the member confirms the watch, and returns the revision of the store.
    pub(super) async fn wait_until_created(&mut self) -> Result<i64, Message> {
        match self.responses.message().await {
            Ok(Some(response)) if response.canceled => Err(Message::of_cancel(response)),
            Ok(Some(response)) if response.created => Ok(revision(&response)),
            Ok(Some(response)) => Err(Message::Progress {
                revision: revision(&response),
            }),
            Ok(None) => Err(stream_ended()),
            Err(status) => Err(Message::of_status(&status)),
        }
    }

    /// Waits for the next complete message. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Message {
        self.read(false).await
    }

    /// Like [`MessageStream::next`], but returns the whole revisions of a long message as they arrive.
    pub(super) async fn next_revisions(&mut self) -> Message {
        self.read(true).await
    }

    async fn read(&mut self, splits: bool) -> Message {
        loop {
            let response = match self.responses.message().await {
                Ok(Some(response)) => response,
                Ok(None) => return stream_ended(),
                Err(status) => return Message::of_status(&status),
            };
            if response.canceled {
                return Message::of_cancel(response);
            }
            let revision = revision(&response);
            let more_fragments = response.fragment;
            self.pending.extend(response.events);
            match (more_fragments, self.pending.is_empty()) {
                (true, _) => {
                    let number = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
                    let last = self.pending.last().and_then(number);
                    let whole = self.pending.partition_point(|event| number(event) < last);
                    if splits && whole > 0 {
                        let events = self.pending.drain(..whole).collect();
                        return Message::Events { events };
                    }
                }
                (false, true) => return Message::Progress { revision },
                (false, false) => {
                    let events = std::mem::take(&mut self.pending);
                    return Message::Events { events };
                }
            }
        }
    }
}

fn revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

fn stream_ended() -> Message {
    Message::Ended {
        reason: "the member ended the stream".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cancelled(reason: &str, compact_revision: i64) -> Message {
        Message::of_cancel(WatchResponse {
            canceled: true,
            cancel_reason: reason.to_owned(),
            compact_revision,
            ..WatchResponse::default()
        })
    }

    #[test]
    fn a_cancellation_is_classified_by_its_reason() {
        assert_eq!(cancelled("", 7), Message::Compacted { revision: 7 });
        let leaderless = "rpc error: code = Unavailable desc = etcdserver: no leader";
        assert!(matches!(cancelled(leaderless, 0), Message::Ended { .. }));
        let stale = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
        assert!(matches!(cancelled(stale, 0), Message::TokenStale { .. }));
        let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        let Message::Refused { code, .. } = cancelled(denied, 0) else {
            panic!("expected a refusal for a denied watch");
        };
        assert_eq!(code, Code::PermissionDenied);
    }
}
