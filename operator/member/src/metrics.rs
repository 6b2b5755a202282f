//! Reads values that only the metrics of a member contain: the certificates in use, the compacted revision, the free
//! disk space, the versions, the progress of snapshots, and the state of a standby.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use mainstay_ids::MemberId;
use mainstay_probe::metrics_page::{self, Sample};

use crate::error::Error;
use crate::probe_port;

/// Has one sample for each certificate in use.
const CERTIFICATE: &str = "mainstay_tls_certificate_expiry_timestamp_seconds";

/// The values that the operator uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    pub certificates: BTreeSet<LoadedCertificate>,
    /// The last compacted revision; 0 if the member does not report it.
    pub compacted: i64,
    /// `None` if the member does not report it.
    pub disk: Option<Disk>,
    /// Whether the index of keys is above its limit.
    pub is_index_full: bool,
    /// The version of Mainstay.
    pub release: Option<String>,
    /// The format that the member's data has.
    pub format: Option<u32>,
    /// `None` unless the default store is a standby.
    pub standby_revision: Option<i64>,
    pub standby_lag_seconds: Option<u64>,
    /// The bytes that the member has yet to send, for each member to which it is sending a snapshot.
    pub snapshot_remaining_bytes: BTreeMap<MemberId, u64>,
}

/// Size of the file system with the member's data, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub size: u64,
    /// 0 while the member refuses writes. Its reserve can be a large part of a small volume.
    pub free: u64,
}

/// A certificate that a member has loaded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoadedCertificate {
    /// The port that uses the certificate: `client` or `peer`.
    pub side: String,
    /// `listening` (server certificate), `dialling` (client certificate) or `trusted` (CA).
    pub role: String,
    /// SHA-256 of the DER form, in lower-case hexadecimal.
    pub fingerprint: String,
}

pub async fn read(socket: SocketAddr) -> Result<Metrics, Error> {
    let (status, body) = probe_port::get(socket, "/metrics").await?;
    if !status.is_success() {
        return Err(Error::Status {
            host: socket.to_string(),
            path: "/metrics".to_owned(),
            status: status.as_u16(),
            text: String::new(),
        });
    }
    Ok(parse(&String::from_utf8_lossy(&body)))
}

fn parse(page: &str) -> Metrics {
    let page = metrics_page::Metrics::new(page.to_owned());
    let of_default_store = |name: &str| {
        let found = page.all(name).find(|it| it.label("store") == "default");
        found.map(|sample| sample.value)
    };
    let disk = || {
        Some(Disk {
            size: page.get("mainstay_disk_size_bytes")? as u64,
            free: match page.get("mainstay_volume_full") {
                Some(1.0) => 0,
                _ => page.get("mainstay_disk_free_bytes")? as u64,
            },
        })
    };
    let build = page.all("mainstay_build_info").next();
    let compacted = page.get("etcd_debugging_mvcc_compact_revision");
    Metrics {
        certificates: page
            .all(CERTIFICATE)
            .filter_map(parse_certificate)
            .collect(),
        compacted: compacted.map_or(0, |value| value as i64),
        disk: disk(),
        is_index_full: page.get("mainstay_index_full") > Some(0.0),
        release: build.map(|build| build.label("version").to_owned()),
        format: page.get("mainstay_format_in_use").map(|value| value as u32),
        standby_revision: of_default_store("mainstay_standby_revision").map(|value| value as i64),
        standby_lag_seconds: of_default_store("mainstay_standby_lag_seconds")
            .map(|value| value as u64),
        snapshot_remaining_bytes: page
            .all("mainstay_snapshot_remaining_bytes")
            .filter_map(parse_snapshot)
            .collect(),
    }
}

/// `None` for a peer that gets no snapshot.
fn parse_snapshot(sample: Sample<'_>) -> Option<(MemberId, u64)> {
    let peer = u64::from_str_radix(sample.label("To"), 16).ok()?;
    (sample.value > 0.0).then_some((MemberId(peer), sample.value as u64))
}

fn parse_certificate(sample: Sample<'_>) -> Option<LoadedCertificate> {
    let value = |name: &str| Some(sample.label(name).to_owned()).filter(|it| !it.is_empty());
    Some(LoadedCertificate {
        side: value("side")?,
        role: value("role")?,
        fingerprint: value("fingerprint")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_parsed() {
        let text = "# TYPE mainstay_tls_certificate_expiry_timestamp_seconds gauge\n\
            mainstay_tls_certificate_expiry_timestamp_seconds{side=\"client\",role=\"trusted\",fingerprint=\"ab\"} 1\n\
            etcd_debugging_mvcc_compact_revision 7\n\
            mainstay_tls_certificate_expiry_timestamp_seconds{odd=\"1\"} 1\n\
            mainstay_tls_reloads_total{side=\"client\"} 3\n\
            mainstay_disk_size_bytes 1e9\n\
            mainstay_disk_free_bytes 250000000\n";
        let found = parse(text);
        let expected = LoadedCertificate {
            side: "client".into(),
            role: "trusted".into(),
            fingerprint: "ab".into(),
        };
        assert_eq!(found.certificates, BTreeSet::from([expected]));
        assert_eq!(found.compacted, 7);
        let (size, free) = (1_000_000_000, 250_000_000);
        assert_eq!(found.disk, Some(Disk { size, free }));
        for (is_full, free) in [(0, free), (1, 0)] {
            let found = parse(&format!("{text}mainstay_volume_full {is_full}\n"));
            assert_eq!(found.disk, Some(Disk { size, free }));
        }
    }

    #[test]
    fn only_the_default_store_makes_the_cluster_a_standby() {
        let of = |store: &str| {
            let found = parse(&format!(
                "mainstay_standby_revision{{store=\"{store}\"}} 7\nmainstay_standby_lag_seconds{{store=\"{store}\"}} 2.5\n"
            ));
            (found.standby_revision, found.standby_lag_seconds)
        };
        assert_eq!(of("default"), (Some(7), Some(2)));
        assert_eq!(of("default.a"), (None, None));
    }

    #[test]
    fn only_peers_that_get_a_snapshot_have_remaining_bytes() {
        let found = parse(
            "mainstay_snapshot_remaining_bytes{To=\"8e9e05c52164694d\"} 23000000000\n\
             mainstay_snapshot_remaining_bytes{To=\"b2\"} 0\n",
        );
        let expected = [(MemberId(0x8e9e_05c5_2164_694d), 23_000_000_000)];
        assert_eq!(found.snapshot_remaining_bytes, BTreeMap::from(expected));
    }

    #[test]
    fn the_index_the_release_and_the_format_are_read() {
        assert!(parse("mainstay_index_full 1").is_index_full);
        assert!(!parse("mainstay_index_full 0").is_index_full);
        let found = parse("mainstay_build_info{version=\"0.4.0\"} 1\n");
        assert_eq!(found.release.as_deref(), Some("0.4.0"));
        assert_eq!(found.format, None);
        assert_eq!(parse("mainstay_format_in_use 2\n").format, Some(2));
    }
}
