//! Programs of earlier releases match these types without a wildcard, so they can get no variant and no field.
#![allow(deprecated)]

use mainstay_client::controller::{Action, Limits, Next};
use mainstay_client::kv::{Op, OpResponse, TxnResponse};
use mainstay_client::reflector::Change;
use mainstay_client::watch::WatchUpdate;

const _: fn(Op) = |(Op::Get { key: _ }
                   | Op::GetPrefix { key: _ }
                   | Op::Put {
                       key: _,
                       value: _,
                       lease: _,
                   }
                   | Op::Delete { key: _ }
                   | Op::DeletePrefix { key: _ })| ();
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
