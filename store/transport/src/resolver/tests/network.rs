//! Name servers on loopback, and settings files that point to them.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use hickory_resolver::proto::op::{Message, ResponseCode as Rcode};
use hickory_resolver::proto::rr::{RData, Record, RecordType};
use tokio::net::UdpSocket;
use tokio::sync::watch;

use crate::Resolver;
use crate::resolver::settings::Sources;

/// A silent server makes a query wait for a minute. A test that waits for it fails at its own limit.
const OPTIONS: &str = "options timeout:30 attempts:2";

/// What a name server does. Tests change it while the server runs.
#[derive(Default)]
pub struct Zone {
    pub records: Vec<(&'static str, RData)>,
    /// Queries of these types wait until the type is removed from the list.
    pub held: Vec<RecordType>,
    pub fails: bool,
    pub queries: usize,
    pub responses: usize,
}

pub struct Network {
    pub resolver: Resolver,
    /// The zone of the server at 127.0.0.1, 127.0.0.2 and so on.
    pub zones: Vec<watch::Sender<Zone>>,
    dir: tempfile::TempDir,
}

impl Network {
    pub async fn start(servers: u8, hosts: &[u8], search: &str) -> Network {
        let sockets = bind(servers).await;
        let port = sockets[0].local_addr().unwrap().port();
        let dir = tempfile::tempdir().unwrap();
        let sources = Sources {
            hosts: dir.path().join("hosts"),
            resolv_conf: dir.path().join("resolv.conf"),
            port,
        };
        std::fs::write(&sources.hosts, hosts).unwrap();
        std::fs::write(&sources.resolv_conf, resolv_conf(1..=servers, search)).unwrap();
        let start = |socket| {
            let zone = watch::Sender::new(Zone::default());
            tokio::spawn(serve(Arc::new(socket), zone.clone()));
            zone
        };
        Network {
            resolver: Resolver::new(sources).unwrap(),
            zones: sockets.into_iter().map(start).collect(),
            dir,
        }
    }

    /// Replaces a settings file, as editors and network managers do.
    pub fn replace(&self, file: &str, text: &str) {
        let new = self.dir.path().join("new");
        std::fs::write(&new, text).unwrap();
        std::fs::rename(new, self.dir.path().join(file)).unwrap();
    }

    pub fn set(&self, server: usize, name: &'static str, addresses: &[&str]) {
        let record = |address: &&str| (name, RData::from(address.parse::<IpAddr>().unwrap()));
        self.zones[server].send_modify(|zone| {
            zone.records.retain(|(known, _)| *known != name);
            zone.records.extend(addresses.iter().map(record));
        });
    }

    pub fn hold(&self, server: usize, kinds: &[RecordType]) {
        self.zones[server].send_modify(|zone| zone.held = kinds.to_vec());
    }
}

pub fn resolv_conf(servers: impl Iterator<Item = u8>, search: &str) -> String {
    let servers: Vec<_> = servers
        .map(|it| format!("nameserver 127.0.0.{it}"))
        .collect();
    format!("{}\nsearch {search}\n{OPTIONS}\n", servers.join("\n"))
}

/// Finds a port that is free on the addresses of all servers.
async fn bind(servers: u8) -> Vec<UdpSocket> {
    let mut sockets: Vec<UdpSocket> = Vec::new();
    while sockets.len() < servers.into() {
        let port = sockets
            .first()
            .map_or(0, |it| it.local_addr().unwrap().port());
        let address = Ipv4Addr::new(127, 0, 0, sockets.len() as u8 + 1);
        match UdpSocket::bind((address, port)).await {
            Ok(socket) => sockets.push(socket),
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => sockets.clear(),
            Err(error) => panic!("cannot listen on {address}: {error}"),
        }
    }
    sockets
}

async fn serve(socket: Arc<UdpSocket>, zone: watch::Sender<Zone>) {
    let mut bytes = [0; 4096];
    while let Ok((length, from)) = socket.recv_from(&mut bytes).await {
        let request = Message::from_vec(&bytes[..length]).unwrap();
        zone.send_modify(|zone| zone.queries += 1);
        let (socket, zone, mut changes) = (socket.clone(), zone.clone(), zone.subscribe());
        tokio::spawn(async move {
            let is_free = |zone: &Zone| !zone.held.contains(&request.queries[0].query_type);
            let response = respond(&request, &changes.wait_for(is_free).await.unwrap());
            drop(socket.send_to(&response, from).await);
            zone.send_modify(|zone| zone.responses += 1);
        });
    }
}

fn respond(request: &Message, zone: &Zone) -> Vec<u8> {
    let query = &request.queries[0];
    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    response.add_query(query.clone());
    let name = query.name.to_ascii();
    let records = zone.records.iter().filter(|(known, _)| *known == name);
    if zone.fails {
        response.metadata.response_code = Rcode::ServFail;
    } else if records.clone().count() == 0 {
        response.metadata.response_code = Rcode::NXDomain;
    } else {
        for (_, data) in records.filter(|(_, data)| data.record_type() == query.query_type) {
            response.add_answer(Record::from_rdata(query.name.clone(), 1, data.clone()));
        }
    }
    response.to_vec().unwrap()
}
