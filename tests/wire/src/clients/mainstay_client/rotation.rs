//! Certificates that are replaced while a client uses them.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::{Client, TlsFiles};
use mainstay_pki::{Authority, Leaf, write_atomically};

use super::recording::{Recording, Writer};
use super::{Fixture, put_with_retries, wait_for};
use crate::support::certificates::client_leaf;
use crate::support::cluster::stop;

/// The CA file of the client. The client's certificate is in the same folder, as `tested-client.crt`.
const CLIENT_CA: &str = "tested-client-ca.crt";

/// Replaces the CA and the certificates of the client and of the members. The client and its watch keep
/// working, and the watch reports each write once. A client with the old certificates cannot connect
/// any more.
pub async fn replace_ca_and_certificates(fixture: &mut Fixture<'_>) -> Result<()> {
    let dir = fixture.cluster.dir().to_owned();
    let certificates = fixture.certificates()?;
    let (old_authority, members_ca_file) = (certificates.authority(), certificates.ca.clone());
    let new_authority = Authority::new("next")?;
    let both_cas = format!("{}{}", old_authority.pem(), new_authority.pem());
    let pair = old_authority.write(&dir, "tested-client", &client_leaf())?;
    write_atomically(&dir.join(CLIENT_CA), &old_authority.pem())?;
    let files = TlsFiles {
        trusted_ca: Some(dir.join(CLIENT_CA)),
        pair: Some((pair.cert, pair.key)),
        skip_verify: false,
    };
    let stale = stale_copy(&dir, &files)?;
    let endpoints = fixture.endpoints();
    let build = |files: TlsFiles| Client::builder().endpoints(&endpoints).tls(files).build();
    let client = build(files.clone())?;
    let recording = Recording::start(&client, "t/").await?;
    let writer = Writer::start(client.clone(), "t/");
    // The client and the members trust both CAs before a certificate of the new one is used.
    write_atomically(&members_ca_file, &both_cas)?;
    write_atomically(&dir.join(CLIENT_CA), &both_cas)?;
    restart_all(fixture, &files).await?;
    new_authority.write(&dir, "tested-client", &client_leaf())?;
    for peer in &fixture.cluster.members {
        new_authority.write(&dir, &peer.name, &Leaf::default())?;
    }
    restart_all(fixture, &files).await?;
    write_atomically(&members_ca_file, &new_authority.pem())?;
    write_atomically(&dir.join(CLIENT_CA), &new_authority.pem())?;
    restart_all(fixture, &files).await?;

    let before = client.get("t/").prefix().await?.revision;
    let put = put_with_retries(&client, "t/after", "");
    wait_for("a write after the rotation", put).await??;
    ensure!(client.get("t/").prefix().await?.revision > before);
    writer.stop().await?;
    recording.check(&client).await?;
    // This client trusts the new CA, so only the members can refuse the connection.
    let old_certificate = TlsFiles {
        pair: stale.pair.clone(),
        ..files
    };
    let old_client = build(old_certificate)?;
    let result = old_client.get("t/").within(Duration::from_secs(3)).await;
    ensure!(result.is_err(), "the members accept the old certificate");
    match build(stale)?.get("t/").within(Duration::from_secs(3)).await {
        Err(error) if error.to_string().contains("certificate") => Ok(()),
        Err(error) => Err(error).context("expected a certificate error"),
        Ok(_) => bail!("a client that trusts only the old CA can connect"),
    }
}

/// Copies the current files, so that the test still has them after the rotation.
fn stale_copy(dir: &Path, files: &TlsFiles) -> Result<TlsFiles> {
    let copy = |from: &Path, name: &str| -> Result<_> {
        let to = dir.join(name);
        std::fs::copy(from, &to)?;
        Ok(to)
    };
    let (certificate, key) = files.pair.as_ref().context("no certificate")?;
    let trusted = files.trusted_ca.as_ref().context("no CA file")?;
    Ok(TlsFiles {
        trusted_ca: Some(copy(trusted, "stale-ca.crt")?),
        pair: Some((copy(certificate, "stale.crt")?, copy(key, "stale.key")?)),
        skip_verify: false,
    })
}

/// Restarts the members one after another and waits until each serves again. etcd reads its CA
/// files only at the start.
async fn restart_all(fixture: &mut Fixture<'_>, files: &TlsFiles) -> Result<()> {
    for peer in &mut fixture.cluster.members {
        stop(peer).await?;
        peer.start()?;
        let client = Client::builder().endpoint(peer.client_url());
        let client = client.tls(files.clone()).build()?;
        let put = put_with_retries(&client, "restarted", &peer.name);
        wait_for("a write to the restarted member", put).await??;
    }
    Ok(())
}
