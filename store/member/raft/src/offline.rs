//! What a member does while its raft does not run: it reads and writes its log, and asks the other members.

mod callers;
pub mod describe;
pub mod force_new;
pub mod imported_log;
pub mod roll_call;
