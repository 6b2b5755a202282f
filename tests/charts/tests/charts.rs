//! Tests everything that users install on Kubernetes. The test cases are in the library of this crate.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_charts::run().exit_code()
}
