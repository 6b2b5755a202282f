//! The generated Secrets, with the names and keys of `password.yaml` and `certificates.yaml`. A password or a CA is never replaced.

use std::collections::BTreeMap;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mainstay_transport::issue::{self, CertificateRequest, CertificateWithKey, Purpose};
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::{Value, json};

use super::Release;
use super::api::{Api, Kind};

const SUFFIXES: [&str; 5] = ["root", "peer-tls", "ca", "server-tls", "client-tls"];
const HOSTS: &str = "mainstay.dev/hosts";
const LIFETIME: time::Duration = time::Duration::days(3650);
const PASSWORD_LENGTH: usize = 32;

type Files = BTreeMap<&'static str, String>;

struct Secrets<'a> {
    api: &'a Api,
    release: &'a Release,
}

pub async fn ensure(api: &Api, release: &Release) -> Result<()> {
    let secrets = Secrets { api, release };
    // The values may name these Secrets, or need them again after a revert.
    for suffix in SUFFIXES {
        let name = secrets.name(suffix);
        release.keep(api, Kind::Secret, &name).await?;
    }
    if release.has_password && secrets.get("root").await?.is_none() {
        let password = Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH);
        let (metadata, data) = (&release.metadata, json!({"password": password}));
        let secret = json!({"metadata": metadata, "immutable": true, "stringData": data});
        api.create(Kind::Secret, &secrets.name("root"), secret)
            .await?;
    }
    if let Some(hosts) = &release.peer_hosts
        && secrets.get("peer-tls").await?.is_none()
    {
        // The members have their own CA, so no client can be a member. Its key is not kept.
        let ca = new_ca(&format!("{} members", release.name))?;
        let files = leaf(&ca, &release.name, hosts.clone(), Purpose::Member)?;
        secrets.create_tls("peer-tls", hosts, &files).await?;
    }
    match &release.server_hosts {
        Some(hosts) => secrets.ensure_for_clients(hosts).await,
        None => Ok(()),
    }
}

impl Secrets<'_> {
    fn name(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.release.name)
    }

    async fn get(&self, suffix: &str) -> Result<Option<Value>> {
        self.api.get(Kind::Secret, &self.name(suffix)).await
    }

    async fn create_tls(&self, suffix: &str, hosts: &[String], files: &Files) -> Result<()> {
        let mut metadata = self.release.metadata.clone();
        metadata["annotations"][HOSTS] = hosts.join(",").into();
        let secret =
            json!({"metadata": metadata, "type": "kubernetes.io/tls", "stringData": files});
        self.api
            .create(Kind::Secret, &self.name(suffix), secret)
            .await
    }

    async fn ensure_for_clients(&self, hosts: &[String]) -> Result<()> {
        let ca = self.client_ca().await?;
        let loopback = ["127.0.0.1", "::1"].map(str::to_owned);
        let names = [hosts, &loopback].concat();
        let server = leaf(&ca, &self.release.name, names, Purpose::Member)?;
        self.renew("server-tls", hosts, &server).await?;
        let mut client = leaf(&ca, "client", Vec::new(), Purpose::Client)?;
        // With authentication, the JSON API refuses a certificate that has a common name.
        let json = issue(&ca, "", vec!["json.invalid".to_owned()], Purpose::Client)?;
        client.extend([("json.crt", json.certificate), ("json.key", json.key)]);
        self.renew("client-tls", &[], &client).await
    }

    async fn client_ca(&self) -> Result<CertificateWithKey> {
        if let Some(secret) = self.get("ca").await? {
            let context = || format!("the Secret {} has no CA", self.name("ca"));
            return Ok(CertificateWithKey {
                certificate: file(&secret, "tls.crt").with_context(context)?,
                key: file(&secret, "tls.key").with_context(context)?,
            });
        }
        let ca = new_ca(&format!("{} clients", self.release.name))?;
        let files = [("tls.crt", &ca.certificate), ("tls.key", &ca.key)];
        let files = Files::from(files.map(|(name, text)| (name, text.clone())));
        self.create_tls("ca", &[], &files).await?;
        Ok(ca)
    }

    /// Stores the files, unless the Secret has a certificate of the same CA for the same hosts.
    async fn renew(&self, suffix: &str, hosts: &[String], files: &Files) -> Result<()> {
        let Some(old) = self.get(suffix).await? else {
            return self.create_tls(suffix, hosts, files).await;
        };
        let is_current = file(&old, "ca.crt").as_ref() == files.get("ca.crt")
            && old["metadata"]["annotations"][HOSTS] == hosts.join(",")
            && files.keys().all(|name| file(&old, name).is_some());
        if !is_current {
            let name = self.name(suffix);
            let patch =
                json!({"metadata": {"annotations": {HOSTS: hosts.join(",")}}, "stringData": files});
            self.api.patch(Kind::Secret, &name, &patch).await?;
            println!("renewed the certificate in the Secret {name}");
        }
        Ok(())
    }
}

fn file(secret: &Value, name: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret["data"][name].as_str()?).ok()?;
    String::from_utf8(bytes).ok()
}

fn new_ca(name: &str) -> Result<CertificateWithKey> {
    Ok(issue::new_ca(name, LIFETIME, SystemTime::now())?)
}

fn issue(
    ca: &CertificateWithKey,
    common_name: &str,
    names: Vec<String>,
    purpose: Purpose,
) -> Result<CertificateWithKey> {
    let request = CertificateRequest {
        common_name: common_name.to_owned(),
        names,
        purpose,
        lifetime: LIFETIME,
    };
    Ok(issue::issue_leaf(ca, &request, SystemTime::now())?)
}

fn leaf(
    ca: &CertificateWithKey,
    common_name: &str,
    names: Vec<String>,
    purpose: Purpose,
) -> Result<Files> {
    let pair = issue(ca, common_name, names, purpose)?;
    Ok(Files::from([
        ("ca.crt", ca.certificate.clone()),
        ("tls.crt", pair.certificate),
        ("tls.key", pair.key),
    ]))
}
