//! Reads or watches the identity and the role of a member, from the path `/member` of its probe port.

use std::net::SocketAddr;
use std::time::Duration;

use futures::{Stream, StreamExt};
use mainstay_ids::{ClusterId, MemberId};
use serde::Deserialize;

use crate::error::Error;
use crate::probe_port;

const PATH: &str = "/member";
/// The stream is broken if no data arrives for this long. The member sends a line at least every ten seconds.
const MAX_SILENCE: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Learner,
    /// The member has no leader.
    None,
}

/// Identity and role of a member. IDs are hexadecimal in the JSON.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct MemberInfo {
    #[serde(deserialize_with = "hexadecimal")]
    pub id: MemberId,
    /// Empty until the member has published its name in the cluster.
    #[serde(default)]
    pub name: String,
    #[serde(rename = "clusterID", deserialize_with = "hexadecimal")]
    pub cluster_id: ClusterId,
    pub role: Role,
    pub term: u64,
    /// The end of the log on disk. Only set while the process runs but does not take part in its cluster.
    #[serde(default)]
    pub log: Option<LogEnd>,
    /// The incarnation of the member that wrote the data; `None` without an intent file.
    #[serde(default)]
    pub incarnation: Option<u64>,
}

/// The last entry of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

fn hexadecimal<'de, D: serde::Deserializer<'de>, Id: From<u64>>(from: D) -> Result<Id, D::Error> {
    let text = String::deserialize(from)?;
    u64::from_str_radix(&text, 16)
        .map(Id::from)
        .map_err(serde::de::Error::custom)
}

impl Role {
    /// The value of the pod label `mainstay.dev/role`, which Services select.
    pub fn label(self) -> Option<&'static str> {
        match self {
            Role::Leader => Some("leader"),
            Role::Follower => Some("follower"),
            Role::Learner => Some("learner"),
            Role::None => None,
        }
    }
}

/// Reads the current state. Fails while the process waits for its membership intent.
pub async fn read(socket: SocketAddr) -> Result<MemberInfo, Error> {
    let (status, body) = probe_port::get(socket, PATH).await?;
    let text = String::from_utf8_lossy(&body);
    match status.is_success() {
        true => parse(socket, &text),
        false => Err(Error::Status {
            host: socket.to_string(),
            path: PATH.to_owned(),
            status: status.as_u16(),
            text: text.trim().to_owned(),
        }),
    }
}

/// Streams the current state and each change until the member stops.
pub async fn watch(
    socket: SocketAddr,
) -> Result<impl Stream<Item = Result<MemberInfo, Error>> + use<>, Error> {
    let path = format!("{PATH}?watch=true");
    let lines = probe_port::lines(socket, &path, MAX_SILENCE).await?;
    Ok(lines.map(move |line| parse(socket, &line?)))
}

fn parse(socket: SocketAddr, text: &str) -> Result<MemberInfo, Error> {
    serde_json::from_str(text).map_err(|error| Error::Malformed {
        host: socket.to_string(),
        path: PATH.to_owned(),
        reason: error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_parsed() {
        let socket = SocketAddr::from(([127, 0, 0, 1], 2381));
        let line = r#"{"id":"8e9e05c52164694d","name":"a-0","clusterID":"cdf818194e3a8c32","role":"leader","term":3,"leader":"8e9e05c52164694d"}"#;
        let info = parse(socket, line).unwrap();
        assert_eq!((info.role, info.term), (Role::Leader, 3));
        assert_eq!(info.id, MemberId(0x8e9e_05c5_2164_694d));
        assert_eq!(info.log, None);
        let with_log = line.replace("\"term\":3", r#""term":3,"log":{"term":3,"index":7}"#);
        let log = parse(socket, &with_log).unwrap().log;
        assert_eq!(log, Some(LogEnd { term: 3, index: 7 }));
        let without_leader = line.replace("leader\",\"term", "none\",\"term");
        assert_eq!(parse(socket, &without_leader).unwrap().role.label(), None);
        for bad_line in [
            "",
            "{}",
            r#"{"id":"zz","clusterID":"1","role":"leader","term":1}"#,
        ] {
            assert!(matches!(
                parse(socket, bad_line),
                Err(Error::Malformed { .. })
            ));
        }
    }
}
