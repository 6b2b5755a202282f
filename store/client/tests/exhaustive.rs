//! Programs of earlier releases match these types without a wildcard, so they can get no variant and no field.
#![allow(deprecated)]

use mainstay_client::controller::{Action, Limits, Next};
use mainstay_client::kv::{Op, OpResponse, TxnResponse};
use mainstay_client::reflector::Change;
use mainstay_client::watch::WatchUpdate;

#[test]
fn an_operation_is_matched_without_a_wildcard() {
    let key_of = |op| match op {
        Op::Get { key }
        | Op::GetPrefix { key }
        | Op::Put {
            key,
            value: _,
            lease: _,
        }
        | Op::Delete { key }
        | Op::DeletePrefix { key } => key,
    };
    assert_eq!(
        [Op::get("a"), Op::put("b", ""), Op::delete("c")].map(key_of),
        ["a", "b", "c"]
    );
}

const _: fn(OpResponse) = |(OpResponse::Get(_) | OpResponse::Put(_) | OpResponse::Delete(_))| ();
const _: fn(TxnResponse) = |TxnResponse {
                                succeeded: _,
                                revision: _,
                                responses: _,
                                outcomes: _,
                            }| ();
const _: fn(Action) = |(Action::AwaitChange | Action::RequeueAfter(_) | Action::BackOff)| ();
const _: fn(Next) = |(Next::Start(_) | Next::Wait(_) | Next::Idle)| ();
const _: fn(Change) = |(Change::Put { now: _, before: _ }
                       | Change::Deleted { before: _ }
                       | Change::Synced { revision: _ })| ();
const _: fn(WatchUpdate) = |(WatchUpdate::Events {
                                revision: _,
                                events: _,
                            }
                            | WatchUpdate::Progress { revision: _ })| ();
const _: fn(Limits) = |Limits {
                           initial_back_off: _,
                           max_back_off: _,
                           per_second: _,
                           burst: _,
                           first_back_off: _,
                           most_back_off: _,
                       }| ();
