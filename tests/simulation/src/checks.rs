//! What must be true during and after a run.

pub mod bounds;
pub mod events;
pub mod progress;
