//! What all commands of `mainstay` and `kubectl mainstay` share: the output flag, the exit codes, examples, units and
//! progress. `docs/use/commands.md` describes these rules for users.

pub mod check;
pub mod examples;
mod exit;
mod output;
pub mod progress;
pub mod stdio;
pub mod text;
pub mod units;
mod usage;
pub mod yaml;

pub use exit::{Exit, Usage};
pub use output::{Format, OUTPUT_FLAGS, Output};
pub use usage::UsageTable;
