//! A name server that can be slow or silent, and the members' own `/etc/resolv.conf` and
//! `/etc/hosts`. Each member sees these files in a private mount namespace. Needs root.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use mainstay_harness::{command, member::Member};
use tokio::{net::UdpSocket, sync::watch, task::JoinHandle, time::sleep};

const HEADER_BYTES: usize = 12;

/// Who knows the host names of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// The name server knows no name.
    InHostsFile,
    InNameServer,
}

/// How long the name server takes to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answers {
    After(Duration),
    Never,
}

/// Answers until it is dropped.
#[derive(Debug)]
pub struct NameServer {
    directory: PathBuf,
    answers: watch::Sender<Answers>,
    task: JoinHandle<()>,
}

/// Whether this user can give a process its own files for name resolution.
#[must_use]
pub fn is_available() -> bool {
    let mut mount = Command::new("unshare");
    mount.args(["--mount", "mount", "--bind"]);
    rustix::process::geteuid().is_root()
        && command::output(mount.args(["/etc/resolv.conf"; 2])).is_ok()
}

/// The host name of a member.
#[must_use]
pub fn host(member: usize) -> String {
    format!("m{member}.chaos.test")
}

impl NameServer {
    /// Starts the server, and writes the two files into `directory`.
    ///
    /// # Errors
    /// If it cannot listen on port 53, or cannot write the files.
    pub fn start(directory: &Path, names: Names, members: usize) -> anyhow::Result<NameServer> {
        // `resolv.conf` has no syntax for a port, so each server needs its own address.
        let mut addresses = (1..255).map(|last| Ipv4Addr::new(127, 53, 54, last));
        let socket = addresses.find_map(|address| std::net::UdpSocket::bind((address, 53)).ok());
        let socket = socket.context("cannot listen on port 53 of a loopback address")?;
        socket.set_nonblocking(true)?;
        let listed = (0..members).filter(|_| names == Names::InHostsFile);
        let listed = Vec::from_iter(listed.map(host)).join(" ");
        fs::create_dir_all(directory)?;
        fs::write(
            directory.join("hosts"),
            format!("127.0.0.1 localhost {listed}\n"),
        )?;
        let resolv_conf = format!("nameserver {}\n", socket.local_addr()?.ip());
        fs::write(directory.join("resolv.conf"), resolv_conf)?;
        let (answers, state) = watch::channel(Answers::After(Duration::ZERO));
        Ok(NameServer {
            directory: directory.to_owned(),
            answers,
            task: tokio::spawn(serve(Arc::new(UdpSocket::from_std(socket)?), names, state)),
        })
    }

    /// Makes this the only name server of the member.
    pub fn attach(&self, member: &mut Member) {
        let script = "mount --bind \"$0/resolv.conf\" /etc/resolv.conf && \
                      mount --bind \"$0/hosts\" /etc/hosts && exec \"$@\"";
        let directory = self.directory.display().to_string();
        let wrapper = ["unshare", "--mount", "sh", "-c", script, &directory];
        member.wrapper = wrapper.map(str::to_owned).to_vec();
        // Otherwise etcd would send its requests for a host name to the machine's HTTP proxy.
        member.environment.push(("NO_PROXY".into(), "*".into()));
    }

    pub fn set(&self, answers: Answers) {
        self.answers.send_replace(answers);
    }

    pub fn repair(&self) {
        self.set(Answers::After(Duration::ZERO));
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(socket: Arc<UdpSocket>, names: Names, answers: watch::Receiver<Answers>) {
    let mut query = [0; 1500];
    while let Ok((length, from)) = socket.recv_from(&mut query).await {
        if let Answers::After(delay) = *answers.borrow()
            && let Some(response) = respond(&query[..length], names)
        {
            let socket = Arc::clone(&socket);
            tokio::spawn(async move {
                sleep(delay).await;
                socket.send_to(&response, from).await
            });
        }
    }
}

/// Either no name exists, or every name has the address 127.0.0.1 and no other record (RFC 1035).
fn respond(query: &[u8], names: Names) -> Option<Vec<u8>> {
    let name_bytes = query
        .get(HEADER_BYTES..)?
        .iter()
        .position(|byte| *byte == 0)?
        + 1;
    let question = query.get(HEADER_BYTES..HEADER_BYTES + name_bytes + 4)?;
    let exists = names == Names::InNameServer;
    let has_answer = exists && question[name_bytes..].starts_with(&[0, 1]);
    // An authoritative response from a recursive server, with NOERROR or NXDOMAIN.
    let flags = [0x85, if exists { 0x80 } else { 0x83 }];
    let counts = [0, 1, 0, u8::from(has_answer), 0, 0, 0, 0];
    let mut response = [&query[..2], &flags, &counts, question].concat();
    if has_answer {
        // The name of the question, type A, class IN, valid for one second, four bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
        response.extend(Ipv4Addr::LOCALHOST.octets());
    }
    Some(response)
}

impl std::fmt::Display for Answers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Answers::After(delay) => write!(formatter, "the name server needs {delay:?}"),
            Answers::Never => formatter.write_str("the name server is silent"),
        }
    }
}
