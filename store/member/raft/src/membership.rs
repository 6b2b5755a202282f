//! Who the members of the cluster are, what they know, and how they change.
//!
//! Members change one at a time, with one log entry each (`change`). So every quorum before a
//! change overlaps with every quorum after it, and a lost leader cannot leave a change half done.
//! Raft treats an added voter as a learner until that member has caught up with the log (`joining`).

pub mod change;
pub mod connectivity;
pub mod identity;
pub mod joining;
pub mod newer_list;
pub mod own_urls;
pub mod rules;
pub mod same_urls;
pub mod switch;
pub mod versions;
