//! Reads the status of each member over HTTP, so that no client program is needed.

use serde_json::Value;

use crate::up::Certificates;

const PATH: &str = "maintenance/status";
/// The time limit for one member, in seconds.
const TIMEOUT: u64 = 2;

/// One member's response to `Maintenance.Status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub endpoint: String,
    pub member_id: u64,
    pub leader_id: u64,
    pub term: u64,
    pub revision: u64,
    pub db_size: u64,
}

impl Status {
    pub fn role(&self) -> &'static str {
        match self.leader_id {
            0 => "no leader",
            leader if leader == self.member_id => "leader",
            _ => "follower",
        }
    }
}

/// Gets the status of every endpoint. Members that do not respond are missing in the result.
pub fn fetch(endpoints: &[String], certificates: Option<&Certificates>) -> Vec<Status> {
    let fetch_one = |endpoint: &String| {
        if let Some(certificates) = certificates {
            return parse(
                endpoint,
                certificates.post(endpoint, PATH, "{}").ok()?.as_bytes(),
            );
        }
        let request = minreq::post(format!("http://{endpoint}/v3/{PATH}"));
        let response = request.with_body("{}").with_timeout(TIMEOUT).send().ok()?;
        parse(endpoint, response.as_bytes())
    };
    endpoints.iter().filter_map(fetch_one).collect()
}

/// Parses the JSON of a `StatusResponse`. Returns `None` if the JSON is invalid or is an error response.
fn parse(endpoint: &str, json: &[u8]) -> Option<Status> {
    let response: Value = serde_json::from_slice(json).ok()?;
    let header = response.get("header")?;
    // Protobuf's JSON format writes 64-bit numbers as strings, and omits fields whose value is zero.
    let number = |value: Option<&Value>| {
        let text = value.and_then(Value::as_str);
        text.and_then(|text| text.parse().ok()).unwrap_or(0)
    };
    Some(Status {
        endpoint: endpoint.to_owned(),
        member_id: number(header.get("member_id")),
        leader_id: number(response.get("leader")),
        term: number(response.get("raftTerm")),
        revision: number(header.get("revision")),
        db_size: number(response.get("dbSize")),
    })
}

/// Formats a table with one line for each endpoint, also for those that did not respond.
pub fn table(endpoints: &[String], members: &[Status]) -> String {
    let mut lines = vec![format!(
        "{:<24} {:<17} {:<9} {:>6} {:>10} {:>10}",
        "endpoint", "member", "role", "term", "revision", "size"
    )];
    for endpoint in endpoints {
        let Some(member) = members.iter().find(|member| &member.endpoint == endpoint) else {
            lines.push(format!("{endpoint:<24} does not respond"));
            continue;
        };
        let role = member.role();
        let id = format!("{:x}", member.member_id);
        let size = format_size(member.db_size);
        lines.push(format!(
            "{endpoint:<24} {id:<17} {role:<9} {:>6} {:>10} {size:>10}",
            member.term, member.revision
        ));
    }
    lines.join("\n")
}

/// Formats a size with a binary unit, such as `20.0 KiB`.
pub fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["B", "KiB", "MiB", "GiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    match unit {
        0 => format!("{bytes} B"),
        _ => format!("{value:.1} {}", UNITS[unit]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: &str = r#"{"header":{"cluster_id":"35","member_id":"17","revision":"5","raft_term":"2"},
        "version":"3.7.1","dbSize":"20480","leader":"17","raftIndex":"9","raftTerm":"2"}"#;

    fn leader() -> Status {
        parse("127.0.0.1:2379", RESPONSE.as_bytes()).unwrap()
    }

    #[test]
    fn the_json_of_a_member_is_parsed() {
        let expected = Status {
            endpoint: "127.0.0.1:2379".into(),
            member_id: 17,
            leader_id: 17,
            term: 2,
            revision: 5,
            db_size: 20480,
        };
        assert_eq!(leader(), expected);
        let error = br#"{"code":14,"message":"etcdserver: no leader"}"#;
        assert_eq!(parse("127.0.0.1:2379", error), None);
    }

    #[test]
    fn the_table_has_a_line_for_an_unreachable_member() {
        let endpoints = ["127.0.0.1:2379", "127.0.0.1:1"].map(str::to_owned);
        let text = table(&endpoints, &[leader()]);
        assert!(text.contains("leader"), "{text}");
        let line = "127.0.0.1:1              does not respond";
        assert!(text.contains(line), "{text}");
    }

    #[test]
    fn sizes_have_units() {
        assert_eq!(format_size(20), "20 B");
        assert_eq!(format_size(20480), "20.0 KiB");
        assert_eq!(format_size(3 << 30), "3.0 GiB");
    }
}
