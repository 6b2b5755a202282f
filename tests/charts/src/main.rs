//! `mainstay-charts`: tests the charts and the resources. The cases are in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_charts::run()
}
