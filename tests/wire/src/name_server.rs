use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, bail};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::{A, SRV};
use hickory_proto::rr::{Name, RData, Record};
use tokio::net::UdpSocket;
use tokio::process::Command;
use tokio::task::JoinHandle;

/// The standard port of DNS. `resolv.conf` has no syntax for a different port.
const PORT: u16 = 53;
/// TTL of all records, in seconds.
const TTL: u32 = 1;
/// Maximum size of a query, in bytes.
const MAX_QUERY: usize = 4096;

/// A DNS server with a few records, and a `resolv.conf` that points to it.
#[derive(Debug)]
pub struct NameServer {
    server: JoinHandle<()>,
    resolv_conf: PathBuf,
}

impl NameServer {
    /// Starts the server on a free loopback address.
    pub async fn start(dir: &Path, records: Vec<Record>) -> Result<NameServer> {
        let (socket, address) = listen().await?;
        let resolv_conf = dir.join("resolv.conf");
        std::fs::write(&resolv_conf, format!("nameserver {address}\n"))?;
        Ok(NameServer {
            server: tokio::spawn(serve(socket, records)),
            resolv_conf,
        })
    }

    /// The command line that starts a program with this server as its only name server. The program
    /// runs in a mount namespace, where our file is mounted over `/etc/resolv.conf`. The command execs
    /// the program, so the process id stays the same.
    pub fn wrapper(&self) -> Vec<String> {
        let resolv_conf = self.resolv_conf.display().to_string();
        let script = "mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"";
        let arguments = ["unshare", "--mount", "sh", "-c", script, &resolv_conf];
        arguments.map(str::to_owned).to_vec()
    }

    /// Whether this process may mount a file over `/etc/resolv.conf` and listen on port 53. Usually this needs root.
    pub async fn can_run() -> bool {
        let mut mount = Command::new("unshare");
        mount.args(["--mount", "mount", "--bind"]);
        mount.args(["/etc/resolv.conf"; 2]).stderr(Stdio::null());
        let mounted = mount.status().await;
        mounted.is_ok_and(|status| status.success()) && listen().await.is_ok()
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// An SRV record for [`NameServer::start`].
pub fn service(name: &str, host: &str, port: u16) -> Result<Record> {
    let target = Name::from_ascii(host)?;
    let data = RData::SRV(SRV::new(0, 0, port, target));
    Ok(Record::from_rdata(Name::from_ascii(name)?, TTL, data))
}

/// The address record of a host on loopback.
pub fn host(name: &str) -> Result<Record> {
    let data = RData::A(A(Ipv4Addr::LOCALHOST));
    Ok(Record::from_rdata(Name::from_ascii(name)?, TTL, data))
}

/// Listens on the first free address of a loopback range, so that several runs can work at the same
/// time.
async fn listen() -> Result<(UdpSocket, Ipv4Addr)> {
    for last_octet in 1..255 {
        let address = Ipv4Addr::new(127, 53, 53, last_octet);
        if let Ok(socket) = UdpSocket::bind((address, PORT)).await {
            return Ok((socket, address));
        }
    }
    bail!("cannot listen on port 53 of a loopback address")
}

async fn serve(socket: UdpSocket, records: Vec<Record>) {
    let mut bytes = [0; MAX_QUERY];
    loop {
        let Ok((length, from)) = socket.recv_from(&mut bytes).await else {
            continue;
        };
        // Ignore invalid queries and failed sends. A resolver that gets no response repeats its query.
        if let Some(response) = respond(&bytes[..length], &records) {
            let _ = socket.send_to(&response, from).await;
        }
    }
}

fn respond(query: &[u8], records: &[Record]) -> Option<Vec<u8>> {
    let message = Message::from_vec(query).ok()?;
    let query = message.queries.first()?;
    let mut answers: Vec<Record> = records.to_vec();
    answers.retain(|record| record.name == query.name);
    let mut response = Message::response(message.metadata.id, message.metadata.op_code);
    // Without these flags Go treats an empty response as a failure of the server.
    response.metadata.authoritative = true;
    response.metadata.recursion_available = true;
    response.metadata.recursion_desired = message.metadata.recursion_desired;
    if answers.is_empty() {
        response.metadata.response_code = ResponseCode::NXDomain;
    }
    answers.retain(|record| record.record_type() == query.query_type);
    response.add_query(query.clone());
    response.add_answers(answers);
    response.to_vec().ok()
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;
    use hickory_proto::rr::RecordType;

    use super::*;

    fn ask(name: &str, kind: RecordType) -> Message {
        let records = [
            service("_etcd-server._tcp.a.test.", "m1.a.test.", 7).unwrap(),
            host("m1.a.test.").unwrap(),
        ];
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        let response = respond(&query.to_vec().unwrap(), &records).unwrap();
        let response = Message::from_vec(&response).unwrap();
        assert_eq!(response.metadata.id, query.metadata.id);
        response
    }

    #[test]
    fn a_response_has_only_records_of_the_requested_type() {
        let found = ask("_ETCD-server._tcp.a.test.", RecordType::SRV);
        assert_eq!(found.answers.len(), 1);
        assert_eq!(ask("m1.a.test.", RecordType::A).answers.len(), 1);
        let other = ask("m1.a.test.", RecordType::AAAA);
        assert_eq!(other.metadata.response_code, ResponseCode::NoError);
        assert!(other.answers.is_empty());
        let unknown = ask("m2.a.test.", RecordType::A);
        assert_eq!(unknown.metadata.response_code, ResponseCode::NXDomain);
    }
}
