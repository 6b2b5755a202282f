//! Steps that write Secrets with CAs and certificates. Each step reads the current state before it writes. The
//! resource version is a precondition, so two operators never overwrite each other's keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use futures::future::join_all;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::PostParams;
use mainstay_operator_plan::observed::{Leaf, Plane};
use mainstay_operator_plan::step::TlsStep;
use time::Duration;

use super::Executor;
use crate::error::Error;
use crate::tls::{self, CertificateRequest, CertificateWithKey};

const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const BUNDLE: &str = "ca.crt";
/// The CA that will sign after the rotation.
const NEXT_CERTIFICATE: &str = "next.crt";
const NEXT_KEY: &str = "next.key";

type Data = BTreeMap<String, ByteString>;

impl Executor<'_> {
    /// The variants of [`TlsStep`] describe what the called functions do.
    pub(super) async fn change_tls(&self, step: TlsStep) -> Result<(), Error> {
        match step {
            TlsStep::CreateCa(plane) => self.create_ca(plane).await,
            TlsStep::IssueLeaf(leaf) => self.issue_leaf(leaf).await,
            TlsStep::Distribute(leaf) => self.distribute(leaf).await,
            TlsStep::StageCa(plane) => self.stage_ca(plane).await,
            TlsStep::SwitchCa(plane) => self.switch_ca(plane).await,
            TlsStep::DropCa(plane) => self.drop_ca(plane).await,
            TlsStep::TrustCasInUse(plane) => self.trust_cas_in_use(plane).await,
            TlsStep::CopyLeaf(leaf) => self.copy_leaf(leaf).await,
            TlsStep::AddTrust(leaf) => self.change_trust(leaf, true).await,
            TlsStep::DropTrust(leaf) => self.change_trust(leaf, false).await,
        }
    }

    /// Creates the client CA and the peer CA at the same time, and then the certificates of each. Returns the first error.
    pub(super) async fn create_certificates(&self) -> Result<(), Error> {
        let planes = Plane::ALL.map(|plane| self.create_ca_and_leaves(plane));
        join_all(planes).await.into_iter().collect()
    }

    async fn create_ca_and_leaves(&self, plane: Plane) -> Result<(), Error> {
        self.create_ca(plane).await?;
        let leaves = Leaf::ALL.into_iter().filter(|leaf| leaf.plane() == plane);
        let leaves = leaves.map(|leaf| self.create_leaf(leaf));
        join_all(leaves).await.into_iter().collect()
    }

    async fn create_leaf(&self, leaf: Leaf) -> Result<(), Error> {
        let found = self.secret(&self.leaf_name(leaf)).await?;
        if found.is_some_and(|found| found.data.is_some()) {
            return Ok(());
        }
        self.issue_leaf(leaf).await
    }

    async fn create_ca(&self, plane: Plane) -> Result<(), Error> {
        let name = self.ca_name(plane);
        let found = self.secret(&name).await?;
        if found.as_ref().is_some_and(|found| found.data.is_some()) {
            return Ok(());
        }
        let new_ca = self.new_ca(plane)?;
        // The Secret of an older CA may be lost while its certificates are still in use. Keep trusting that CA.
        let used_cas = self.cas_in_use(plane).await?;
        let trusted = tls::bundle(&[&new_ca.certificate, &used_cas]);
        let data = BTreeMap::from([
            (BUNDLE.to_owned(), bytes(&trusted)),
            (CERTIFICATE.to_owned(), bytes(&new_ca.certificate)),
            (KEY.to_owned(), bytes(&new_ca.key)),
        ]);
        self.store(&name, found.as_ref(), "Opaque", data).await
    }

    async fn stage_ca(&self, plane: Plane) -> Result<(), Error> {
        let (name, found) = self.ca(plane).await?;
        let mut data = found.data.clone().unwrap_or_default();
        if data.contains_key(NEXT_CERTIFICATE) {
            return Ok(());
        }
        let next_ca = self.new_ca(plane)?;
        let signing_ca = text(&name, &data, CERTIFICATE)?;
        let bundle = tls::bundle(&[&signing_ca, &next_ca.certificate]);
        data.insert(BUNDLE.to_owned(), bytes(&bundle));
        data.insert(NEXT_CERTIFICATE.to_owned(), bytes(&next_ca.certificate));
        data.insert(NEXT_KEY.to_owned(), bytes(&next_ca.key));
        self.store(&name, Some(&found), "Opaque", data).await
    }

    async fn switch_ca(&self, plane: Plane) -> Result<(), Error> {
        let (name, found) = self.ca(plane).await?;
        let mut data = found.data.clone().unwrap_or_default();
        let (Some(certificate), Some(key)) = (data.remove(NEXT_CERTIFICATE), data.remove(NEXT_KEY))
        else {
            return Ok(());
        };
        data.insert(CERTIFICATE.to_owned(), certificate);
        data.insert(KEY.to_owned(), key);
        self.store(&name, Some(&found), "Opaque", data).await
    }

    async fn drop_ca(&self, plane: Plane) -> Result<(), Error> {
        let (name, found) = self.ca(plane).await?;
        let mut data = found.data.clone().unwrap_or_default();
        let signing_ca = text(&name, &data, CERTIFICATE)?;
        data.insert(BUNDLE.to_owned(), bytes(&tls::bundle(&[&signing_ca])));
        self.store(&name, Some(&found), "Opaque", data).await
    }

    async fn issue_leaf(&self, leaf: Leaf) -> Result<(), Error> {
        let (ca_name, ca) = self.ca(leaf.plane()).await?;
        let data = ca.data.unwrap_or_default();
        let signing_ca = CertificateWithKey {
            certificate: text(&ca_name, &data, CERTIFICATE)?,
            key: text(&ca_name, &data, KEY)?,
        };
        let new_leaf = tls::issue_leaf(&signing_ca, &self.request(leaf), SystemTime::now());
        let new_leaf = new_leaf.map_err(tls::Error::from)?;
        let new_data = BTreeMap::from([
            (CERTIFICATE.to_owned(), bytes(&new_leaf.certificate)),
            (KEY.to_owned(), bytes(&new_leaf.key)),
            (BUNDLE.to_owned(), bytes(&text(&ca_name, &data, BUNDLE)?)),
        ]);
        let name = self.leaf_name(leaf);
        let found = self.secret(&name).await?;
        self.store(&name, found.as_ref(), "kubernetes.io/tls", new_data)
            .await
    }

    async fn distribute(&self, leaf: Leaf) -> Result<(), Error> {
        let (ca_name, ca) = self.ca(leaf.plane()).await?;
        let bundle = text(&ca_name, &ca.data.unwrap_or_default(), BUNDLE)?;
        let name = self.leaf_name(leaf);
        let found = self.secret(&name).await?;
        let found = found.ok_or_else(|| Error::SecretMissing(name.clone()))?;
        let mut data = found.data.clone().unwrap_or_default();
        data.insert(BUNDLE.to_owned(), bytes(&bundle));
        self.store(&name, Some(&found), "kubernetes.io/tls", data)
            .await
    }

    /// The CAs that are trusted now: those in `ca.crt` of the Secrets that contain the certificates in use.
    async fn cas_in_use(&self, plane: Plane) -> Result<String, Error> {
        let leaves = Leaf::ALL.into_iter().filter(|leaf| leaf.plane() == plane);
        let names: Vec<String> = leaves.map(|leaf| self.leaf_name(leaf)).collect();
        self.cas_in_secrets(&names).await
    }

    /// The CAs in the Secrets that cert-manager or the user fills.
    async fn issued_cas(&self, plane: Plane) -> Result<String, Error> {
        let issued = tls::issued_secrets(self.info.name, &self.info.spec.tls).into_iter();
        let names = issued.filter(|(leaf, _)| leaf.plane() == plane);
        let names: Vec<String> = names.map(|(_, name)| name).collect();
        self.cas_in_secrets(&names).await
    }

    async fn cas_in_secrets(&self, secrets: &[String]) -> Result<String, Error> {
        let mut trusted = Vec::new();
        for name in secrets {
            let found = self.secret(name).await?;
            let data = found.and_then(|found| found.data).unwrap_or_default();
            trusted.extend(text(name, &data, BUNDLE).ok());
        }
        let trusted: Vec<&str> = trusted.iter().map(String::as_str).collect();
        Ok(tls::bundle(&trusted))
    }

    async fn trust_cas_in_use(&self, plane: Plane) -> Result<(), Error> {
        let (name, found) = self.ca(plane).await?;
        let mut data = found.data.clone().unwrap_or_default();
        let (old_cas, used_cas) = (text(&name, &data, BUNDLE)?, self.cas_in_use(plane).await?);
        data.insert(
            BUNDLE.to_owned(),
            bytes(&tls::bundle(&[&old_cas, &used_cas])),
        );
        self.store(&name, Some(&found), "Opaque", data).await
    }

    async fn copy_leaf(&self, leaf: Leaf) -> Result<(), Error> {
        let issued = tls::issued_secrets(self.info.name, &self.info.spec.tls);
        let Some(issued_name) = issued.get(&leaf) else {
            // `tls.source` was changed since the step was planned.
            return Ok(());
        };
        let issued_secret = self.secret(issued_name).await?;
        let issued_secret =
            issued_secret.ok_or_else(|| Error::SecretMissing(issued_name.clone()))?;
        let issued_data = issued_secret.data.unwrap_or_default();
        let name = self.leaf_name(leaf);
        let found = self.secret(&name).await?;
        let used_data = found.as_ref().and_then(|found| found.data.as_ref());
        let used_cas = used_data.and_then(|data| text(&name, data, BUNDLE).ok());
        let mut trusted = self.issued_cas(leaf.plane()).await?;
        if let Some(used_cas) = used_cas {
            // The issuer may have got a new CA since the step was planned. Members must trust that CA before they use its
            // certificate.
            if !fingerprints(&trusted).is_subset(&fingerprints(&used_cas)) {
                return Err(Error::Changed(issued_name.clone()));
            }
            trusted = tls::bundle(&[&used_cas]);
        }
        let data = BTreeMap::from([
            (
                CERTIFICATE.to_owned(),
                bytes(&text(issued_name, &issued_data, CERTIFICATE)?),
            ),
            (
                KEY.to_owned(),
                bytes(&text(issued_name, &issued_data, KEY)?),
            ),
            (BUNDLE.to_owned(), bytes(&trusted)),
        ]);
        self.store(&name, found.as_ref(), "kubernetes.io/tls", data)
            .await
    }

    /// Copies the CAs from the Secrets that cert-manager or the user fills into the Secret of a certificate in use. With
    /// `keep_old_cas`, the CAs that are already in this Secret stay. Otherwise they are removed, and the step fails if a new
    /// certificate has been issued since the step was planned.
    async fn change_trust(&self, leaf: Leaf, keep_old_cas: bool) -> Result<(), Error> {
        let mut trusted = self.issued_cas(leaf.plane()).await?;
        if trusted.is_empty() {
            return Ok(());
        }
        let name = self.leaf_name(leaf);
        let found = self.secret(&name).await?;
        let found = found.ok_or_else(|| Error::SecretMissing(name.clone()))?;
        let mut data = found.data.clone().unwrap_or_default();
        if keep_old_cas {
            trusted = tls::bundle(&[&trusted, &text(&name, &data, BUNDLE)?]);
        } else if !self.uses_latest_certificate(leaf, &data).await? {
            return Err(Error::Changed(name));
        }
        data.insert(BUNDLE.to_owned(), bytes(&trusted));
        self.store(&name, Some(&found), "kubernetes.io/tls", data)
            .await
    }

    /// Whether the certificate in use is the latest one that cert-manager or the user has issued.
    async fn uses_latest_certificate(&self, leaf: Leaf, used_data: &Data) -> Result<bool, Error> {
        let issued = tls::issued_secrets(self.info.name, &self.info.spec.tls);
        let Some(name) = issued.get(&leaf) else {
            return Ok(false);
        };
        let found = self.secret(name).await?;
        let data = found.and_then(|found| found.data).unwrap_or_default();
        let first_certificate = |data: &Data| {
            let pem = data.get(CERTIFICATE)?;
            tls::read_certificates(&pem.0).into_iter().next()
        };
        Ok(first_certificate(&data) == first_certificate(used_data))
    }

    fn request(&self, leaf: Leaf) -> CertificateRequest {
        tls::request(&self.info, leaf)
    }

    fn new_ca(&self, plane: Plane) -> Result<CertificateWithKey, Error> {
        let now = SystemTime::now();
        let common_name = tls::ca_common_name(&self.info, plane, now);
        let days = Duration::days(self.info.spec.tls.ca_days.into());
        Ok(tls::new_ca(&common_name, days, now).map_err(tls::Error::from)?)
    }

    fn ca_name(&self, plane: Plane) -> String {
        tls::ca_secret(self.info.name, plane)
    }

    fn leaf_name(&self, leaf: Leaf) -> String {
        tls::leaf_secret(self.info.name, leaf)
    }

    async fn ca(&self, plane: Plane) -> Result<(String, Secret), Error> {
        let name = self.ca_name(plane);
        match self.secret(&name).await? {
            Some(found) => Ok((name, found)),
            None => Err(Error::SecretMissing(name)),
        }
    }

    /// Reads a Secret. If it is one of the operator's own Secrets and a backup tool has restored it, the result has no data.
    /// A restored Secret has no owner, so anybody could have created it. The operator must not trust the CAs in such a Secret.
    async fn secret(&self, name: &str) -> Result<Option<Secret>, Error> {
        let found = self.api::<Secret>().get_opt(name).await;
        let mut found = found.map_err(Error::api(format!("Secret {name}")))?;
        let issued = tls::issued_secrets(self.info.name, &self.info.spec.tls);
        if let Some(found) = &mut found
            && self.info.takes_over(&found.metadata)
            && !issued.values().any(|issued| issued == name)
        {
            found.data = None;
        }
        Ok(found)
    }

    async fn store(
        &self,
        name: &str,
        found: Option<&Secret>,
        kind: &str,
        data: Data,
    ) -> Result<(), Error> {
        let what = format!("Secret {name}");
        self.check_ownership(found.map(|found| &found.metadata), &what)?;
        let mut secret = Secret {
            metadata: self.info.owned_metadata(name),
            type_: Some(kind.to_owned()),
            data: Some(data),
            ..Secret::default()
        };
        let (api, params) = (self.api::<Secret>(), PostParams::default());
        let stored = match found {
            None => api.create(&params, &secret).await,
            Some(found) => {
                secret.metadata =
                    crate::replace::metadata(secret.metadata, &found.metadata, self.info.uid);
                // The type of a Secret cannot be changed.
                secret.type_ = found.type_.clone();
                api.replace(name, &params, &secret).await
            }
        };
        stored.map(drop).map_err(Error::api(what))
    }
}

/// The fingerprints of the certificates in a PEM text. Comparing the texts is not enough: their line breaks can differ.
fn fingerprints(pem: &str) -> BTreeSet<String> {
    let certificates = tls::read_certificates(pem.as_bytes()).into_iter();
    certificates.map(|cert| cert.fingerprint).collect()
}

fn bytes(text: &str) -> ByteString {
    ByteString(text.as_bytes().to_vec())
}

fn text(secret: &str, data: &Data, key: &'static str) -> Result<String, Error> {
    let incomplete = || Error::SecretIncomplete {
        secret: secret.to_owned(),
        key: key.to_owned(),
    };
    let bytes = data.get(key).ok_or_else(incomplete)?;
    String::from_utf8(bytes.0.clone()).map_err(|_| incomplete())
}
