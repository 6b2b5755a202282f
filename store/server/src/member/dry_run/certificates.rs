//! Tries the certificates. etcd keeps its old connections, so it can serve with files that allow no new one.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use mainstay_snapshot::EtcdMigration;
use mainstay_transport::{CertificateRole, HandshakeError, HostUrl, Side, Tls};

use crate::member::tls;
use crate::settings::Settings;

/// The member list of `etcd` counts before the flags, as at a start.
pub fn check(settings: &Settings, etcd: Option<&EtcdMigration>) -> [Result<()>; 2] {
    [check_clients(settings), check_peers(settings, etcd)]
}

/// Clients may trust other CAs than the member does, so only the dates tell.
fn check_clients(settings: &Settings) -> Result<()> {
    let uses_tls = settings
        .listen_client
        .iter()
        .chain(&settings.listen_client_http)
        .any(|url| url.tls);
    match tls::from_files(settings, Side::Client)? {
        Some(tls) if uses_tls => check_dates(&tls).context("no client could connect with TLS"),
        _ => Ok(()),
    }
}

fn check_peers(settings: &Settings, etcd: Option<&EtcdMigration>) -> Result<()> {
    let Some(tls) = tls::from_files(settings, Side::Peer)? else {
        return Ok(());
    };
    // The allowed names may be those of the other members only.
    if !tls.allows_own_names()? {
        eprintln!(
            "warning: the peer certificate has no name that this member allows; make sure that the others allow it. Allowed names hold for --peer-cert-file too, not only for --peer-client-cert-file"
        );
    }
    let listed = etcd.and_then(|etcd| etcd.members.iter().find(|member| member.id == etcd.member));
    let urls = listed.map_or(&settings.advertised_peer_urls, |member| &member.peer_urls);
    let mut errors = Vec::from_iter(urls.iter().filter_map(|url| try_url(&tls, url).err()));
    // One URL is enough, and a single member needs none.
    let is_alone = etcd.map_or(settings.initial_cluster.len(), |etcd| etcd.members.len()) == 1;
    let is_cut_off = errors.len() == urls.len() && !is_alone;
    let fatal = errors.pop_if(|_| is_cut_off);
    for error in errors {
        eprintln!("warning: {error:#}");
    }
    fatal.map_or(Ok(()), Err)
}

fn try_url(tls: &Tls, url: &str) -> Result<()> {
    let Ok(HostUrl {
        tls: true, host, ..
    }) = HostUrl::parse(url)
    else {
        return Ok(());
    };
    let result = check_dates(tls).and_then(|()| match tls.connect_to_self(&host) {
        Err(HandshakeError::NotAllowed) => Ok(()),
        result => Ok(result?),
    });
    result.with_context(|| {
        format!("a member with these peer certificates could not connect to {url}")
    })
}

fn check_dates(tls: &Tls) -> Result<()> {
    let loaded = tls.loaded_certificates();
    for (role, name) in [
        (CertificateRole::Listening, "the certificate"),
        (CertificateRole::Trusted, "the trusted CA"),
    ] {
        let of_role = loaded.iter().filter(|it| it.role == role);
        let end = of_role.map(|it| it.certificate.not_after).max();
        ensure!(
            end.is_none_or(|end| end > SystemTime::now()),
            "{name} has expired; renew it first"
        );
    }
    Ok(())
}
