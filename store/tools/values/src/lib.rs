//! Turns keys and values into text for people. It opens no file and no connection.
//!
//! `kubernetes.rs` decodes what an API server stores. `print.rs` has the flags and the output of `get`, `watch` and `history`.

pub mod kubernetes;
mod print;
pub mod text;
pub mod yaml;

pub use print::history::{HistoryFlags, Version, Versions};
pub use print::keys::{GetFlags, Matches, Printer};
pub use print::{Keys, Style};
