use anyhow::{Context, Result};

use super::scenario::{GET_ALL, Scenario};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::ETCDCTL_TIMEOUTS;

/// Discovery token: identifies the member list in the discovery cluster.
const TOKEN: &str = "6c007a14875d53d9bf0ef5a6fc0257c817f0fb83";
const REGISTRY: &str = "/_etcd/registry";

/// Adds the next member without starting it. The member gets all flags except those for discovery. Its
/// client URL contains an IP address. `host` is the host name in its advertised peer URL.
pub fn prepare_member(scenario: &mut Scenario, scheme: &str, host: &str) -> Result<()> {
    let at = scenario.add_stopped()?;
    let peer = scenario.peer(at);
    let client = format!("{scheme}://127.0.0.1:{}", peer.client_port);
    let port = peer.peer_port;
    peer.set_flags([
        format!("--name=m{at}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={scheme}://127.0.0.1:{port}"),
        format!("--initial-advertise-peer-urls={scheme}://{host}:{port}"),
    ]);
    Ok(())
}

/// Starts members 1 and 2, which must form a cluster.
async fn start_two(scenario: &mut Scenario) -> Result<()> {
    for at in 1..=2 {
        scenario.peer(at).start()?;
    }
    for at in 1..=2 {
        scenario.retry(at, "put k v").await?;
    }
    scenario.learn_ids(1).await?;
    scenario.record(1, "member list").await
}

/// Two members find each other through a discovery cluster, which is member 0. A third member is
/// refused, because the configured cluster size is two.
pub async fn registry(scenario: &mut Scenario) -> Result<()> {
    let service = scenario.peer(0).client_url();
    let put_size = format!("put {REGISTRY}/{TOKEN}/_config/size 2");
    scenario.ctl(0, &put_size).await?;
    for at in 1..=3 {
        prepare_member(scenario, "http", "127.0.0.1")?;
        scenario.peer(at).set_flags([
            format!("--discovery-token={TOKEN}"),
            format!("--discovery-endpoints={service}"),
        ]);
    }
    start_two(scenario).await?;
    scenario.record(0, GET_ALL).await?;
    scenario.peer(3).start()?;
    scenario.note_exit(3).await?;
    scenario.note_log(3, "discovery: cluster is full");
    scenario.record(0, "get  --prefix --keys-only").await?;
    // Discovery is needed only once: a restart works without the discovery cluster.
    scenario.peer(0).kill()?;
    scenario.peer(2).kill()?;
    scenario.peer(2).start()?;
    scenario.retry(2, "put k again").await
}

/// Like [`registry`], with a discovery cluster that uses TLS, client certificates and
/// authentication.
pub async fn secure_registry(scenario: &mut Scenario) -> Result<()> {
    let service = Cluster::start(&Plan::new(&scenario.etcd, "etcd", 1).tls(true)).await?;
    let flags = service.command_flags();
    let put_size = format!("put {REGISTRY}/{TOKEN}/_config/size 2");
    let grant = format!("role grant-permission joiner readwrite --prefix {REGISTRY}");
    for line in [
        put_size.as_str(),
        "user add root:secret",
        "user grant-role root root",
        "role add joiner",
        grant.as_str(),
        "user add joiner:joins",
        "user grant-role joiner joiner",
        "auth enable",
    ] {
        scenario.run_successfully(&flags, line).await?;
    }
    let certificates = service.certificates.as_ref().context("no certificates")?;
    let pair = &certificates.client;
    let ca = format!("--discovery-cacert={}", certificates.ca.display());
    let url = service.members[0].client_url();
    let without_scheme = url.trim_start_matches("https://");
    // Member 1 gets an endpoint with a scheme, and a CA. Member 2 gets an endpoint without a scheme, and
    // does not verify the server. Member 3 gets a wrong password.
    let skip_verify = "--discovery-insecure-skip-tls-verify".to_owned();
    for (at, endpoint, trust, password) in [
        (1, url.as_str(), &ca, "joins"),
        (2, without_scheme, &skip_verify, "joins"),
        (3, url.as_str(), &ca, "guess"),
    ] {
        prepare_member(scenario, "http", "127.0.0.1")?;
        scenario.peer(at).set_flags([
            format!("--discovery-token={TOKEN}"),
            format!("--discovery-endpoints={endpoint}"),
            // etcd's limit of 2 s includes the login, whose hash takes longer on a busy machine.
            "--discovery-dial-timeout=20s".to_owned(),
            "--discovery-user=joiner".to_owned(),
            format!("--discovery-password={password}"),
            format!("--discovery-cert={}", pair.cert.display()),
            format!("--discovery-key={}", pair.key.display()),
            trust.clone(),
        ]);
    }
    scenario.peer(3).start()?;
    scenario.note_exit(3).await?;
    scenario.note_log(3, "invalid user ID or password");
    start_two(scenario).await?;
    let timeouts = ETCDCTL_TIMEOUTS.join(" ");
    let get = format!("--user=root:secret {timeouts} {GET_ALL}");
    let all_keys = scenario.run_successfully(&flags, &get).await?;
    scenario.note_lines(&all_keys);
    Ok(())
}
