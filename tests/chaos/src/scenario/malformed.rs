//! Invalid input. Every member must return an error or close the connection, must not panic, must serve
//! requests afterwards, and must be able to restart with its data.

mod cases;
mod raw;

use anyhow::bail;
use mainstay_harness::member::Member;
use mainstay_model::{Outcome, Request};
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    call,
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    options::Options,
    tally::Tally,
};

/// The number of connections with random bytes to each port.
const CONNECTIONS: u32 = 60;

/// The number of random messages to each gRPC method.
const MESSAGES: u32 = 12;

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup::without_mounts(options.flags.members);
    let directory = options.directory.join("malformed");
    let mut cluster = Cluster::start(options, &setup, &directory).await?;

    for member in &cluster.members {
        for port in [member.client_port, member.peer_port] {
            raw::send_random_bytes(port, CONNECTIONS, &mut random).await;
        }
    }
    let healthy = check_healthy(&mut cluster).await;
    tally.outcome("random bytes on client and peer ports", healthy);

    for member in &cluster.members {
        let port = member.client_port;
        raw::send_random_messages(port, options.is_etcd(), MESSAGES, &mut random).await;
    }
    let healthy = check_healthy(&mut cluster).await;
    tally.outcome("random messages to every method", healthy);

    let member = options.seed as usize % cluster.members.len();
    let connection = cluster.connect()?.swap_remove(member);
    let metadata_connection = cluster.connect()?.swap_remove(member);
    let problems = cases::run(&connection, &metadata_connection, options.is_etcd()).await;
    let name = "requests beyond limits and with extreme numbers get etcd's error";
    tally.check(name, &problems);
    let healthy = check_healthy(&mut cluster).await;
    tally.outcome("members serve requests afterwards", healthy);

    cluster.members.iter_mut().try_for_each(Member::kill)?;
    cluster.heal()?;
    let healthy = check_healthy(&mut cluster).await;
    tally.outcome("members can restart afterwards", healthy);
    tally.check("no member panicked or differs", &cluster.fatal_lines());
    if tally.failed > 0 {
        println!("logs are in {}", directory.display());
    }
    Ok(())
}

/// Checks that every member accepts a put, and that all members answer a read afterwards.
async fn check_healthy(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.wait_healthy(HEAL_TIMEOUT).await?;
    let members = 0..cluster.members.len();
    for member in members.clone() {
        let key = format!("healthy-{member}");
        expect_success(cluster, member, Request::put(&key, "yes")).await?;
        for other in members.clone() {
            expect_success(cluster, other, Request::get(&key)).await?;
        }
    }
    Ok(())
}

async fn expect_success(cluster: &Cluster, member: usize, request: Request) -> anyhow::Result<()> {
    match call::execute(cluster.probe(member), &request, HEAL_TIMEOUT).await {
        Outcome::Ok(_) => Ok(()),
        other => bail!("{request:?} to member {member} failed: {other:?}"),
    }
}
