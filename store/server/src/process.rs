//! The process and its system: signals, panics, the limit of open files, and systemd.

pub mod notify;
pub mod open_files;
pub mod panics;
pub mod signals;
