//! If a key or a certificate cannot be used, the message names the cause.

use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use tokio::process::Command;

use super::wrong_port::wait_for_log;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const SCRIPT: &str = r#"set -e
issue() { n=$1; ca=$2; shift 2
  openssl req -new -nodes -keyout $n.key -out $n.csr -subj /CN=$n -newkey "$@"
  openssl x509 -req -in $n.csr -CA $ca.crt -CAkey $ca.key -set_serial 2 -out $n.crt $digest; }
root() { n=$1; shift; openssl req -x509 -nodes -keyout $n.key -out $n.crt -subj /CN=$n -newkey "$@"; }
p256="ec -pkeyopt ec_paramgen_curve:P-256"
root ca $p256; root weak-ca rsa:1024; cat ca.crt weak-ca.crt > cas.crt
issue good ca $p256; issue small ca rsa:1024; issue by-weak-ca weak-ca $p256
issue p224 ca ec -pkeyopt ec_paramgen_curve:P-224; issue ed448 ca ed448
digest=-sha1; issue sha1 ca $p256
openssl pkey -in good.key -aes128 -passout pass:secret -out encrypted.key
openssl ec -in good.key -aes128 -passout pass:secret -out legacy.key
openssl pkey -in good.key -pubout -out public.key
openssl x509 -in good.crt -outform DER -out der.crt
cat ca.crt good.crt > reversed.crt; head -n 2 good.key > cut.key; head -n 3 good.crt > cut.crt
"#;

/// `--cert-file`, `--key-file`, and a part of the error.
const FILES: &[(&str, &str, &str)] = &[
    (
        "small.crt",
        "small.key",
        "small.crt has an RSA key of 1024 bits",
    ),
    (
        "p224.crt",
        "p224.key",
        "p224.crt has an ECDSA key with the curve",
    ),
    (
        "ed448.crt",
        "ed448.key",
        "ed448.crt has a key of the algorithm",
    ),
    ("good.crt", "small.key", "do not match"),
    (
        "good.crt",
        "encrypted.key",
        "encrypted.key has an encrypted key",
    ),
    ("good.crt", "legacy.key", "legacy.key has an encrypted key"),
    ("good.key", "good.crt", "swapped"),
    (
        "good.crt",
        "good.crt",
        "good.crt has a certificate but no private key",
    ),
    ("good.csr", "good.key", "good.csr has a certificate request"),
    ("good.crt", "public.key", "public.key has only a public key"),
    ("der.crt", "good.key", "der.crt is binary"),
    ("good.crt", "cut.key", "cut.key has a damaged PEM block"),
    ("cut.crt", "good.key", "cut.crt has a damaged PEM block"),
    (
        "reversed.crt",
        "good.key",
        "must belong to the first certificate",
    ),
    ("good.crt", "ca.key", "do not match"),
];

/// The certificate of a client, and a part of the member's log.
const CLIENTS: &[(&str, &str)] = &[
    ("small", "the certificate has an RSA key of 1024 bits"),
    (
        "by-weak-ca",
        "the certificate of the CA has an RSA key of 1024 bits",
    ),
    ("sha1", "signed with SHA-1"),
];

pub async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    command::output(Command::new("sh").args(["-c", SCRIPT]).current_dir(dir)).await?;
    let url = format!("https://127.0.0.1:{}", free_port()?);
    for (cert, key, reason) in FILES {
        let mut server = Command::new(options.subject());
        server
            .args(["--cert-file", cert, "--key-file", key])
            .current_dir(dir);
        server.args([
            "--listen-client-urls",
            &url,
            "--advertise-client-urls",
            &url,
        ]);
        let output = command::run(&mut server, "", command::LIMIT).await?;
        let is_explained = output.code() == Some(1) && output.stderr.contains(reason);
        ensure!(
            is_explained,
            "{cert} with {key}: expected {reason:?}: {output:?}"
        );
    }
    refused_clients(options, dir, &url).await
}

/// The member is reachable without TLS for the test, and with TLS at `url`.
async fn refused_clients(options: &Options, dir: &Path, url: &str) -> Result<()> {
    let mut plan = Plan::new(options.subject(), "subject", 1);
    for (flag, file) in [
        ("cert", "good.crt"),
        ("key", "good.key"),
        ("trusted-ca", "cas.crt"),
    ] {
        plan = plan.flag(format!("--{flag}-file={}", dir.join(file).display()));
    }
    let cluster = Cluster::start(&plan.flag(format!("--listen-metrics-urls={url}"))).await?;
    for (name, reason) in CLIENTS {
        let (cert, key) = (format!("{name}.crt"), format!("{name}.key"));
        let mut client = Command::new("openssl");
        client.args([
            "s_client",
            "-cipher",
            "DEFAULT@SECLEVEL=0",
            "-cert",
            &cert,
            "-key",
            &key,
        ]);
        client
            .args(["-connect", url.trim_start_matches("https://")])
            .current_dir(dir);
        command::run(&mut client, "", command::LIMIT).await?;
        wait_for_log(&cluster, reason).await?;
    }
    Ok(())
}
