//! Runs one target under libFuzzer, which reads the command line. `cargo xtask fuzz` starts this program.
//!
//! `MAINSTAY_FUZZ_TARGET` names the target. Without it, the program prints all names.
//! `MAINSTAY_FUZZ_SEEDS` names a folder into which the program writes the target's seeds.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, process};

use mainstay_fuzz::{TARGETS, Target};
use rustix::process::{Resource, Rlimit, setrlimit};

/// Without a sanitizer, libFuzzer sees only the memory that is in use. With this limit, a large
/// allocation fails even if nobody writes to it.
const MEMORY_BYTES_MAX: u64 = 1 << 30;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let Ok(name) = env::var("MAINSTAY_FUZZ_TARGET") else {
        for target in TARGETS {
            println!("{}", target.name);
        }
        process::exit(0);
    };
    let target = TARGETS.iter().find(|target| target.name == name);
    target.unwrap_or_else(|| panic!("there is no target {name:?}"))
});

fn start() {
    let target = *TARGET;
    let limit = Rlimit {
        current: Some(MEMORY_BYTES_MAX),
        maximum: Some(MEMORY_BYTES_MAX),
    };
    setrlimit(Resource::Data, limit).expect("cannot limit the memory");
    if let Some(folder) = env::var_os("MAINSTAY_FUZZ_SEEDS") {
        for (number, seed) in (target.seeds)().into_iter().enumerate() {
            let path = Path::new(&folder).join(format!("seed-{number}"));
            fs::write(path, seed).expect("cannot write a seed");
        }
    }
}

libfuzzer_sys::fuzz_target!(init: start(), |input: &[u8]| {
    (TARGET.run)(input);
});
