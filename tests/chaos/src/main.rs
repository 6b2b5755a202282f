//! `mainstay-chaos`: injects faults into real clusters. The scenarios are in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_chaos::run()
}
