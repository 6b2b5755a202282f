//! A name server for whole programs. Each program gets its own `/etc/resolv.conf` in a private mount namespace, so
//! the files of the machine do not change. Needs root.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::{Answers, NameServer, Record};

/// The standard port of DNS. `resolv.conf` has no syntax for a different port.
const PORT: u16 = 53;

/// Mounts each file of the folder `$0` over the file of that name in `/etc`, and runs the other arguments.
const MOUNT_AND_EXEC: &str =
    r#"for file in "$0"/*; do mount --bind "$file" "/etc/${file##*/}" || exit; done; exec "$@""#;

/// A name server, and a `resolv.conf` that points to it.
#[derive(Debug)]
pub struct PrivateNameServer {
    server: NameServer,
    /// The files that replace those in `/etc`.
    etc: PathBuf,
}

impl PrivateNameServer {
    /// Whether this process may mount a file over `/etc/resolv.conf` and listen on port 53.
    pub fn is_available() -> bool {
        let mut mount = Command::new("unshare");
        mount.args(["--mount", "mount", "--bind"]);
        mount.args(["/etc/resolv.conf"; 2]).stderr(Stdio::null());
        mount.status().is_ok_and(|status| status.success()) && listen().is_ok()
    }

    /// Starts the server on a free loopback address, and writes its files below `folder`.
    pub fn start(folder: &Path, records: Vec<Record>) -> Result<PrivateNameServer> {
        let socket = listen()?;
        let etc = folder.join("etc");
        fs::create_dir_all(&etc)?;
        let resolv_conf = format!("nameserver {}\n", socket.local_addr()?.ip());
        fs::write(etc.join("resolv.conf"), resolv_conf)?;
        let server = NameServer::start(socket, records)?;
        Ok(PrivateNameServer { server, etc })
    }

    /// Also replaces `/etc/hosts` for the programs that start from now on.
    pub fn write_hosts(&self, text: &str) -> Result<()> {
        Ok(fs::write(self.etc.join("hosts"), text)?)
    }

    /// The command line that starts a program with this server as its only name server. The command execs the
    /// program, so the process id stays the same.
    pub fn wrapper(&self) -> Vec<String> {
        let etc = self.etc.display().to_string();
        let arguments = ["unshare", "--mount", "sh", "-c", MOUNT_AND_EXEC, &etc];
        arguments.map(str::to_owned).to_vec()
    }

    pub fn set(&self, answers: Answers) {
        self.server.zone.send_modify(|zone| zone.answers = answers);
    }

    pub fn repair(&self) {
        self.set(Answers::default());
    }
}

/// Listens on the first free address of a loopback range, so that several runs can work at the same time.
fn listen() -> Result<UdpSocket> {
    let mut addresses = (1..255).map(|last| Ipv4Addr::new(127, 53, 53, last));
    let socket = addresses.find_map(|address| UdpSocket::bind((address, PORT)).ok());
    socket.context("cannot listen on port 53 of a loopback address")
}
