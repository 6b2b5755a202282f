//! `cargo xtask setup`: checks and installs the tools that the build and the tests need in addition to Rust.
//!
//! To build the server:
//!
//! - libclang and a C++ compiler: RocksDB and its bindings
//! - make: jemalloc
//!
//! To build and run the tests, also:
//!
//! - protoc: the Rust etcd client that the tests use; our own crates do not need it
//! - openssl: keys for the API server in tests
//! - Lua: tests of the health checks for Argo CD
//! - Go: etcd, Kubernetes and the other programs of `peers.rs`

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use mainstay_harness::command;

use crate::{cache, conda, paths, tasks};

/// The version of cargo-deny that is built where conda-forge's is not available.
const CARGO_DENY: &str = "0.20.2";
const CARGO_CYCLONEDX: &str = "0.5.10";
/// The oldest Go version that we accept. Since this version, Go downloads a newer toolchain if a module requires it.
const OLDEST_GO: (u32, u32) = (1, 21);

/// A tool that must be installed on this machine.
pub struct Tool {
    name: &'static str,
    /// The Debian package.
    package: &'static str,
    is_installed: fn() -> bool,
}

impl Tool {
    pub const fn new(
        name: &'static str,
        package: &'static str,
        is_installed: fn() -> bool,
    ) -> Tool {
        Tool {
            name,
            package,
            is_installed,
        }
    }
}

/// The tools to build the server.
const SERVER_TOOLS: &[Tool] = &[
    Tool::new("libclang", "libclang-dev", has_libclang),
    Tool::new("a C++ compiler", "g++", has_compiler),
    Tool::new("make", "make", || runs("make --version")),
];

/// More tools, for the tests of single crates.
const UNIT_TEST_TOOLS: &[Tool] = &[
    Tool::new("git", "git", || runs("git --version")),
    Tool::new("openssl", "openssl", || runs("openssl version")),
    Tool::new("protoc", "protobuf-compiler", has_protoc),
];

/// More tools, for the other suites.
const TEST_TOOLS: &[Tool] = &[
    Tool::new("mkfs.ext4", "e2fsprogs", has_mkfs),
    Tool::new("ip", "iproute2", || !is_root() || runs("ip -V")),
    Tool::new("lua5.1", "lua5.1", || runs("lua5.1 -v")),
];

/// Checks the tools to build the server; see [`install_missing`].
pub fn check_server_tools() -> Result<()> {
    install_missing(SERVER_TOOLS.iter().collect())
}

/// Checks the tools for the tests of single crates; see [`install_missing`].
pub fn check_unit_test_tools() -> Result<()> {
    install_missing(SERVER_TOOLS.iter().chain(UNIT_TEST_TOOLS).collect())
}

/// Checks all tools; see [`install_missing`].
pub fn check_tools() -> Result<()> {
    check_go()?;
    install_missing(
        SERVER_TOOLS
            .iter()
            .chain(UNIT_TEST_TOOLS)
            .chain(TEST_TOOLS)
            .collect(),
    )
}

/// Checks that Go is installed. [`install_missing`] cannot install it, because the package of Debian 12 is too old.
pub fn check_go() -> Result<()> {
    if !has_go() {
        bail!("missing: Go 1.21 or newer on the PATH (Debian 12: golang-1.22-go of its backports)");
    }
    Ok(())
}

/// Installs missing tools if the user is root on Debian. For other users, the error names the command
/// to type.
pub fn install_missing(tools: Vec<&Tool>) -> Result<()> {
    let is_missing = |tool: &&&Tool| !(tool.is_installed)();
    let missing: Vec<&Tool> = tools.iter().filter(is_missing).copied().collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = missing.iter().map(|tool| tool.name).collect();
    let names = names.join(", ");
    let packages: Vec<&str> = missing.iter().map(|tool| tool.package).collect();
    if !is_root() || !Path::new("/usr/bin/apt-get").exists() {
        let packages = packages.join(" ");
        bail!("missing: {names}; run: sudo apt-get install -y {packages}");
    }
    println!("setup: installing {names}");
    // Suites run side by side, and apt-get fails while another one runs.
    let _lock = cache::lock("apt")?;
    for arguments in [vec!["update"], [vec!["install", "-y"], packages].concat()] {
        let mut command = Command::new("apt-get");
        command.args(arguments).stdout(Stdio::null());
        tasks::run_command(command.env("DEBIAN_FRONTEND", "noninteractive"))?;
    }
    match missing.iter().find(is_missing) {
        Some(Tool { name, package, .. }) => {
            bail!("{name} is still missing after {package} was installed")
        }
        None => Ok(()),
    }
}

/// The path of the pinned cargo-deny.
pub fn ensure_cargo_deny() -> Result<PathBuf> {
    match conda::ensure("cargo-deny")? {
        Some(program) => Ok(program),
        None => ensure_cargo_tool("cargo-deny", CARGO_DENY),
    }
}

