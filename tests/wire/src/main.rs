//! `mainstay-wire`: tests the server from the outside. The cases are in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_wire_tests::run()
}
