//! `mainstay-wire`: compares Mainstay with etcd. The cases are in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    mainstay_wire::run()
}
