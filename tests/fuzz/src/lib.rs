//! Fuzz targets for the parsers that we wrote. `cargo xtask fuzz` runs them under libFuzzer. The tests
//! of this crate run them on their seeds and on the inputs in `found/`. Read next: `README.md`.

mod input;
mod memory_disk;
mod targets;

/// A parser, with the properties that it must have for every input.
pub struct Target {
    pub name: &'static str,
    /// Valid inputs. The fuzzer starts with them.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Panics if a property is violated. Returns whether the parser accepted the input.
    pub run: fn(&[u8]) -> bool,
}

macro_rules! targets {
    ($($name:ident),*) => {
        pub const TARGETS: &[Target] = &[$(Target {
            name: stringify!($name),
            seeds: targets::$name::seeds,
            run: targets::$name::run,
        }),*];
    };
}

targets!(
    bbolt, etcd_log, http2, json, jwt, kubernetes, peer, wal, x509
);

#[cfg(test)]
mod tests {
    use std::fs;
    use std::panic::catch_unwind;

    use super::*;

    /// Fails if a format has changed and its target has not. The fuzzer would then test only the
    /// first check of the parser.
    #[test]
    fn the_parsers_accept_all_seeds() {
        for target in TARGETS {
            for (number, seed) in (target.seeds)().iter().enumerate() {
                assert!((target.run)(seed), "seed {number} of {}", target.name);
                (target.run)(&seed[..seed.len() / 2]);
            }
            (target.run)(&[]);
        }
    }

    #[test]
    fn inputs_that_the_fuzzer_found_violate_no_property() {
        let mut failed = Vec::new();
        for folder in fs::read_dir("found").unwrap().map(Result::unwrap) {
            let name = folder.file_name();
            let target = TARGETS.iter().find(|target| name == target.name);
            let run = target.expect("each folder has the name of a target").run;
            for file in fs::read_dir(folder.path()).unwrap().map(Result::unwrap) {
                let input = fs::read(file.path()).unwrap();
                if catch_unwind(|| run(&input)).is_err() {
                    failed.push(file.path());
                }
            }
        }
        assert!(failed.is_empty(), "{failed:#?}");
    }
}
