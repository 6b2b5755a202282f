//! The results of commands, and who gets them.

pub(crate) mod outcome;
pub(crate) mod request_counts;
pub(crate) mod waiters;
