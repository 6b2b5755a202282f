//! Name servers on loopback, and settings files that point to them.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use hickory_resolver::proto::rr::{RData, RecordType};
use mainstay_network::name_server::{NameServer, Zone, record};
use tokio::sync::watch;

use crate::Resolver;
use crate::resolver::settings::Sources;

/// A silent server makes a query wait for a minute. A test that waits for it fails at its own limit.
const OPTIONS: &str = "options timeout:30 attempts:2";

pub struct Network {
    pub resolver: Resolver,
    /// The zone of the server at 127.0.0.1, 127.0.0.2 and so on.
    pub zones: Vec<watch::Sender<Zone>>,
    _servers: Vec<NameServer>,
    dir: tempfile::TempDir,
}

impl Network {
    pub fn start(servers: u8, hosts: &[u8], search: &str) -> Network {
        let sockets = bind(servers);
        let port = sockets[0].local_addr().unwrap().port();
        let dir = tempfile::tempdir().unwrap();
        let sources = Sources {
            hosts: dir.path().join("hosts"),
            resolv_conf: dir.path().join("resolv.conf"),
            port,
        };
        std::fs::write(&sources.hosts, hosts).unwrap();
        std::fs::write(&sources.resolv_conf, resolv_conf(1..=servers, search)).unwrap();
        let start = |socket| NameServer::start(socket, Vec::new()).unwrap();
        let servers = Vec::from_iter(sockets.into_iter().map(start));
        Network {
            resolver: Resolver::new(sources).unwrap(),
            zones: servers.iter().map(|server| server.zone.clone()).collect(),
            _servers: servers,
            dir,
        }
    }

    /// Replaces a settings file, as editors and network managers do.
    pub fn replace(&self, file: &str, text: &str) {
        let new = self.dir.path().join("new");
        std::fs::write(&new, text).unwrap();
        std::fs::rename(new, self.dir.path().join(file)).unwrap();
    }

    pub fn set(&self, server: usize, name: &str, addresses: &[&str]) {
        let data = |address: &str| RData::from(address.parse::<IpAddr>().unwrap());
        let record = |address: &&str| record(name, data(address)).unwrap();
        self.zones[server].send_modify(|zone| {
            zone.records.retain(|known| known.name.to_ascii() != name);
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
fn bind(servers: u8) -> Vec<UdpSocket> {
    let mut sockets: Vec<UdpSocket> = Vec::new();
    while sockets.len() < servers.into() {
        let port = sockets
            .first()
            .map_or(0, |it| it.local_addr().unwrap().port());
        let address = Ipv4Addr::new(127, 0, 0, sockets.len() as u8 + 1);
        match UdpSocket::bind((address, port)) {
            Ok(socket) => sockets.push(socket),
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => sockets.clear(),
            Err(error) => panic!("cannot listen on {address}: {error}"),
        }
    }
    sockets
}
