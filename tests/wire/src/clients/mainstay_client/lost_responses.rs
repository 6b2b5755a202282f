//! Lost responses and dead members.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use mainstay_client::{Client, Error};
use mainstay_harness::ports::free_port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{Fixture, WAIT, put_with_retries, wait_for};
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::Options;

/// A proxy between a client and a member. The proxy can drop all responses.
struct LossyProxy {
    port: u16,
    drop_responses: Arc<AtomicBool>,
    accept_task: tokio::task::JoinHandle<()>,
}

impl Drop for LossyProxy {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

impl LossyProxy {
    async fn start(member_port: u16) -> Result<LossyProxy> {
        let port = free_port()?;
        let listener = TcpListener::bind(("127.0.0.1", port)).await?;
        let drop_responses = Arc::new(AtomicBool::new(false));
        let flag = drop_responses.clone();
        let accept_task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, member_port, flag.clone()));
            }
        });
        Ok(LossyProxy {
            port,
            drop_responses,
            accept_task,
        })
    }
}

async fn forward(
    client: TcpStream,
    member_port: u16,
    drop_responses: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let member = TcpStream::connect(("127.0.0.1", member_port)).await?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_member, mut to_member) = member.into_split();
    let requests = tokio::io::copy(&mut from_client, &mut to_member);
    let responses = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let read = from_member.read(&mut buffer).await?;
            if read == 0 {
                return Ok(());
            }
            if !drop_responses.load(Ordering::SeqCst) {
                to_client.write_all(&buffer[..read]).await?;
            }
        }
    };
    // When one direction ends, close both.
    tokio::select! {
        done = requests => done.map(|_| ()),
        done = responses => done,
    }
}

/// If the response to a write is lost, the write is executed once, and the client reports an unknown outcome.
/// If the response to a read is lost, the client sends the read to another member.
pub async fn responses(fixture: &mut Fixture<'_>) -> Result<()> {
    let proxy = LossyProxy::start(fixture.cluster.members[0].client_port).await?;
    let through_proxy = || Client::builder().endpoint(format!("127.0.0.1:{}", proxy.port));
    let client = through_proxy().deadline(Duration::from_secs(3)).build()?;
    client.put("k", "before").within(WAIT).await?;
    proxy.drop_responses.store(true, Ordering::SeqCst);
    match client.put("k", "lost").await {
        Err(error @ Error::OutcomeUnknown { .. }) => ensure!(error.may_have_happened()),
        other => bail!("expected OutcomeUnknown for a write without a response, got {other:?}"),
    }
    match client.get("k").await {
        Err(error @ Error::Deadline { .. }) => ensure!(!error.may_have_happened()),
        other => bail!("expected Deadline for a read without a response, got {other:?}"),
    }
    let direct = fixture.client_of(1)?;
    let found = direct.get("k").await?;
    let kv = found.first();
    let written_once = kv.is_some_and(|kv| kv.value == "lost" && kv.version == 2);
    ensure!(written_once, "expected exactly one write: {kv:?}");
    let builder = through_proxy().endpoint(fixture.cluster.members[1].client_url());
    let client = builder.deadline(Duration::from_secs(6)).build()?;
    for _ in 0..4 {
        client.get("k").await?;
    }
    Ok(())
}

/// Calls succeed while one of three members is down. If all are down, the client reports that it
/// sent nothing.
pub async fn members(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    client.put("k", "0").await?;
    for round in 0..3 {
        fixture.cluster.members[round].kill()?;
        let value = format!("{round}");
        let written = put_with_retries(&client, "k", &value);
        wait_for("a write while one member is down", written).await??;
        let found = client.get("k").await?;
        ensure!(found.first().is_some_and(|kv| kv.value == value));
        fixture.cluster.members[round].start()?;
        fixture.cluster.wait_ready().await?;
    }
    fixture.cluster.kill_all()?;
    // Let calls on the old connections fail first.
    let limit = Duration::from_secs(2);
    let _ = client.get("k").within(limit).await;
    match client.put("k", "unreachable").within(limit).await {
        Err(Error::Unreachable { .. }) => Ok(()),
        other => {
            bail!("expected Unreachable for a write while all members are down, got {other:?}")
        }
    }
}

/// Each connection has many writers, so that some calls wait in it when its member asks for its end.
pub async fn planned_stops(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let mut fixture = Fixture { options, cluster };
    let is_done = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for _ in 0..8 {
        for client in vec![fixture.client()?; 8] {
            let is_done = is_done.clone();
            writers.spawn(async move {
                let mut count = 0;
                while !is_done.load(Ordering::Relaxed) {
                    client.put("key", "").within(WAIT).await?;
                    count += 1;
                }
                Ok::<i64, Error>(count)
            });
        }
    }
    for at in (0..3).cycle().take(9) {
        let member = &mut fixture.cluster.members[at];
        stop(member).await?;
        member.start()?;
        fixture.cluster.wait_ready().await?;
    }
    is_done.store(true, Ordering::Relaxed);
    let acknowledged = writers
        .join_all()
        .await
        .into_iter()
        .sum::<Result<i64, _>>()?;
    let applied = fixture.client()?.get("key").await?.revision - 1;
    ensure!(
        applied == acknowledged,
        "{applied} puts were applied, and {acknowledged} acknowledged"
    );
    Ok(())
}

/// The runtime of the client has one thread, so the client reads nothing while that thread stops and starts the member.
pub async fn stop_beside_a_frozen_client(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let puts = async move {
        let member = &mut cluster.members[0];
        let client = Client::builder().endpoint(member.client_url()).build()?;
        for version in 1..=3 {
            client.put("key", "").within(WAIT).await?;
            let found = client.get("key").await?;
            let is_applied_once = found.first().is_some_and(|kv| kv.version == version);
            ensure!(is_applied_once, "expected version {version}: {found:?}");
            member.stop()?;
            member.start()?;
        }
        Ok(())
    };
    tokio::task::spawn_blocking(move || runtime.enable_all().build()?.block_on(puts)).await?
}
