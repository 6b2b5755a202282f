//! Clusters whose members lie in two regions, with a delay between them. Clients use voters and replicas alike.
//!
//! Forced starts in the far region are in [`super::histories`].

mod faults;
mod priorities;
mod switch;

use std::time::Duration;

use mainstay_model::{History, Request};

use super::{Case, scenario};
use crate::{load::LoadConfig, options::Flags};

pub fn cases(_: &Flags) -> Vec<Case> {
    vec![
        scenario("faults with distant replicas", faults::with_voters_at_home),
        scenario("faults with a distant voter", faults::with_far_voter),
        scenario("switches there and back", switch::there_and_back),
        scenario("interrupted switches", switch::interrupted),
        scenario("priorities", priorities::best_member_leads),
        scenario("nearest successor", priorities::nearest_member_succeeds),
    ]
}

/// With five or six members, each has a client that uses only this member.
fn load() -> LoadConfig {
    LoadConfig {
        clients: 12,
        pause: 60,
        timeout: Duration::from_millis(1500),
        ..LoadConfig::default()
    }
}

/// What each member has never answered. A member that refuses all requests would pass the checkers.
fn unanswered(history: &History, members: u32) -> Vec<String> {
    let mut missing = Vec::new();
    for member in 0..members {
        let answered = history.answered().map(|(operation, _)| operation);
        let own = Vec::from_iter(answered.filter(|operation| operation.member == member));
        let has = |is_kind: fn(&Request) -> bool| own.iter().any(|it| is_kind(&it.request));
        let kinds = [
            ("put", has(|it| matches!(it, Request::Put(_)))),
            ("transaction", has(|it| matches!(it, Request::Txn(_)))),
            (
                "linearizable read",
                has(|it| matches!(it, Request::Range(range) if !range.serializable)),
            ),
        ];
        let absent = kinds.into_iter().filter(|(_, is_present)| !is_present);
        missing.extend(absent.map(|(kind, _)| format!("member {member} answered no {kind}")));
    }
    missing
}
