//! Members find each other by DNS SRV records. This suite runs the name server that has these records.

use anyhow::Result;
use mainstay_network::name_server::{self, PrivateNameServer, Record};
use mainstay_pki::Leaf;

use super::discovery::prepare_member;
use super::scenario::{GET_ALL, Scenario};
use crate::support::certificates::Certificates;

/// The domain of the records, and the `--discovery-srv-name` of some members.
const DOMAIN: &str = "cluster.test";
const SRV_NAME: &str = "blue";

/// The position of the member that uses the certificate of another host.
const IMPOSTOR: usize = 4;

fn host(at: usize) -> String {
    format!("m{at}.{DOMAIN}")
}

/// The SRV records of a member. The suffix, for example `-ssl`, is appended to the service names
/// `_etcd-server` and `_etcd-client`.
fn srv_records(scenario: &Scenario, at: usize, suffix: &str) -> Result<Vec<Record>> {
    let peer = &scenario.cluster.members[at];
    let ports = [("server", peer.peer_port), ("client", peer.client_port)];
    let records = ports.into_iter().map(|(side, port)| {
        let name = format!("_etcd-{side}{suffix}._tcp.{DOMAIN}.");
        name_server::service(&name, &format!("{}.", host(at)), port)
    });
    records.collect()
}

/// Starts a name server. From now on, etcdctl and all members that start use this server.
fn start_name_server(scenario: &mut Scenario, records: Vec<Record>) -> Result<PrivateNameServer> {
    let server = PrivateNameServer::start(scenario.cluster.dir(), records)?;
    for peer in &mut scenario.cluster.members {
        peer.wrapper = server.wrapper();
    }
    scenario.etcdctl = [server.wrapper(), scenario.etcdctl.clone()].concat();
    Ok(server)
}

/// Three members find each other by SRV records. Three more members do the same with
/// `--discovery-srv-name`. etcdctl finds both groups.
pub async fn plain(scenario: &mut Scenario) -> Result<()> {
    let mut records = Vec::new();
    for at in 1..=8 {
        prepare_member(scenario, "http", &host(at))?;
        records.push(name_server::host(&format!("{}.", host(at)))?);
        let suffix = match at {
            1..=3 => String::new(),
            4..=6 => format!("-{SRV_NAME}"),
            // Members 7 and 8 have an address, but no SRV records.
            _ => continue,
        };
        records.extend(srv_records(scenario, at, &suffix)?);
    }
    let _name_server = start_name_server(scenario, records)?;
    let domain_flag = format!("--discovery-srv={DOMAIN}");
    let name_flag = format!("--discovery-srv-name={SRV_NAME}");
    for at in 1..=8 {
        let flags = match at {
            4..=6 => vec![domain_flag.clone(), name_flag.clone()],
            8 => vec!["--discovery-srv=nothing.test".to_owned()],
            _ => vec![domain_flag.clone()],
        };
        scenario.peer(at).set_flags(flags);
        scenario.peer(at).start()?;
    }
    for at in 1..=6 {
        scenario.retry(at, &format!("put k{at} v")).await?;
    }
    for at in [1, 4] {
        scenario.learn_ids(at).await?;
        scenario.record(at, "member list").await?;
        scenario.record(at, GET_ALL).await?;
    }
    scenario.note_exit(7).await?;
    scenario.note_log(7, "cannot find local etcd member");
    scenario.note_exit(8).await?;
    scenario.note_log(8, "error querying DNS SRV records");
    for flags in [vec![domain_flag.clone()], vec![domain_flag, name_flag]] {
        let get_keys = "get  --prefix --keys-only";
        let output = scenario.run_successfully(&flags, get_keys).await?;
        scenario.note(&output);
    }
    Ok(())
}

/// Adds a member that uses TLS and returns its DNS records.
fn prepare_tls_member(
    scenario: &mut Scenario,
    at: usize,
    certificates: &Certificates,
) -> Result<Vec<Record>> {
    prepare_member(scenario, "https", &host(at))?;
    let mut records = srv_records(scenario, at, "-ssl")?;
    // If etcdctl finds a member by the SRV records of a domain, the member's certificate must also
    // contain the name of that domain.
    let mut leaf = Leaf::default();
    leaf.names.extend([host(at), DOMAIN.to_owned()]);
    if at == IMPOSTOR {
        leaf.names = vec![host(IMPOSTOR + 1)];
        // Remove the SRV record for clients, so that etcdctl does not find the impostor.
        records.truncate(1);
    }
    records.push(name_server::host(&format!("{}.", host(at)))?);
    let (dir, name) = (scenario.cluster.dir(), format!("m{at}"));
    let pair = certificates.authority().write(dir, &name, &leaf)?;
    let mut flags = mainstay_pki::member_flags(&certificates.ca, &pair);
    flags.push(format!("--discovery-srv={DOMAIN}"));
    scenario.peer(at).set_flags(flags);
    Ok(records)
}

/// Like [`plain`], over TLS: the records have other names, members use certificates for the hosts
/// in the records, and no member accepts a certificate for another host.
pub async fn over_tls(scenario: &mut Scenario) -> Result<()> {
    let certificates = Certificates::new(scenario.cluster.dir())?;
    let mut records = Vec::new();
    for at in 1..=IMPOSTOR {
        records.extend(prepare_tls_member(scenario, at, &certificates)?);
    }
    let _name_server = start_name_server(scenario, records)?;
    for at in 1..=IMPOSTOR {
        scenario.start_without_all_founders(at)?;
    }
    let with_tls = |flag: String| {
        let mut flags = vec![flag];
        flags.extend(certificates.command_flags());
        flags
    };
    let endpoint = |scenario: &Scenario, at: usize| {
        let port = scenario.cluster.members[at].client_port;
        with_tls(format!("--endpoints=https://127.0.0.1:{port}"))
    };
    // Wait until each member answers. By then it has published its client URLs.
    for at in 1..IMPOSTOR {
        let flags = endpoint(scenario, at);
        scenario.run_until_success(&flags, "put k v").await?;
    }
    let srv_flags = with_tls(format!("--discovery-srv={DOMAIN}"));
    let member_list = scenario.run_successfully(&srv_flags, "member list").await?;
    scenario.learn_ids_from_list(&member_list);
    scenario.note_lines(&member_list);
    let all_keys = scenario.run_successfully(&srv_flags, GET_ALL).await?;
    scenario.note(&all_keys);
    // Member 1 logs that it refuses the impostor's certificate. etcd and Mainstay log different texts,
    // but both texts contain the expected host name.
    let impostor = host(IMPOSTOR);
    let texts = [impostor.as_str(), "certificate"];
    scenario.wait_for_log(1, &texts).await?;
    let get = "get k --insecure-skip-tls-verify";
    let output = scenario.run(&endpoint(scenario, IMPOSTOR), get).await?;
    scenario.note(&format!("exit code of the get: {:?}", output.code));
    Ok(())
}
