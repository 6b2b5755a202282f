//! Calls to one member that may not serve yet.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::{Client, GetOptions};
use mainstay_harness::member::Member;
use tokio::time::{Instant, sleep, timeout};

use super::WAIT;

const CALL_LIMIT: Duration = Duration::from_secs(1);

/// Each key with the revision of its last write.
type Keys = BTreeMap<String, i64>;

/// Repeats `attempt` until it succeeds, and otherwise returns its last error.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + WAIT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(50)).await,
            outcome => return outcome,
        }
    }
}

pub async fn call<T>(
    member: &Member,
    call: impl AsyncFnOnce(&mut Client) -> Result<T, etcd_client::Error>,
) -> Result<T> {
    let answer = async { call(&mut Client::connect([member.client_url()], None).await?).await };
    let answer = timeout(CALL_LIMIT, answer)
        .await
        .map_err(anyhow::Error::new);
    answer
        .and_then(|it| Ok(it?))
        .with_context(|| member.name.clone())
}

/// Returns the revision of the write.
pub async fn put(member: &Member, key: &str) -> Result<i64> {
    let put = async |client: &mut Client| client.put(key, "value", None).await;
    let written = eventually(async || call(member, &put).await).await?;
    Ok(written.header().context("no header")?.revision())
}

/// A linearizable read, at this revision unless it is 0.
pub async fn list(member: &Member, revision: i64) -> Result<Keys> {
    let all = GetOptions::new().with_all_keys().with_revision(revision);
    let found = call(member, async |client| client.get("", Some(all)).await).await?;
    let keys = found
        .kvs()
        .iter()
        .map(|kv| Ok((kv.key_str()?.to_owned(), kv.mod_revision())));
    keys.collect()
}
