//! Reads CAs and certificates from Secrets, and the certificates that members have loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::owner::owns;
use mainstay_operator_member::metrics::LoadedCertificate as MetricsRow;
use mainstay_operator_plan::observed::{
    Authority, CaCertificate, Certificate, Leaf, LoadedCertificate, Plane, TlsView,
};
use mainstay_transport::Certificate as ParsedCertificate;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::members::MemberResponses;
use crate::objects::Objects;
use crate::observation::Source;
use crate::problems;

/// Secrets that the operator must write but that do not belong to this cluster. Maps the name of each to its plane.
pub fn foreign_secrets<'a>(source: &Source<'a>, objects: &Objects) -> BTreeMap<&'a str, Plane> {
    let uid = source.cluster.metadata.uid.as_deref().unwrap_or_default();
    let leaves = source
        .leaves
        .iter()
        .map(|(leaf, name)| (name.as_str(), leaf.plane()));
    let cas = source
        .authorities
        .iter()
        .map(|(plane, name)| (name.as_str(), *plane));
    let secrets = leaves.chain(cas);
    secrets
        .filter(|(name, _)| {
            let found = objects.secrets.get(*name);
            found.is_some_and(|found| !owns(uid, &found.metadata))
        })
        .collect()
}

pub fn read(
    source: &Source<'_>,
    objects: &Objects,
    responses: &BTreeMap<u32, MemberResponses>,
) -> TlsView {
    let secret = |name: &String| objects.secrets.get(name);
    let cas = source.authorities.iter().filter_map(|(plane, name)| {
        let found = authority(secret(name)?)?;
        Some((*plane, found))
    });
    let certificates = |secrets: &BTreeMap<Leaf, String>| {
        let found = secrets.iter().filter_map(|(leaf, name)| {
            let no_names = Vec::new();
            let names = source.names.get(leaf).unwrap_or(&no_names);
            Some((*leaf, certificate(source.cluster, secret(name)?, names)?))
        });
        found.collect()
    };
    let loaded = responses.iter().filter_map(|(ordinal, response)| {
        let rows = &response.metrics.as_ref().ok()?.certificates;
        let planes = Plane::ALL.into_iter();
        let planes: BTreeMap<_, _> = planes
            .filter_map(|plane| Some((plane, loaded_certificate(rows, plane)?)))
            .collect();
        (!planes.is_empty()).then_some((*ordinal, planes))
    });
    TlsView {
        missing: problems::missing_certificates(source, objects)
            .into_iter()
            .next(),
        cas: cas.collect(),
        foreign: foreign_secrets(source, objects).into_values().collect(),
        leaves: certificates(source.leaves),
        issued: certificates(source.issued),
        loaded: loaded.collect(),
    }
}

/// `None` if the signing certificate is missing or invalid.
fn authority(secret: &Secret) -> Option<Authority> {
    let ca_certificate = |key: &str| {
        let der = read_pem(secret, key).into_iter().next()?;
        let parsed = ParsedCertificate::read(&der)?;
        Some(CaCertificate {
            fingerprint: parsed.fingerprint,
            not_after: timestamp(parsed.not_after),
        })
    };
    Some(Authority {
        signing: ca_certificate("tls.crt")?,
        next: ca_certificate("next.crt"),
        bundle: fingerprints(&read_pem(secret, "ca.crt")),
    })
}

fn certificate(
    cluster: &MainstayCluster,
    secret: &Secret,
    names: &[String],
) -> Option<Certificate> {
    let chain = read_pem(secret, "tls.crt");
    let parsed = ParsedCertificate::read(chain.first()?)?;
    let trusted = read_pem(secret, "ca.crt");
    let missing = missing_names(cluster, secret, names);
    // An address has several notations.
    let mut extra_names = cluster.spec.tls.extra_sans.iter().map(|name| {
        let address = name.parse::<std::net::IpAddr>();
        address.map_or_else(|_| name.clone(), |address| address.to_string())
    });
    Some(Certificate {
        issuer: issuer(&chain, &trusted).unwrap_or_default(),
        not_after: timestamp(parsed.not_after),
        bundle: fingerprints(&trusted),
        missing_names: !missing.is_empty(),
        missing_extra_names: extra_names.any(|name| missing.contains(&name.as_str())),
        fingerprint: parsed.fingerprint,
    })
}

/// The names that the certificate in a Secret lacks. Empty if the Secret has no certificate.
pub fn missing_names<'a>(
    cluster: &MainstayCluster,
    secret: &Secret,
    names: &'a [String],
) -> Vec<&'a str> {
    let chain = read_pem(secret, "tls.crt");
    let Some(parsed) = chain.first().and_then(ParsedCertificate::read) else {
        return Vec::new();
    };
    let missing = names
        .iter()
        .filter(|name| !has_name(cluster, &parsed, name));
    missing.map(String::as_str).collect()
}

