//! The host names of the members, and their name server, which can be slow or silent. Needs root.

use std::path::Path;

use mainstay_harness::member::Member;
pub use mainstay_network::name_server::Answers;
use mainstay_network::name_server::{self, PrivateNameServer};

/// Who knows the host names of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// The name server knows no name.
    InHostsFile,
    InNameServer,
}

/// Whether this user can give a process its own files for name resolution.
#[must_use]
pub fn is_available() -> bool {
    PrivateNameServer::is_available()
}

/// Gives each member a host name, and a new server as its only name server. Its files are below `directory`.
///
/// # Errors
/// If the server cannot listen on port 53, or cannot write the files.
pub fn start(
    directory: &Path,
    names: Names,
    members: &mut [Member],
) -> anyhow::Result<PrivateNameServer> {
    let hosts = Vec::from_iter((0..members.len()).map(|index| format!("m{index}.chaos.test")));
    let (in_file, in_server): (&[String], &[String]) = match names {
        Names::InHostsFile => (&hosts, &[]),
        Names::InNameServer => (&[], &hosts),
    };
    let record = |host| name_server::host(&format!("{host}."));
    let records = in_server.iter().map(record).collect::<Result<_, _>>()?;
    let server = PrivateNameServer::start(directory, records)?;
    server.write_hosts(&format!("127.0.0.1 localhost {}\n", in_file.join(" ")))?;
    for (member, host) in members.iter_mut().zip(&hosts) {
        member.advertised_peer_url = Some(format!("http://{host}:{}", member.peer_port));
        member.wrapper = server.wrapper();
        // Otherwise etcd would send its requests for a host name to the machine's HTTP proxy.
        member.environment.push(("NO_PROXY".into(), "*".into()));
    }
    Ok(server)
}
