//! Observes which certificates and CAs the members use while cert-manager issues new ones. All
//! certificates are compared by their fingerprints.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mainstay_harness::process::wait_until;
use mainstay_operator_member::metrics::LoadedCertificate;
use serde_json::Value;

use super::certificates::{all_members_use, fingerprints, loaded_certificate};
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::members::{CertificatesByPod, Members};

/// The certificates of a cluster, each with its plane: `client` for connections of clients, `peer` for
/// connections between members.
const LEAVES: [(&str, &str); 4] = [
    ("server", "client"),
    ("client", "client"),
    ("operator", "client"),
    ("peer", "peer"),
];

/// Verifies that all members trust each other, also while their certificates and CAs are replaced.
pub struct TrustMonitor<'a> {
    cluster: &'a Cluster,
    members: Members<'a>,
    /// Maps each certificate that cert-manager has issued to its CA.
    issuers: BTreeMap<String, String>,
    /// The CAs that were in use when this monitor was created.
    old_cas: BTreeSet<String>,
    /// The certificates that the members used when they were last asked.
    previous: CertificatesByPod,
}

impl<'a> TrustMonitor<'a> {
    pub fn open(cluster: &'a Cluster) -> Result<Self> {
        let mut monitor = Self {
            cluster,
            members: Members::open(cluster)?,
            issuers: BTreeMap::new(),
            old_cas: BTreeSet::new(),
            previous: BTreeMap::new(),
        };
        monitor.read_secrets()?;
        monitor.old_cas = monitor.issuers.values().cloned().collect();
        Ok(monitor)
    }

    /// Waits until `count` members use the latest certificates of cert-manager and trust exactly the
    /// CAs of these certificates. Returns an error if, during the wait, a member does not trust another one.
    pub fn wait_replaced(&mut self, count: usize) -> Result<()> {
        wait_until("members use the latest certificates", LIMIT, || {
            let expected = self.read_secrets()?;
            let current = self.members.loaded_certificates();
            self.check(&current)?;
            self.previous = current;
            let are_in_use = |expected| all_members_use(&self.previous, count, &expected);
            Ok(expected.is_some_and(are_in_use))
        })
        .map(drop)
    }

    /// True if a member trusts a CA that was in use when this monitor was created.
    pub fn is_old_ca_trusted(&self) -> bool {
        let mut in_use = self.previous.values().flatten();
        in_use.any(|loaded| loaded.role == "trusted" && self.old_cas.contains(&loaded.fingerprint))
    }

    /// Returns the certificates and CAs that the members must use, or `None` until the operator has
    /// copied all certificates from cert-manager's Secrets into the operator's Secrets.
    fn read_secrets(&mut self) -> Result<Option<BTreeSet<LoadedCertificate>>> {
        let secrets = self.cluster.all("secrets");
        let list = self.cluster.kubectl.json(&secrets)?;
        let secrets = list["items"]
            .as_array()
            .context("the output of kubectl has no items")?;
        let mut expected = BTreeSet::new();
        let mut are_copied = true;
        let name = self.cluster.name;
        for (leaf, plane) in LEAVES {
            let (issued, trusted) = read_certificates(secrets, &format!("{name}-{leaf}-issued"))?;
            let (used, _) = read_certificates(secrets, &format!("{name}-{leaf}-tls"))?;
            are_copied &= issued == used;
            if matches!(leaf, "server" | "peer") {
                expected.insert(loaded_certificate(plane, "listening", issued.clone()));
            }
            for ca in trusted {
                self.issuers.insert(issued.clone(), ca.clone());
                expected.insert(loaded_certificate(plane, "trusted", ca));
            }
        }
        Ok(are_copied.then_some(expected))
    }

    /// All members must trust a new CA before the first member uses a certificate from it. They must
    /// trust an old CA until no member uses a certificate from it. One observation cannot prove this,
    /// because the members respond at different times. So this function compares two consecutive
    /// observations.
    fn check(&self, current: &CertificatesByPod) -> Result<()> {
        for ca in self.cas_of(&self.previous) {
            if !self.old_cas.contains(ca) {
                expect_trusted(current, ca)?;
            }
        }
        for ca in self.cas_of(current) {
            if self.old_cas.contains(ca) {
                expect_trusted(&self.previous, ca)?;
            }
        }
        Ok(())
    }

    /// The CAs of the certificates that members use.
    fn cas_of(&self, loaded: &CertificatesByPod) -> BTreeSet<&String> {
        let used = loaded.values().flatten();
        let used = used.filter(|loaded| loaded.role != "trusted");
        used.filter_map(|loaded| self.issuers.get(&loaded.fingerprint))
            .collect()
    }
}

fn expect_trusted(loaded: &CertificatesByPod, ca: &str) -> Result<()> {
    for (pod, certificates) in loaded {
        let mut certificates = certificates.iter();
        if !certificates.any(|loaded| loaded.role == "trusted" && loaded.fingerprint == ca) {
            bail!("{pod} does not trust the CA {ca}, but a member uses a certificate from this CA");
        }
    }
    Ok(())
}

/// Returns the certificate in a Secret, and the trusted CAs in the same Secret.
fn read_certificates(secrets: &[Value], name: &str) -> Result<(String, Vec<String>)> {
    let mut secrets = secrets.iter();
    let secret = secrets.find(|secret| secret["metadata"]["name"] == name);
    let secret = secret.with_context(|| format!("there is no Secret {name} of the cluster"))?;
    let read = |key: &str| {
        let text = secret["data"][key].as_str().unwrap_or_default();
        fingerprints(&STANDARD.decode(text)?)
    };
    let certificate = read("tls.crt")?.into_iter().next();
    let certificate = certificate.with_context(|| format!("{name} has no certificate"))?;
    Ok((certificate, read("ca.crt")?))
}
