//! Members load new certificates without a restart, whether the operator or the user has issued them.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_until;
use mainstay_operator_member::metrics::LoadedCertificate;
use mainstay_pki::{Authority, Leaf};
use serde_json::{Value, json};
use time::Duration;

use crate::operator::cluster::{Cluster, LIMIT, expect_same_pods};
use crate::operator::members::{CertificatesByPod, Members};
use crate::operator::times;
use crate::{image, objects};

/// The kinds of the Secrets with leaf certificates. The name of such a Secret is `<cluster>-<kind>`.
const LEAVES: &[&str] = &["server-tls", "peer-tls", "client-tls", "operator-tls"];
const AUTHORITIES: &[&str] = &["ca", "peer-ca"];

/// Sets an annotation that requests new leaf certificates. No pod may restart.
pub fn rotate_leaves(cluster: &Cluster) -> Result<()> {
    rotate(cluster, "rotate-certificates", LEAVES)
}

/// Like [`rotate_leaves`], but also requests new certificate authorities. At the end, nothing trusts the old
/// ones any more.
pub fn rotate_authorities(cluster: &Cluster) -> Result<()> {
    rotate(cluster, "rotate-ca", &[AUTHORITIES, LEAVES].concat())
}

fn rotate(cluster: &Cluster, annotation: &str, kinds: &[&str]) -> Result<()> {
    let old_pods = cluster.pods()?;
    let read = |kind: &&str| read_pem(cluster, kind, "tls.crt");
    let old: Vec<Vec<u8>> = kinds.iter().map(read).collect::<Result<_>>()?;
    let members = Members::open(cluster)?;
    let started = Instant::now();
    cluster.annotate(annotation, "suite")?;
    wait_until("members use the new certificates", LIMIT, || {
        for (kind, old) in kinds.iter().zip(&old) {
            if read(kind)? == *old {
                return Ok(false);
            }
        }
        let expected = certificates_in_secrets(cluster, ["server-tls", "peer-tls"])?;
        // The client port and the peer port each have one certificate and trust one CA. During the rotation
        // each trusts two CAs.
        Ok(expected.len() == 4
            && all_members_use(&members.loaded_certificates(), old_pods.len(), &expected))
    })?;
    times::record(annotation, started.elapsed());
    cluster.wait_ready(u32::try_from(old_pods.len())?)?;
    expect_same_pods(&old_pods, &cluster.pods()?)
}

/// Reads a PEM text from one of the cluster's Secrets.
fn read_pem(cluster: &Cluster, kind: &str, key: &str) -> Result<Vec<u8>> {
    let name = format!("{}-{kind}", cluster.name);
    let text = cluster.secret(&name)?.remove(key);
    text.with_context(|| format!("{name} has no {key}"))
}

/// The certificates that members must use: those in the Secrets for the client port and for the
/// connections between members.
fn certificates_in_secrets(
    cluster: &Cluster,
    kinds: [&str; 2],
) -> Result<BTreeSet<LoadedCertificate>> {
    let mut certificates = BTreeSet::new();
    for (kind, side) in kinds.into_iter().zip(["client", "peer"]) {
        for (key, role) in [("tls.crt", "listening"), ("ca.crt", "trusted")] {
            let digests = fingerprints(&read_pem(cluster, kind, key)?)?.into_iter();
            certificates.extend(digests.map(|digest| loaded_certificate(side, role, digest)));
        }
    }
    Ok(certificates)
}

/// Describes a certificate in the same way as the metrics of a member do.
pub fn loaded_certificate(side: &str, role: &str, fingerprint: String) -> LoadedCertificate {
    LoadedCertificate {
        side: side.to_owned(),
        role: role.to_owned(),
        fingerprint,
    }
}

/// True if `count` members have responded and their listeners use exactly the expected certificates.
pub fn all_members_use(
    loaded: &CertificatesByPod,
    count: usize,
    expected: &BTreeSet<LoadedCertificate>,
) -> bool {
    loaded.len() == count
        && loaded.values().all(|certificates| {
            let certificates = certificates.iter();
            let of_listeners = certificates.filter(|certificate| certificate.role != "dialling");
            of_listeners.eq(expected)
        })
}

/// Two certificate authorities of the user. They issue the certificates for a cluster whose
/// `tls.source` is `Secrets`.
pub struct Issuer {
    client_ca: Authority,
    peer_ca: Authority,
}

impl Issuer {
    pub fn new(name: &str) -> Result<Self> {
        Ok(Self {
            client_ca: Authority::new(&format!("{name} for clients"))?,
            peer_ca: Authority::new(&format!("{name} for members"))?,
        })
    }

