//! The disk of one member is full. The member must stop with one clear message, the others must
//! continue, the member must recover when there is space, and no acknowledged write may be lost.

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use mainstay_harness::process::wait_async;
use mainstay_model::{Outcome, Request};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use crate::{
    client::Client,
    cluster::{HEAL_TIMEOUT, Setup},
    load::LoadConfig,
    options::Options,
    session::Session,
    tally::Tally,
};

/// The member with the full disk.
const VICTIM: usize = 1;

/// The member must stop within this time after its disk is full.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// The size of each value. Large, so that the member soon needs more space.
const VALUE_BYTES: usize = 20_000;

const FILLER_BYTES: usize = 500_000;

const CLIENT_ID: u32 = 99;

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup {
        members: options.flags.members.max(3),
        mounted_members: Some(vec![VICTIM as u32]),
        ..Setup::default()
    };
    let config = LoadConfig {
        pause: 5,
        padding: VALUE_BYTES,
        leases: false,
        ..LoadConfig::default()
    };
    let mut session = Session::start(options, "disk-full", &setup, config, &mut random).await?;
    sleep(Duration::from_secs(2)).await;
    let start = session.recorder.now();
    let filled_bytes = session.cluster.disks[VICTIM].fill()?;
    let mebibytes = filled_bytes >> 20;
    println!("filled the last {mebibytes} MiB on the disk of member {VICTIM}");
    let exited = wait_for_exit(&mut session).await;
    tally.outcome("the member with the full disk stops", exited);
    let logged = check_log(options, &session);
    tally.outcome("the stopped member logs the reason in one line", logged);
    let written = write_to_others(&mut session).await;
    tally.outcome("the other members continue", written);
    session.cluster.disks[VICTIM].free()?;
    let recovered = session.cluster.recover().await;
    tally.outcome("the member recovers when there is space", recovered);
    session.recorder.add_fault("disk full", start);
    sleep(Duration::from_secs(2)).await;
    session.finish(tally).await?;
    Ok(())
}

async fn wait_for_exit(session: &mut Session) -> anyhow::Result<()> {
    let connection = vec![session.cluster.probe(0).clone()];
    let mut client = Client::new(
        CLIENT_ID - 1,
        Arc::clone(&session.recorder),
        connection,
        HEAL_TIMEOUT,
    );
    let mut count = 0;
    let member = &mut session.cluster.members[VICTIM];
    // The member frees the space of its log, so that must be taken too.
    let has_exited = async || {
        session.cluster.disks[VICTIM].fill()?;
        // Refusals slow the load, which may then fit into the files that the member has already. The history judges the outcome.
        count += 1;
        client
            .call(Request::put(
                "k0",
                &format!("filler-{count}+{FILLER_BYTES}"),
            ))
            .await;
        Ok(member.exit_status().is_some())
    };
    wait_async("the member stops", STOP_TIMEOUT, sleep, has_exited).await?;
    let status = member.wait_exit(STOP_TIMEOUT, sleep).await?;
    println!("member {VICTIM} exited with {status}");
    if status.success() {
        bail!("the member exited with code 0, expected an error");
    }
    Ok(())
}

/// The log must contain exactly one plain text line with the reason. Additional JSON records are
/// allowed. etcd writes only JSON records, so for etcd a JSON record with the reason is enough.
fn check_log(options: &Options, session: &Session) -> anyhow::Result<()> {
    let member = &session.cluster.members[VICTIM];
    let log = member.log.display();
    let lines = member.log_lines(|line| line.to_lowercase().contains("no space left"));
    let (records, plain_lines): (Vec<_>, Vec<_>) =
        lines.iter().partition(|line| line.starts_with('{'));
    println!("        {} JSON records and {plain_lines:?}", records.len());
    match plain_lines.len() {
        1 => Ok(()),
        0 if options.is_etcd() && !records.is_empty() => Ok(()),
        0 => bail!("no plain line in {log} says that the disk is full"),
        count => bail!("{count} plain lines say that the disk is full, expected one"),
    }
}

async fn write_to_others(session: &mut Session) -> anyhow::Result<()> {
    let mut others = Vec::from_iter(0..session.cluster.members.len());
    others.retain(|member| *member != VICTIM);
    session.cluster.wait_serving(&others, HEAL_TIMEOUT).await?;
    for member in others {
        let connection = vec![session.cluster.probe(member).clone()];
        let recorder = Arc::clone(&session.recorder);
        let mut client = Client::new(CLIENT_ID, recorder, connection, HEAL_TIMEOUT);
        let value = format!("while-full-{member}");
        let put = client.call(Request::put("k0", &value)).await;
        if !matches!(put, Outcome::Ok(_)) {
            bail!("a put to member {member} failed: {put:?}");
        }
    }
    Ok(())
}
