//! The programs that a task needs on this machine in addition to Rust, and how to tell whether they are there.
//! `setup.rs` installs them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use mainstay_harness::command;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    Busybox,
    CniPlugins,
    Compiler,
    Containerd,
    Curl,
    Dpkg,
    Git,
    /// Any version: `go.rs` gets a newer one with it.
    Go,
    Ip,
    Iptables,
    Java,
    Jq,
    /// For the bindings of RocksDB.
    Libclang,
    /// For jemalloc.
    Make,
    Maven,
    /// For etcd 3.4.
    Micromamba,
    Mkfs,
    Npm,
    Openssl,
    Perf,
    /// For the crate `etcd-client`, which only tests use.
    Protoc,
    Python,
    /// With it, pods run the server for arm64 on other machines, and a test imitates an old processor.
    Qemu,
    /// It boots Debian's kernel for a test.
    QemuSystem,
    Runc,
    Strace,
    Systemd,
}

/// To build the server, and to send it the README's requests.
pub const SERVER: &[Tool] = &[Tool::Compiler, Tool::Libclang, Tool::Make, Tool::Curl];

/// To run a Kubernetes node.
pub const NODE: &[Tool] = &[
    Tool::Busybox,
    Tool::CniPlugins,
    Tool::Containerd,
    Tool::Curl,
    Tool::Ip,
    Tool::Iptables,
    Tool::Runc,
];

/// To install and run the programs of `tests/wire/clients`.
pub const CLIENTS: &[Tool] = &[
    Tool::Curl,
    Tool::Go,
    Tool::Java,
    Tool::Jq,
    Tool::Maven,
    Tool::Npm,
    Tool::Python,
];

/// Where a tool comes from.
pub enum Source {
    Debian {
        package: &'static str,
    },
    /// Debian has no package.
    Other {
        advice: &'static str,
    },
}

impl Tool {
    pub fn source(self) -> Source {
        let package = match self {
            Tool::Busybox => "busybox-static",
            Tool::CniPlugins => "containernetworking-plugins",
            Tool::Compiler => "g++",
            Tool::Containerd => "containerd",
            Tool::Curl => "curl",
            Tool::Dpkg => "dpkg",
            Tool::Git => "git",
            Tool::Go => "golang-go",
            Tool::Ip => "iproute2",
            Tool::Iptables => "iptables",
            Tool::Java => "default-jdk-headless",
            Tool::Jq => "jq",
            Tool::Libclang => "libclang-dev",
            Tool::Make => "make",
            Tool::Maven => "maven",
            Tool::Micromamba => {
                let advice = "install micromamba: https://mamba.readthedocs.io";
                return Source::Other { advice };
            }
            Tool::Mkfs => "e2fsprogs",
            Tool::Npm => "npm",
            Tool::Openssl => "openssl",
            Tool::Perf => "linux-perf",
            Tool::Protoc => "protobuf-compiler",
            Tool::Python => "python3-venv",
            Tool::Qemu => "qemu-user-static",
            Tool::QemuSystem => "qemu-system-x86",
            Tool::Runc => "runc",
            Tool::Strace => "strace",
            Tool::Systemd => "systemd",
        };
        Source::Debian { package }
    }

    pub fn is_installed(self) -> bool {
        match self {
            Tool::Busybox => runs("busybox --list"),
            Tool::CniPlugins => Path::new("/usr/lib/cni/bridge").exists(),
            Tool::Compiler => runs_chosen("CXX", "c++"),
            Tool::Containerd => runs("containerd -v"),
            Tool::Curl => runs("curl --version"),
            Tool::Dpkg => runs("dpkg-deb --version"),
            Tool::Git => runs("git --version"),
            Tool::Go => runs("go version"),
            Tool::Ip => runs_for_root("ip -V"),
            Tool::Iptables => runs_for_root("iptables --version"),
            Tool::Java => runs("javac --release 17 --version"),
            Tool::Jq => runs("jq --version"),
            Tool::Libclang => has_libclang(),
            Tool::Make => runs("make --version"),
            Tool::Maven => runs("mvn --version"),
            Tool::Micromamba => runs("micromamba --version"),
            Tool::Mkfs => runs_for_root("mkfs.ext4 -V"),
            Tool::Npm => runs("npm --version"),
            Tool::Openssl => runs("openssl version"),
            Tool::Perf => runs("perf --version"),
            Tool::Protoc => runs_chosen("PROTOC", "protoc"),
            Tool::Python => has_python(),
            Tool::Qemu => runs("qemu-aarch64-static --version"),
            Tool::QemuSystem => runs("qemu-system-x86_64 --version"),
            Tool::Runc => runs_for_root("runc --version"),
            Tool::Strace => runs("strace -V"),
            Tool::Systemd => runs("systemd-analyze --version"),
        }
    }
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

/// Also checks `ensurepip`, because `venv` needs it. On Debian it is in a separate package.
fn has_python() -> bool {
    let check = "import ensurepip, sys; sys.exit(sys.version_info < (3, 11))";
    output_of("python3", &["-c", check]).is_some()
}

/// For a program that the user may choose with a variable.
fn runs_chosen(variable: &str, default: &str) -> bool {
    let program = env::var(variable).unwrap_or_else(|_| default.to_owned());
    runs(&format!("{program} --version"))
}

/// For a program that may be only on root's `PATH`.
fn runs_for_root(command: &str) -> bool {
    runs(command) || runs(&format!("/sbin/{command}"))
}

/// Whether a command succeeds. Its words are separated by spaces.
fn runs(command: &str) -> bool {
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
}
