//! Builds the server with profile-guided optimisation (PGO): compiles a server that counts its branches, puts it under the
//! load of `tests/bench/src/train.rs`, and compiles the server again with the counts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use xtask::server::{self, PgoStep};
use xtask::tools::Tool;
use xtask::{paths, setup, tasks};

/// Cargo ignores the flags of its configuration if one of these is set.
const OVERRIDING_VARIABLES: [&str; 2] = ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"];

/// The counters keep unused functions in the program, and some of those call the parts of RocksDB that are not compiled
/// (`store/member/rocksdb/build.rs`). The link of the optimised server still finds a symbol that is really missing.
const INSTRUMENTING_FLAGS: [&str; 2] = [
    "-Cprofile-generate",
    "-Clink-arg=-Wl,--unresolved-symbols=ignore-all",
];

/// `cargo` returns the command for a plain release build for this machine. Returns the path of the optimised server.
pub fn build(cargo: impl Fn() -> Result<Command>) -> Result<PathBuf> {
    for variable in OVERRIDING_VARIABLES {
        ensure!(
            std::env::var_os(variable).is_none(),
            "{variable} would replace the flags for profile-guided optimisation; unset it, or pass --no-pgo"
        );
    }
    setup::install_missing(&[Tool::Protoc])?;
    let profdata = ensure_profdata()?;
    let instrumented = compile(cargo()?, PgoStep::Instrumented, &INSTRUMENTING_FLAGS)?;
    let profile = std::path::absolute(PgoStep::Instrumented.folder()?.join("mainstay.profdata"))?;
    // Each new profile makes cargo compile all crates again.
    if !profile.exists() || profile.metadata()?.modified()? < instrumented.metadata()?.modified()? {
        train(&instrumented, &profdata, &profile)?;
    }
    let flag = format!("-Cprofile-use={}", profile.display());
    compile(cargo()?, PgoStep::Optimised, &[&flag])
}

/// The tool must have the LLVM version of rustc, so it comes from the same toolchain.
fn ensure_profdata() -> Result<PathBuf> {
    let in_checkout = |program: &str, arguments: &[&str]| -> Result<Command> {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(paths::checkout()?);
        Ok(command)
    };
    let libraries = command::output(&mut in_checkout("rustc", &["--print", "target-libdir"])?)?;
    let profdata = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if !profdata.exists() {
        tasks::run_command(&mut in_checkout(
            "rustup",
            &["component", "add", "llvm-tools"],
        )?)
        .context("cannot install llvm-profdata; to build without it, pass --no-pgo")?;
    }
    Ok(profdata)
}

fn compile(mut cargo: Command, step: PgoStep, flags: &[&str]) -> Result<PathBuf> {
    eprintln!("building mainstay with {}", flags.join(" "));
    // Unlike RUSTFLAGS, this adds to the flags of `.cargo/config.toml`. A JSON array is also valid TOML.
    let flags = serde_json::json!(flags);
    cargo.arg(format!(
        "--config=target.{}.rustflags={flags}",
        paths::TARGET
    ));
    // Cargo keeps the crates of each set of flags apart, so all builds can share a folder, and the macros in it.
    // Only the programs need folders of their own.
    cargo.env("CARGO_BUILD_BUILD_DIR", paths::target()?);
    tasks::run_command(cargo.env("CARGO_TARGET_DIR", step.folder()?))?;
    step.program()
}

fn train(instrumented: &Path, profdata: &Path, profile: &Path) -> Result<()> {
    let counts = profile.with_file_name("counts");
    if counts.exists() {
        fs::remove_dir_all(&counts).context("cannot remove the counts of the last training")?;
    }
    let mut load = Command::new(server::test_program("mainstay-bench")?);
    load.arg("train").env("MAINSTAY_BIN", instrumented);
    tasks::run_command(load.env("LLVM_PROFILE_FILE", counts.join("%p.profraw")))?;
    for file in fs::read_dir(&counts).context("the members have written no counts")? {
        let file = file?;
        ensure!(
            file.metadata()?.len() > 0,
            "{} is empty, because its member has not exited normally",
            file.path().display()
        );
    }
    // An interrupted merge must not leave a profile that looks current.
    let merged = counts.with_file_name("merged.profdata");
    tasks::run_command(
        Command::new(profdata)
            .args(["merge", "-o"])
            .args([&merged, &counts]),
    )?;
    fs::rename(merged, profile).context("cannot move the profile")
}
