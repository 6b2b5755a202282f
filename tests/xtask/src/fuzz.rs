//! `cargo xtask fuzz`: builds the targets of `tests/fuzz` with libFuzzer, and runs one after the other.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use xtask::{builds, paths, setup, tasks, tools};

const PROGRAM: &str = "mainstay-fuzz";

#[derive(clap::Args)]
pub struct Options {
    /// Only these targets
    targets: Vec<String>,
    /// How long each target runs
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub fn run(options: &Options) -> Result<()> {
    let program = build()?;
    let names = tools::output_of(&program.to_string_lossy(), &[]);
    let names = names.with_context(|| format!("{PROGRAM} does not list its targets"))?;
    let mut names: Vec<&str> = names.lines().collect();
    tasks::check_names("target", &options.targets, &names)?;
    if !options.targets.is_empty() {
        names = options.targets.iter().map(String::as_str).collect();
    }
    let mut failed = Vec::new();
    for name in names {
        if !fuzz(&program, name, options.seconds)? {
            failed.push(name);
        }
    }
    if !failed.is_empty() {
        bail!(
            "failed: {}; tests/fuzz/README.md says what to do",
            failed.join(", ")
        );
    }
    Ok(())
}

fn build() -> Result<PathBuf> {
    // libFuzzer needs only the C++ compiler that RocksDB needs too.
    setup::install_missing(tools::SERVER)?;
    let wrapper = paths::checkout()?.join("tests/fuzz/rustc-wrapper.sh");
    let mut cargo = builds::with_shared_features(&format!(
        "build --workspace --profile=test --bin {PROGRAM} --features=mainstay-fuzz/libfuzzer"
    ))?;
    tasks::run_command(cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper))?;
    paths::built("debug", PROGRAM)
}

/// Returns false if the fuzzer has found an input that fails.
fn fuzz(program: &Path, name: &str, seconds: u32) -> Result<bool> {
    let folder = paths::cache()?.join("fuzz").join(name);
    let (corpus, log) = (folder.join("corpus"), folder.join("log"));
    fs::create_dir_all(&corpus).with_context(|| format!("cannot create {}", corpus.display()))?;
    eprintln!(
        "fuzzing {name} for {seconds} s; the log is {}",
        log.display()
    );
    let status = Command::new(program)
        .env("MAINSTAY_FUZZ_TARGET", name)
        .env("MAINSTAY_FUZZ_SEEDS", &corpus)
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-artifact_prefix={}/", folder.display()))
        .args(["-max_len=16384", "-timeout=60", "-print_funcs=0"])
        .arg(&corpus)
        .stderr(File::create(&log).context("cannot create the log")?)
        .status()
        .with_context(|| format!("cannot run {PROGRAM}"))?;
    let text = fs::read(&log).context("cannot read the log")?;
    let text = String::from_utf8_lossy(&text);
    // libFuzzer's lines of progress start with the number of executions. A failure follows the last one.
    let mut starts = text.rmatch_indices("\n#").map(|(at, _)| at + 1);
    let last_progress = starts
        .find(|at| !text[*at..].starts_with("##"))
        .unwrap_or(0);
    let lines = text[last_progress..].lines();
    for line in lines.take(if status.success() { 1 } else { usize::MAX }) {
        println!("{name}: {line}");
    }
    Ok(status.success())
}
