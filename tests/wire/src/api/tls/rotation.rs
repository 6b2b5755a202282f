use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::process::wait_async;
use mainstay_pki::{Authority, CertFiles, Leaf, write_atomically};
use rustls::ClientConfig;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use super::client::{channel, config, dial, put};
use super::cluster::{LATER_REVOKED_SERIAL, TlsCluster, client_leaf};
use crate::support::options::Options;

/// How long it may take until changed files are used everywhere.
const RELOAD_WAIT: Duration = Duration::from_secs(20);
/// Pause between two requests of the load.
const PACE: Duration = Duration::from_millis(5);

/// Replaces the certificates and the revocation list while clients send requests. No request may
/// fail.
pub async fn replace_certificates(_: &Options, cluster: &mut TlsCluster) -> Result<()> {
    let tls_config = config(&cluster.client_ca_bundle(), Some(&cluster.client), &[b"h2"])?;
    let load = Load::start(cluster, tls_config.clone()).await?;
    rotate_certificates(cluster, &cluster.client_ca, &tls_config)
        .await
        .context("certificates")?;
    check_revocation(cluster).await.context("revocation list")?;
    load.stop().await.context("load")
}

/// Replaces the certificates of all members and waits until new connections get them.
async fn rotate_certificates(
    cluster: &TlsCluster,
    authority: &Authority,
    tls_config: &Arc<ClientConfig>,
) -> Result<()> {
    let mut old_certificates = Vec::new();
    for peer in &cluster.members {
        old_certificates.push(server_certificate(peer.client_port, tls_config).await?);
        authority.write(cluster.dir(), &peer.name, &Leaf::default())?;
    }
    for (peer, old_certificate) in cluster.members.iter().zip(old_certificates) {
        let what = "the member uses the new certificate";
        wait_async(what, RELOAD_WAIT, tokio::time::sleep, async || {
            Ok(server_certificate(peer.client_port, tls_config).await? != old_certificate)
        })
        .await?;
    }
    Ok(())
}

/// The certificate of a member.
async fn server_certificate(port: u16, config: &Arc<ClientConfig>) -> Result<Vec<u8>> {
    let stream = dial(port, config.clone()).await?;
    let certificates = stream.get_ref().1.peer_certificates();
    Ok(certificates
        .and_then(<[_]>::first)
        .context("no certificate")?
        .to_vec())
}

/// Revokes a client's certificate, and checks that the client loses its connection and cannot connect again.
async fn check_revocation(cluster: &TlsCluster) -> Result<()> {
    let leaf = client_leaf(LATER_REVOKED_SERIAL);
    let pair = cluster.client_ca.write(cluster.dir(), "later", &leaf)?;
    let connection = connect_and_put(cluster, &pair).await?;
    let list = cluster.client_ca.revocation_list(&[LATER_REVOKED_SERIAL])?;
    write_atomically(&cluster.path("clients.crl"), &list)?;
    wait_until_refused(cluster, &pair, &connection).await
}

async fn connect_and_put(cluster: &TlsCluster, pair: &CertFiles) -> Result<Channel> {
    let channel = cluster.connect(pair).await?;
    put(&channel, "rotation/before").await?;
    Ok(channel)
}

/// Waits until the open connection fails, then checks that a new one is refused.
async fn wait_until_refused(
    cluster: &TlsCluster,
    pair: &CertFiles,
    open_connection: &Channel,
) -> Result<()> {
    let what = "the open connection ends";
    wait_async(what, RELOAD_WAIT, tokio::time::sleep, async || {
        Ok(put(open_connection, "rotation/after").await.is_err())
    })
    .await?;
    match connect_and_put(cluster, pair).await {
        Ok(_) => bail!("a new connection was accepted"),
        Err(_) => Ok(()),
    }
}

/// Replaces the CA while clients send requests: members trust the old and the new CA, then all
/// certificates are replaced by those of the new CA, then the old CA is removed.
pub async fn replace_ca(_: &Options, cluster: &mut TlsCluster) -> Result<()> {
    let new_ca = Authority::new("new clients")?;
    let ca_bundle = cluster.client_ca_bundle();
    write_atomically(&ca_bundle, &(cluster.client_ca.pem() + &new_ca.pem()))?;
    let old_connection = connect_and_put(cluster, &cluster.client).await?;
    let pair = new_ca.write(cluster.dir(), "new", &client_leaf(1))?;
    let tls_config = config(&ca_bundle, Some(&pair), &[b"h2"])?;
    for peer in &cluster.members {
        let what = "the new CA is trusted";
        wait_async(what, RELOAD_WAIT, tokio::time::sleep, async || {
            let Ok(channel) = channel(peer.client_port, tls_config.clone()).await else {
                return Ok(false);
            };
            Ok(put(&channel, "rotation/new").await.is_ok())
        })
        .await?;
    }
    let load = Load::start(cluster, tls_config.clone()).await?;
    rotate_certificates(cluster, &new_ca, &tls_config).await?;
    write_atomically(&ca_bundle, &new_ca.pem())?;
    write_atomically(&cluster.path("clients.crl"), &new_ca.revocation_list(&[])?)?;
    wait_until_refused(cluster, &cluster.client, &old_connection).await?;
    load.stop().await
}

/// Valid clients, one for each member. Each client sends requests on a persistent connection. In
/// every tenth round, it also sends a request on a new connection.
struct Load {
    stop: Arc<AtomicBool>,
    /// Each task returns the number of its rounds.
    tasks: Vec<JoinHandle<Result<usize>>>,
}

impl Load {
    async fn start(cluster: &TlsCluster, config: Arc<ClientConfig>) -> Result<Load> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for peer in &cluster.members {
            let port = peer.client_port;
            let persistent = channel(port, config.clone()).await?;
            let (stop, config) = (Arc::clone(&stop), config.clone());
            tasks.push(tokio::spawn(async move {
                let mut rounds = 0_usize;
                while !stop.load(Ordering::Relaxed) {
                    let sent = put(&persistent, "rotation/persistent").await;
                    sent.context("on the persistent connection")?;
                    if rounds.is_multiple_of(10) {
                        let new_connection = channel(port, config.clone()).await?;
                        let sent = put(&new_connection, "rotation/new").await;
                        sent.context("on a new connection")?;
                    }
                    rounds += 1;
                    tokio::time::sleep(PACE).await;
                }
                Ok(rounds)
            }));
        }
        Ok(Load { stop, tasks })
    }

    /// Stops the load. Fails if a request failed.
    async fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            ensure!(task.await?? > 0, "a member got no request");
        }
        Ok(())
    }
}
