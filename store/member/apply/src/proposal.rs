//! What a member finds out about a command before it proposes the command.

pub(crate) mod estimate;
pub(crate) mod rehearsal;