    /// The three Secrets for a cluster, and a fourth with a certificate that belongs to no user in
    /// the store. With these Secrets, the cluster trusts this issuer and those in `trusted`.
    pub fn secrets(&self, cluster: &Cluster, days: i64, trusted: &[&Issuer]) -> Result<Vec<Value>> {
        let (name, namespace) = (cluster.name, &cluster.namespace);
        let peers = format!("*.{name}-peer.{namespace}.svc");
        let leaf = |common_name: &str, names: &[&str], for_servers: bool| Leaf {
            common_name: common_name.to_owned(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            not_after: Duration::days(days),
            for_servers,
            ..Leaf::default()
        };
        let service = format!("{name}-client.{namespace}.svc");
        let server_names = [peers.as_str(), &service, "localhost", "127.0.0.1"];
        let bundle = |ca: fn(&Issuer) -> &Authority| {
            let issuers = trusted.iter().copied().chain([self]);
            issuers.map(|issuer| ca(issuer).pem()).collect::<String>()
        };
        let client_bundle = bundle(|issuer| &issuer.client_ca);
        let peer_bundle = bundle(|issuer| &issuer.peer_ca);
        let server = self.client_ca.issue(&leaf("server", &server_names, true))?;
        let peer = self.peer_ca.issue(&leaf("peer", &[&peers], true))?;
        let root = self.client_ca.issue(&leaf("root", &[], false))?;
        let nobody = self.client_ca.issue(&leaf("nobody", &[], false))?;
        Ok(vec![
            secret(cluster, "server", &server, &client_bundle),
            secret(cluster, "peer", &peer, &peer_bundle),
            secret(cluster, "operator", &root, &client_bundle),
            // The cluster does not use this Secret. Its certificate is trusted, but has no user.
            secret(cluster, "nobody", &nobody, &client_bundle),
        ])
    }

    /// A Secret for the client port whose certificate lacks the names of the members and of the Service.
    pub fn incomplete_server_secret(&self, cluster: &Cluster) -> Result<Value> {
        let pair = self.client_ca.issue(&Leaf {
            names: vec!["db.example.com".to_owned()],
            ..Leaf::default()
        })?;
        Ok(secret(cluster, "server", &pair, &self.client_ca.pem()))
    }
}

/// The field `tls` of a spec that uses the Secrets of [`Issuer::secrets`].
pub fn tls_spec(cluster: &Cluster) -> Value {
    let name = |kind: &str| format!("{}-{kind}", cluster.name);
    json!({"source": "Secrets", "secrets": {
        "server": name("server"), "peer": name("peer"), "operator": name("operator"),
    }})
}

fn secret(cluster: &Cluster, kind: &str, pair: &(String, String), bundle: &str) -> Value {
    let (certificate, key) = pair;
    let data = json!({"tls.crt": certificate, "tls.key": key, "ca.crt": bundle});
    let mut secret = objects::secret(&format!("{}-{kind}", cluster.name), data);
    secret["type"] = json!("kubernetes.io/tls");
    secret
}

/// Replaces the issuer of a cluster in three steps: trust both issuers, use the certificates of the
/// new one, and stop trusting the old one. Members load each change without a restart.
pub fn replace_issuer(cluster: &Cluster, old: &Issuer, new: &Issuer) -> Result<()> {
    let old_pods = cluster.pods()?;
    let old_expiry = cluster.get()?["status"]["certificatesUntil"].clone();
    let members = Members::open(cluster)?;
    let started = Instant::now();
    for (stage, secrets) in [
        ("trust-both", old.secrets(cluster, 30, &[new])?),
        ("use-new", new.secrets(cluster, 60, &[old])?),
        ("trust-only-new", new.secrets(cluster, 60, &[])?),
    ] {
        cluster.kubectl.apply(&secrets)?;
        // Without this annotation, members would trust the old client CA for another thirty days.
        cluster.annotate("rotate-ca", stage)?;
        let expected = certificates_in_secrets(cluster, ["server", "peer"])?;
        wait_until("all members have loaded the Secrets", LIMIT, || {
            let loaded = members.loaded_certificates();
            Ok(all_members_use(&loaded, old_pods.len(), &expected))
        })?;
        cluster.wait_ready(u32::try_from(old_pods.len())?)?;
    }
    times::record("replace the certificate authorities", started.elapsed());
    expect_same_pods(&old_pods, &cluster.pods()?)?;
    cluster.wait_until("the status has the new expiry date", |object| {
        let expiry = &object["status"]["certificatesUntil"];
        expiry.is_string() && *expiry != old_expiry
    })?;
    let path = "{.items[*].status.containerStatuses[*].restartCount}";
    let restarts = cluster.kubectl.field(&cluster.all("pods"), path)?;
    let mut restarts = restarts.split_whitespace();
    ensure!(restarts.all(|count| count == "0"), "members have restarted");
    Ok(())
}

/// The SHA-256 digest of each certificate in a PEM text, in hexadecimal.
pub fn fingerprints(pem: &[u8]) -> Result<Vec<String>> {
    let certificates = pem::parse_many(pem)?;
    let digests = certificates.iter().map(|one| image::digest(one.contents()));
    Ok(digests.collect())
}
