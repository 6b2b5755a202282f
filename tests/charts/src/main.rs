//! `mainstay-charts`: the program that `cargo xtask` runs. It has the same test cases as `tests/charts.rs`.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_harness::suite::exit_code(&mainstay_charts::run())
}
