//! The content of each certificate of a cluster, and the names of the Secrets.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use mainstay_operator_api::tls::{TlsSource, TlsSpec};
use mainstay_operator_plan::observed::{Leaf, Plane};
use time::Duration;

use super::names::CertificateNames;
use super::{CertificateRequest, Purpose};
use crate::render::ClusterInfo;

/// The user with all permissions, as in etcd.
pub const ROOT: &str = "root";

/// The common name of a CA that is created at `now`. Each CA needs a unique name: clients find the issuer of a
/// certificate by name.
pub fn ca_common_name(info: &ClusterInfo<'_>, plane: Plane, now: SystemTime) -> String {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}{}", ca_name_prefix(info, plane), since_epoch.as_secs())
}

/// The start of the common names of all CAs that the operator creates for one plane of a cluster.
pub fn ca_name_prefix(info: &ClusterInfo<'_>, plane: Plane) -> String {
    // A common name has at most 64 characters (RFC 5280, ub-common-name), and the time needs ten.
    const CHARACTERS_MAX: usize = 54;
    let kind = match plane {
        Plane::Client => "clients",
        Plane::Peer => "members",
    };
    let text = format!("{kind} of {}/{} ", info.namespace, info.name);
    let excess = text.len().saturating_sub(CHARACTERS_MAX);
    // The server trims the names in `--tls-strict-cas`.
    text.chars()
        .skip(excess)
        .skip_while(|c| *c == ' ')
        .collect()
}

/// The certificate that members present to clients.
pub fn server(
    names: &CertificateNames<'_>,
    info: &ClusterInfo<'_>,
    days: u32,
) -> CertificateRequest {
    CertificateRequest {
        // No user has this name, so the certificate gives no permissions.
        common_name: format!("{}-server", names.cluster),
        names: names.server(&info.spec.tls.extra_sans),
        purpose: Purpose::Member,
        lifetime: Duration::days(days.into()),
    }
}

/// The certificate for connections between members.
pub fn peer(names: &CertificateNames<'_>, days: u32) -> CertificateRequest {
    CertificateRequest {
        common_name: format!("{}-peer", names.cluster),
        names: names.peer(),
        purpose: Purpose::Member,
        lifetime: Duration::days(days.into()),
    }
}

/// A client certificate of `root`, for the operator and for administrators.
pub fn root_client(days: u32) -> CertificateRequest {
    CertificateRequest {
        common_name: ROOT.to_owned(),
        names: Vec::new(),
        purpose: Purpose::Client,
        lifetime: Duration::days(days.into()),
    }
}

/// The request for a certificate of the cluster.
pub fn request(info: &ClusterInfo<'_>, leaf: Leaf) -> CertificateRequest {
    let (names, days) = (info.certificate_names(), info.spec.tls.certificate_days);
    match leaf {
        Leaf::Server => server(&names, info, days),
        Leaf::Peer => peer(&names, days),
        Leaf::Client | Leaf::Operator => root_client(days),
    }
}

/// The names that a certificate of the cluster must have. If cert-manager or the user issues the certificate, it needs only
/// the names that members and the operator use to connect.
pub fn required_names(info: &ClusterInfo<'_>, leaf: Leaf) -> Vec<String> {
    if info.spec.tls.source == TlsSource::Operator {
        return request(info, leaf).names;
    }
    let (name, namespace) = (info.name, info.namespace);
    let members = format!("*.{name}-peer.{namespace}.svc");
    match leaf {
        Leaf::Server => vec![members, format!("{name}-client.{namespace}.svc")],
        Leaf::Peer => vec![members],
        Leaf::Client | Leaf::Operator => Vec::new(),
    }
}

/// The name of the Secret with a CA of the operator.
pub fn ca_secret(cluster: &str, plane: Plane) -> String {
    match plane {
        Plane::Client => format!("{cluster}-ca"),
        Plane::Peer => format!("{cluster}-peer-ca"),
    }
}

/// The name of the Secret with a certificate in use. Only the operator writes this Secret.
pub fn leaf_secret(cluster: &str, leaf: Leaf) -> String {
    format!("{cluster}-{}-tls", suffix(leaf))
}

/// The names of the Secrets that cert-manager or the user fills. Empty if the operator issues the certificates.
pub fn issued_secrets(cluster: &str, spec: &TlsSpec) -> BTreeMap<Leaf, String> {
    match (spec.source, &spec.secrets) {
        (TlsSource::CertManager, _) => {
            let leaves = Leaf::ALL.into_iter();
            let names = leaves.map(|leaf| (leaf, format!("{cluster}-{}-issued", suffix(leaf))));
            names.collect()
        }
        (TlsSource::Secrets, Some(secrets)) => BTreeMap::from([
            (Leaf::Server, secrets.server.clone()),
            (Leaf::Peer, secrets.peer.clone()),
            (Leaf::Operator, secrets.operator.clone()),
        ]),
        (TlsSource::Operator | TlsSource::Secrets, _) => BTreeMap::new(),
    }
}

fn suffix(leaf: Leaf) -> &'static str {
    match leaf {
        Leaf::Server => "server",
        Leaf::Peer => "peer",
        Leaf::Client => "client",
        Leaf::Operator => "operator",
    }
}
