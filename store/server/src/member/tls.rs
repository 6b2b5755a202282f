//! Loads the TLS configurations for clients and for peers.

use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_transport::{
    ListenAddress, MemberTlsFiles, Resolver, Side, Tls, self_signed, unix_host,
};

use crate::settings::{ListenUrl, Settings, TlsCertificate, TlsSettings};

/// Directory of self-signed certificates in the data directory, as in etcd.
const FIXTURES: &str = "fixtures";

/// The TLS configurations and the DNS resolver. All listeners and outgoing connections share them.
pub struct TlsConfigs {
    pub client: Option<Tls>,
    pub peer: Option<Tls>,
    pub resolver: Resolver,
}

impl TlsConfigs {
    pub fn all(&self) -> Vec<Tls> {
        [&self.client, &self.peer]
            .into_iter()
            .flatten()
            .cloned()
            .collect()
    }
}

/// Reads the certificate files, so that the member finds errors in them before it writes to its data directory.
pub fn check(settings: &Settings) -> Result<()> {
    from_files(settings, Side::Client)?;
    from_files(settings, Side::Peer)?;
    Ok(())
}

/// `None` without TLS, and for a certificate that the member creates.
pub fn from_files(settings: &Settings, side: Side) -> Result<Option<Tls>> {
    let tls = match side {
        Side::Client => &settings.client_tls,
        Side::Peer => &settings.peer_tls,
    };
    let Some(TlsSettings {
        certificate: TlsCertificate::Files(files),
        policy,
    }) = tls
    else {
        return Ok(None);
    };
    open_side(side, files.clone(), policy.clone(), &Resolver::system()?).map(Some)
}

/// Loads both configurations, and reloads them when their files change.
pub fn open(settings: &Settings) -> Result<TlsConfigs> {
    let resolver = Resolver::system()?;
    let client = settings.client_tls.as_ref();
    let client_urls = [
        &settings.listen_client[..],
        &settings.listen_client_http[..],
        &settings.listen_metrics[..],
    ]
    .concat();
    let client = client
        .map(|tls| {
            load_side(
                Side::Client,
                tls,
                &settings.data_dir,
                &client_urls,
                &resolver,
            )
        })
        .transpose()?;
    let peer = settings.peer_tls.as_ref();
    let peer = peer
        .map(|tls| {
            load_side(
                Side::Peer,
                tls,
                &settings.data_dir,
                &settings.listen_peer,
                &resolver,
            )
        })
        .transpose()?;
    for tls in [&client, &peer].into_iter().flatten() {
        tokio::spawn(tls.clone().watch_files());
    }
    Ok(TlsConfigs {
        client,
        peer,
        resolver,
    })
}

fn load_side(
    side: Side,
    settings: &TlsSettings,
    data_dir: &Path,
    urls: &[ListenUrl],
    resolver: &Resolver,
) -> Result<Tls> {
    let files = match &settings.certificate {
        TlsCertificate::Files(files) => files.clone(),
        TlsCertificate::SelfSigned { years } => {
            let dir = data_dir.join(FIXTURES).join(side.label());
            let hosts: Vec<String> = urls
                .iter()
                .map(|url| match &url.address {
                    ListenAddress::Tcp(address) => address.ip().to_string(),
                    ListenAddress::Unix(path) => unix_host(path),
                })
                .collect();
            self_signed(&dir, &hosts, *years)?
        }
    };
    open_side(side, files, settings.policy.clone(), resolver)
}

fn open_side(
    side: Side,
    files: MemberTlsFiles,
    policy: mainstay_transport::TlsPolicy,
    resolver: &Resolver,
) -> Result<Tls> {
    let opened = Tls::open(side, files, policy, resolver.clone());
    opened.with_context(|| format!("TLS of the {} side", side.label()))
}
