//! What this crate shares with the process that runs it: tasks, measurements, the file system, and the signal to
//! shut down after a removal.

pub mod file_system;
pub mod observer;
pub mod planted;
pub mod random;
pub mod removal;
pub mod small_file;
pub mod tasks;
