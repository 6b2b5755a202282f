//! A name server with a few records. It can be slow, silent or failing.

mod private;

use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use hickory_proto::op::{Message, ResponseCode};
pub use hickory_proto::rr::Record;
use hickory_proto::rr::rdata::{A, SRV};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

pub use private::PrivateNameServer;

/// TTL of all records, in seconds.
const TTL: u32 = 1;
/// Maximum size of a query, in bytes.
const MAX_QUERY: usize = 4096;

/// What a name server does. Tests change it while the server runs.
#[derive(Debug, Default)]
pub struct Zone {
    pub records: Vec<Record>,
    pub answers: Answers,
    /// Queries of these types wait until the type is removed from the list.
    pub held: Vec<RecordType>,
    /// The response for each name in this domain is SERVFAIL.
    pub failing: Option<Name>,
    pub queries: usize,
    pub responses: usize,
}

/// How long the name server takes to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answers {
    After(Duration),
    /// Queries are lost.
    Never,
}

impl Default for Answers {
    fn default() -> Answers {
        Answers::After(Duration::ZERO)
    }
}

impl fmt::Display for Answers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Answers::After(delay) => write!(formatter, "the name server needs {delay:?}"),
            Answers::Never => formatter.write_str("the name server is silent"),
        }
    }
}

/// Answers until it is dropped.
#[derive(Debug)]
pub struct NameServer {
    pub zone: watch::Sender<Zone>,
    task: JoinHandle<()>,
}

impl NameServer {
    pub fn start(socket: std::net::UdpSocket, records: Vec<Record>) -> Result<NameServer> {
        socket.set_nonblocking(true)?;
        let socket = Arc::new(UdpSocket::from_std(socket)?);
        let zone = watch::Sender::new(Zone {
            records,
            ..Zone::default()
        });
        let task = tokio::spawn(serve(socket, zone.clone()));
        Ok(NameServer { zone, task })
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A record of any type. Here and below, a name ends with a dot.
pub fn record(name: &str, data: RData) -> Result<Record> {
    Ok(Record::from_rdata(Name::from_ascii(name)?, TTL, data))
}

/// An SRV record.
pub fn service(name: &str, host: &str, port: u16) -> Result<Record> {
    let target = Name::from_ascii(host)?;
    record(name, RData::SRV(SRV::new(0, 0, port, target)))
}

/// The address record of a host on loopback.
pub fn host(name: &str) -> Result<Record> {
    record(name, RData::A(A(Ipv4Addr::LOCALHOST)))
}

/// Ignores invalid queries and failed sends. A resolver that gets no response repeats its query.
async fn serve(socket: Arc<UdpSocket>, zone: watch::Sender<Zone>) {
    let mut bytes = [0; MAX_QUERY];
    let mut replies = JoinSet::new();
    while let Ok((length, from)) = socket.recv_from(&mut bytes).await {
        let Ok(request) = Message::from_vec(&bytes[..length]) else {
            continue;
        };
        zone.send_modify(|zone| zone.queries += 1);
        let socket = Arc::clone(&socket);
        let zone = zone.clone();
        replies.spawn(async move {
            if let Some(response) = respond_when_due(&request, zone.subscribe()).await
                && socket.send_to(&response, from).await.is_ok()
            {
                zone.send_modify(|zone| zone.responses += 1);
            }
        });
        while replies.try_join_next().is_some() {}
    }
}

async fn respond_when_due(request: &Message, mut zone: watch::Receiver<Zone>) -> Option<Vec<u8>> {
    let answers = zone.borrow().answers;
    match answers {
        Answers::Never => return None,
        Answers::After(Duration::ZERO) => {}
        Answers::After(delay) => sleep(delay).await,
    }
    let kind = request.queries.first()?.query_type;
    let zone = zone
        .wait_for(|zone| !zone.held.contains(&kind))
        .await
        .ok()?;
    respond(request, &zone)
}

fn respond(request: &Message, zone: &Zone) -> Option<Vec<u8>> {
    let query = request.queries.first()?;
    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    // Without these flags Go treats an empty response as a failure of the server.
    response.metadata.authoritative = true;
    response.metadata.recursion_available = true;
    response.metadata.recursion_desired = request.metadata.recursion_desired;
    response.add_query(query.clone());
    let mut records = zone.records.clone();
    records.retain(|record| record.name == query.name);
    if (zone.failing.iter()).any(|domain| domain.zone_of(&query.name)) {
        response.metadata.response_code = ResponseCode::ServFail;
    } else if records.is_empty() {
        response.metadata.response_code = ResponseCode::NXDomain;
    } else {
        records.retain(|record| record.record_type() == query.query_type);
        response.add_answers(records);
    }
    response.to_vec().ok()
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;

    use super::*;

    fn ask(name: &str, kind: RecordType) -> Message {
        let records = vec![
            service("_etcd-server._tcp.a.test.", "m1.a.test.", 7).unwrap(),
            host("m1.a.test.").unwrap(),
        ];
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        let zone = Zone {
            records,
            ..Zone::default()
        };
        let response = respond(&query, &zone).unwrap();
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
