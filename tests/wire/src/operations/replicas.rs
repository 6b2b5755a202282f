//! Replicas as their users see them. `mainstay-chaos` tests them under faults, and `manual` follows their guide.

pub mod consents;
pub mod kubernetes;
pub mod scene;
mod serving;
mod slips;

use crate::support::case::{Case, case};
use crate::support::options::Flags;

pub fn cases(_: &Flags) -> Vec<Case> {
    vec![
        case("a replica serves like a follower", serving::plain),
        case("a replica checks permissions", serving::with_users),
        case("a learner refuses until it is declared", serving::learner),
        case("the lag shows while the voter is paused", serving::lag),
        case("a switch needs targets and consent", consents::switch),
        case("a forced replica needs a purpose", consents::force),
        case(
            "a refused failover does not stay armed",
            slips::repeated_refusal,
        ),
        case("only the first revival overrules", slips::revivals),
        case("the only voter is revived unreached", slips::only_voter),
        case("a rehearsal needs its own log", slips::shared_log),
        case("a copy does not get its original's log", slips::copied_data),
        case("etcd's flag is tried ten times", slips::plain_refusals),
        case("one replica is announced at a time", consents::add),
        case("hashes are equal after a restart", serving::hashes),
    ]
}