/// The path of the pinned cargo-cyclonedx, which lists the dependencies of a program.
pub fn ensure_cargo_cyclonedx() -> Result<PathBuf> {
    ensure_cargo_tool("cargo-cyclonedx", CARGO_CYCLONEDX)
}

/// The path of a cargo tool. The first call compiles it into the cache.
///
/// The tool is built without optimisation, which halves the build time. The build has its own target
/// directory, so it does not wait for the build of the workspace.
fn ensure_cargo_tool(name: &str, version: &str) -> Result<PathBuf> {
    let tools = paths::cache()?.join("tools");
    let root = tools.join(format!("{name}-{version}"));
    let program = root.join("bin").join(name);
    if program.exists() {
        return Ok(program);
    }
    println!("setup: building {name} {version}; this takes some minutes the first time");
    let build = tools.join(format!("build-{name}"));
    let log = tools.join(format!("{name}.log"));
    fs::create_dir_all(&tools).with_context(|| format!("cannot create {}", tools.display()))?;
    let package = format!("{name}@{version}");
    let mut command = paths::cargo(&["install", "--locked", "--debug", &package, "--root"])?;
    command
        .arg(&root)
        .env("CARGO_TARGET_DIR", &build)
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .env("CARGO_PROFILE_DEV_OPT_LEVEL", "0");
    tasks::run_build(name, &mut command, &log)?;
    fs::remove_dir_all(&build).with_context(|| format!("cannot remove {}", build.display()))?;
    Ok(program)
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Searches `LIBCLANG_PATH` and the library folders of Debian, Fedora and Arch, as bindgen does.
fn has_libclang() -> bool {
    let usual_folders = [
        "/usr/lib",
        "/usr/lib64",
        "/usr/local/lib",
        "/usr/lib/x86_64-linux-gnu",
    ];
    let mut folders = Vec::from(usual_folders.map(PathBuf::from));
    folders.extend(env::var_os("LIBCLANG_PATH").map(PathBuf::from));
    for entry in fs::read_dir("/usr/lib").into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("llvm-") {
            folders.push(entry.path().join("lib"));
        }
    }
    folders.iter().any(|folder| {
        let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.any(|entry| is_libclang(&entry.file_name().to_string_lossy()))
    })
}

/// Matches names such as `libclang.so.1` and `libclang-14.so`, but not `libclang-cpp`: that library
/// lacks the C functions that bindgen calls.
fn is_libclang(name: &str) -> bool {
    let versioned = name.starts_with("libclang-") && !name.starts_with("libclang-cpp");
    (name.starts_with("libclang.so") || versioned) && name.contains(".so")
}

fn has_compiler() -> bool {
    let compiler = env::var("CXX").unwrap_or_else(|_| "c++".into());
    output_of(&compiler, &["--version"]).is_some()
}

/// The tests of power cuts and full disks create file systems with `mkfs`. Only root can run these tests, so other users
/// do not need `mkfs`.
fn has_mkfs() -> bool {
    let paths = ["/sbin/mkfs.ext4", "/usr/sbin/mkfs.ext4"];
    !is_root() || paths.iter().any(|path| Path::new(path).exists())
}

fn has_protoc() -> bool {
    let protoc = env::var("PROTOC").unwrap_or_else(|_| "protoc".into());
    output_of(&protoc, &["--version"]).is_some()
}

fn has_go() -> bool {
    output_of("go", &["env", "GOVERSION"]).is_some_and(|version| is_new_enough(&version))
}

/// Whether a version such as `go1.26.8` is at least `OLDEST_GO`. A development version has no number and is accepted.
fn is_new_enough(version: &str) -> bool {
    let Some(numbers) = version.trim().strip_prefix("go") else {
        return true;
    };
    let mut numbers = numbers
        .split('.')
        .map(|number| number.parse::<u32>().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= OLDEST_GO
}

/// Whether a command succeeds. Its words are separated by spaces.
pub fn runs(command: &str) -> bool {
    let words: Vec<&str> = command.split(' ').collect();
    output_of(words[0], &words[1..]).is_some()
}

/// The output of a program, or `None` if it does not exist or fails.
pub fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    command::output(Command::new(program).args(arguments)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libclang_cpp_does_not_count_as_libclang() {
        for name in ["libclang.so", "libclang.so.1", "libclang-14.so.14.0.6"] {
            assert!(is_libclang(name), "{name}");
        }
        for name in ["libclang-cpp.so.14", "libclangAST.a", "libclang-14.a"] {
            assert!(!is_libclang(name), "{name}");
        }
    }

    #[test]
    fn old_go_versions_are_rejected() {
        assert!(!is_new_enough("go1.19.8\n"));
        assert!(is_new_enough("go1.21.0"));
        assert!(is_new_enough("devel +abc"));
    }
}
