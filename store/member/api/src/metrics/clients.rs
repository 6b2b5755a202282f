//! Counts requests by the API version of the client.

use parking_lot::RwLock;
use prometheus::{IntCounter, IntCounterVec};

use super::Registry;
use crate::limits::{CLIENT_VERSION_BYTES, CLIENT_VERSIONS};

/// The number of versions is limited, because clients can send any text.
pub struct ClientVersions {
    requests: IntCounterVec,
    /// Each version with its two counters: index 0 for unary calls, index 1 for streams.
    known: RwLock<Vec<(String, [IntCounter; 2])>>,
}

/// A version is counted under this name if its text is too long, or if there are too many versions already.
const OTHER: &str = "other";

impl ClientVersions {
    pub fn new(registry: &Registry) -> Self {
        ClientVersions {
            requests: registry.counters(
                "etcd_server_client_requests_total",
                "The total number of client requests per client version.",
                &["client_api_version", "type"],
            ),
            known: RwLock::default(),
        }
    }

    pub fn count(&self, is_stream: bool, name: &str) {
        let is_short = name.len() <= CLIENT_VERSION_BYTES;
        let name = if is_short { name } else { OTHER };
        if self.count_known(is_stream, name) {
            return;
        }
        let mut versions = self.known.write();
        let has_space = versions.len() < CLIENT_VERSIONS;
        let name = if has_space { name } else { OTHER };
        if versions.iter().all(|(known, _)| known != name) {
            let counter = |kind| self.requests.with_label_values(&[name, kind]);
            versions.push((name.to_owned(), ["unary", "stream"].map(counter)));
        }
        drop(versions);
        self.count_known(is_stream, name);
    }

    /// Returns false if the version has no counters yet.
    fn count_known(&self, is_stream: bool, name: &str) -> bool {
        let versions = self.known.read();
        let Some((_, counters)) = versions.iter().find(|(known, _)| known == name) else {
            return false;
        };
        counters[usize::from(is_stream)].inc();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(versions: &ClientVersions, name: &str) -> [u64; 2] {
        ["unary", "stream"].map(|kind| versions.requests.with_label_values(&[name, kind]).get())
    }

    #[test]
    fn versions_above_the_limit_share_one_series() {
        let versions = ClientVersions::new(&Registry::default());
        for n in 0..CLIENT_VERSIONS + 5 {
            versions.count(false, &format!("v{n}"));
        }
        versions.count(true, "v0");
        assert_eq!(versions.known.read().len(), CLIENT_VERSIONS + 1);
        assert_eq!(count(&versions, "v0"), [1, 1]);
        assert_eq!(count(&versions, OTHER), [5, 0]);
    }

    #[test]
    fn long_versions_get_no_series() {
        let versions = ClientVersions::new(&Registry::default());
        versions.count(false, &"3".repeat(60_000));
        assert_eq!(count(&versions, OTHER), [1, 0]);
    }
}
