//! `kubectl mainstay certificate`: writes the client certificate of the user `root` into files, for `etcdctl` and other clients.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use mainstay_client::TlsPem;
use mainstay_operator_act::tls::leaf_secret;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_plan::observed::Leaf;

use super::Target;

/// The keys of the Secret, and the names of their files.
const FILES: [(&str, &str); 3] = [
    ("ca.crt", "ca.crt"),
    ("tls.crt", "client.crt"),
    ("tls.key", "client.key"),
];

pub async fn run(target: &Target, cluster: &str, out: &Path) -> Result<()> {
    let source = target.cluster(cluster).await?.spec.tls.source;
    let name = leaf_secret(cluster, Leaf::Client);
    let api: Api<Secret> = Api::namespaced(target.client.clone(), &target.namespace);
    let secret = api.get_opt(&name).await?;
    let secret = secret.with_context(|| match source {
        TlsSource::Secrets => format!(
            "there is no Secret {name}: tls.source is Secrets, so you must issue a client certificate with your own CA"
        ),
        TlsSource::Operator | TlsSource::CertManager => format!("there is no Secret {name} yet"),
    })?;
    let data = secret.data.unwrap_or_default();
    fs::create_dir_all(out)?;
    for (key, file) in FILES {
        let bytes = data
            .get(key)
            .with_context(|| format!("the Secret {name} lacks {key}"))?;
        write(&out.join(format!("{cluster}-{file}")), &bytes.0)?;
    }
    println!("{}", connect_commands(cluster, &target.namespace, out));
    Ok(())
}

/// The certificate with which the plugin itself connects. Unlike that for clients, it exists with every `tls.source`.
pub async fn of_operator(target: &Target, cluster: &str) -> Result<TlsPem> {
    let name = leaf_secret(cluster, Leaf::Operator);
    let data = target.get::<Secret>(&name).await?.data.unwrap_or_default();
    let pem = |key: &str| {
        let bytes = data.get(key).map(|bytes| bytes.0.clone());
        bytes.with_context(|| format!("the Secret {name} lacks {key}"))
    };
    Ok(TlsPem {
        trusted_ca: pem("ca.crt")?,
        certificate: pem("tls.crt")?,
        key: pem("tls.key")?,
    })
}

/// Writes a file that only its owner can read, because it may contain a private key.
fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let description = || format!("cannot write {}", path.display());
    // An existing file would keep its permissions, so delete it first.
    if path.exists() {
        fs::remove_file(path).with_context(description)?;
    }
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(bytes))
        .with_context(description)
}

/// The commands with which the user can connect. From outside of Kubernetes, a port-forward is needed.
fn connect_commands(cluster: &str, namespace: &str, out: &Path) -> String {
    let file = |name: &str| out.join(format!("{cluster}-{name}")).display().to_string();
    format!(
        "# from inside of Kubernetes: --endpoints=https://{cluster}-client.{namespace}.svc:2379\n\
         kubectl -n {namespace} port-forward service/{cluster}-client 2379 &\n\
         etcdctl --endpoints=https://127.0.0.1:2379 --cacert={} --cert={} --key={} \
         endpoint status -w table",
        file("ca.crt"),
        file("client.crt"),
        file("client.key"),
    )
}