/// Whether a certificate has this DNS name or IP address, or a wildcard that covers the name. Some CAs issue no wildcards.
/// So if `name` is the wildcard `*.<cluster>-peer.<domain>`, it is also enough that the certificate has the name of each member.
fn has_name(cluster: &MainstayCluster, certificate: &ParsedCertificate, name: &str) -> bool {
    let cluster_name = cluster.name_any();
    let member_domain = name.strip_prefix("*.").filter(|domain| {
        let domain = domain.strip_prefix(&cluster_name);
        domain.is_some_and(|domain| domain.starts_with("-peer."))
    });
    let covers_all_members = |domain: &str| {
        let mut ordinals = 0..cluster.spec.replicas;
        ordinals.all(|ordinal| covers(certificate, &format!("{cluster_name}-{ordinal}.{domain}")))
    };
    covers(certificate, name) || member_domain.is_some_and(covers_all_members)
}

fn covers(certificate: &ParsedCertificate, name: &str) -> bool {
    let domain = name.split_once('.').map(|(_, domain)| domain);
    let wildcard = domain.map(|domain| format!("*.{domain}"));
    let is_covering = |known: &String| known == name || Some(known) == wildcard.as_ref();
    let mut addresses = certificate.addresses.iter();
    certificate.dns_names.iter().any(is_covering)
        || addresses.any(|known| known.to_string() == name)
}

/// The fingerprint of the trusted CA that has signed a chain, directly or through intermediate certificates.
fn issuer(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Option<String> {
    let (first, intermediates) = chain.split_first()?;
    let mut signed = first;
    // At most one iteration for each certificate of the chain, so the loop ends even if certificates have signed each other.
    for _ in chain {
        if let Some(root) = signer(signed, trusted) {
            return Some(ParsedCertificate::read(root)?.fingerprint);
        }
        signed = signer(signed, intermediates)?;
    }
    None
}

/// The candidate whose key has signed the certificate.
fn signer<'a, 'd>(
    der: &CertificateDer<'_>,
    candidates: &'a [CertificateDer<'d>],
) -> Option<&'a CertificateDer<'d>> {
    let (_, signed) = X509Certificate::from_der(der).ok()?;
    candidates.iter().find(|candidate| {
        X509Certificate::from_der(candidate).is_ok_and(|(_, ca)| {
            let key = Some(ca.public_key());
            ca.subject() == signed.issuer() && signed.verify_signature(key).is_ok()
        })
    })
}

fn loaded_certificate(rows: &BTreeSet<MetricsRow>, plane: Plane) -> Option<LoadedCertificate> {
    let side = match plane {
        Plane::Client => "client",
        Plane::Peer => "peer",
    };
    let fingerprints_with = |role: &'static str| {
        let rows = rows
            .iter()
            .filter(move |row| row.side == side && row.role == role);
        rows.map(|row| row.fingerprint.clone())
    };
    Some(LoadedCertificate {
        fingerprint: fingerprints_with("listening").next()?,
        bundle: fingerprints_with("trusted").collect(),
    })
}

fn read_pem(secret: &Secret, key: &str) -> Vec<CertificateDer<'static>> {
    let pem = secret.data.as_ref().and_then(|data| data.get(key));
    let pem = pem.map(|bytes| bytes.0.as_slice()).unwrap_or_default();
    CertificateDer::pem_slice_iter(pem)
        .filter_map(Result::ok)
        .collect()
}

fn fingerprints(certificates: &[CertificateDer<'_>]) -> BTreeSet<String> {
    let parsed = certificates.iter().filter_map(ParsedCertificate::read);
    parsed.map(|certificate| certificate.fingerprint).collect()
}

fn timestamp(time: SystemTime) -> Timestamp {
    let seconds = time
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use mainstay_operator_api::MainstayClusterSpec;

    use super::*;

    #[test]
    fn a_certificate_with_the_names_of_all_members_needs_no_wildcard() {
        let mut cluster = MainstayCluster::new("db", MainstayClusterSpec::default());
        let has = |cluster: &MainstayCluster, names: &[&str], name: &str| {
            let certificate = ParsedCertificate {
                lifetime: Default::default(),
                common_name: None,
                dns_names: names.iter().map(|name| (*name).to_owned()).collect(),
                addresses: Vec::new(),
                not_after: UNIX_EPOCH,
                fingerprint: String::new(),
            };
            has_name(cluster, &certificate, name)
        };
        let wildcard = "*.db-peer.n.svc";
        let members = ["db-0", "db-1", "db-2"].map(|member| format!("{member}.db-peer.n.svc"));
        let members = members.each_ref().map(String::as_str);
        assert!(has(&cluster, &[wildcard], wildcard));
        assert!(has(&cluster, &[wildcard], members[0]));
        assert!(has(&cluster, &members, wildcard));
        assert!(!has(&cluster, &members[..2], wildcard));
        cluster.spec.replicas = 5;
        assert!(!has(&cluster, &members, wildcard));
        // The names of the members can replace only the wildcard of the peer Service, `*.db-peer.n.svc`.
        let others = ["db-0.example.com"];
        cluster.spec.replicas = 1;
        assert!(!has(&cluster, &others, "*.example.com"));
    }
}
