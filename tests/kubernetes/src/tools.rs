//! The Kubernetes node of the tests needs these programs from Debian packages.

use std::path::Path;

use anyhow::{Result, bail};

/// The folder in which Debian installs the CNI plugins.
pub const CNI_PLUGINS: &str = "/usr/lib/cni";

/// Programs that must be installed.
const PROGRAMS: &[&str] = &[
    "busybox",
    "containerd",
    "containerd-shim-runc-v2",
    "ctr",
    "ip",
    "iptables",
    "mount",
    "nsenter",
    "runc",
    "setsid",
    "unshare",
];

/// Returns an error with the names of missing programs. `cargo xtask kube up` installs them.
pub fn check() -> Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_missing = |name: &&str| {
        let mut folders = std::env::split_paths(&path);
        !folders.any(|folder| folder.join(name).exists())
    };
    let mut missing: Vec<&str> = PROGRAMS.iter().copied().filter(is_missing).collect();
    if !Path::new(CNI_PLUGINS).join("bridge").exists() {
        missing.push("the CNI plugins");
    }
    if !missing.is_empty() {
        bail!("missing programs: {}", missing.join(", "));
    }
    Ok(())
}
