//! Reads values that only the metrics of a member contain: the certificates in use, the compacted revision, the free
//! disk space, the versions, and the state of a standby.
//! The page `/metrics` has thousands of lines. The operator parses only the few that it needs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::error::Error;
use crate::probe_port;

/// The start of a line in `/metrics`. There is one such line for each certificate in use.
const CERTIFICATE: &str = "mainstay_tls_certificate_expiry_timestamp_seconds{";

/// The last compacted revision.
const COMPACTED: &str = "etcd_debugging_mvcc_compact_revision ";

const DISK_SIZE: &str = "mainstay_disk_size_bytes ";
const DISK_FREE: &str = "mainstay_disk_free_bytes ";
const VOLUME_FULL: &str = "mainstay_volume_full ";

const RELEASE: &str = "mainstay_build_info{version=\"";
const FORMAT: &str = "mainstay_format_in_use ";

const STANDBY_REVISION: &str = "mainstay_standby_revision{store=\"default\"} ";
const STANDBY_LAG: &str = "mainstay_standby_lag_seconds{store=\"default\"} ";

/// The values that the operator uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    pub certificates: BTreeSet<LoadedCertificate>,
    /// The last compacted revision; 0 if the member does not report it.
    pub compacted: i64,
    /// `None` if the member does not report it.
    pub disk: Option<Disk>,
    /// The version of Mainstay.
    pub release: Option<String>,
    /// The format that the member's data has. Version 0.1 does not report it.
    pub format: Option<u32>,
    /// `None` unless the default store is a standby.
    pub standby_revision: Option<i64>,
    pub standby_lag_seconds: Option<u64>,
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

fn parse(metrics: &str) -> Metrics {
    let rows = metrics
        .lines()
        .filter_map(|line| line.strip_prefix(CERTIFICATE));
    let labels = rows.filter_map(|row| Some(row.split_once('}')?.0));
    let disk = || {
        Some(Disk {
            size: gauge(metrics, DISK_SIZE)? as u64,
            free: match gauge(metrics, VOLUME_FULL) {
                Some(1.0) => 0,
                _ => gauge(metrics, DISK_FREE)? as u64,
            },
        })
    };
    let release = metrics
        .lines()
        .find_map(|line| line.strip_prefix(RELEASE)?.split('"').next());
    Metrics {
        certificates: labels.filter_map(parse_certificate).collect(),
        compacted: gauge(metrics, COMPACTED).map_or(0, |value| value as i64),
        disk: disk(),
        release: release.map(str::to_owned),
        format: gauge(metrics, FORMAT).map(|value| value as u32),
        standby_revision: gauge(metrics, STANDBY_REVISION).map(|value| value as i64),
        standby_lag_seconds: gauge(metrics, STANDBY_LAG).map(|value| value as u64),
    }
}

/// Reads the value of a gauge. Prometheus metrics can contain large numbers as floats, such as `1e9`.
fn gauge(metrics: &str, name: &str) -> Option<f64> {
    let value = metrics.lines().find_map(|line| line.strip_prefix(name))?;
    value.trim().parse().ok()
}

fn parse_certificate(labels: &str) -> Option<LoadedCertificate> {
    let value = |name: &str| {
        let mut pairs = labels.split(',');
        pairs.find_map(|pair| {
            let value = pair.strip_prefix(name)?.strip_prefix("=\"")?;
            Some(value.trim_end_matches('"').to_owned())
        })
    };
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
    fn a_format_that_is_not_reported_is_unknown() {
        let old = parse("mainstay_build_info{version=\"0.1.0\"} 1\n");
        assert_eq!(old.release.as_deref(), Some("0.1.0"));
        assert_eq!(old.format, None);
        assert_eq!(parse("mainstay_format_in_use 2\n").format, Some(2));
    }
}
