use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, GetOptions, KeyValue};
use mainstay_harness::process::wait_async;
use tokio::process::Command;

use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

/// How long the mirror may take to catch up.
const MIRROR_WAIT: Duration = Duration::from_secs(30);
const KEYS: usize = 300;

/// `etcdctl make-mirror` copies the keys of one cluster to a second one, while the test writes to the
/// first. Then both clusters must have the same keys.
pub async fn run(options: &Options) -> Result<()> {
    let etcdctl = options.program("etcdctl")?;
    for (binary, label) in options.servers() {
        let plan = Plan::new(&binary, label, 1);
        let (from, to) = (Cluster::start(&plan).await?, Cluster::start(&plan).await?);
        mirror(&etcdctl, &from, &to).await.context(label)?;
    }
    Ok(())
}

async fn mirror(etcdctl: &Path, from: &Cluster, to: &Cluster) -> Result<()> {
    let mut source = Client::connect([from.endpoints()], None).await?;
    let mut target = Client::connect([to.endpoints()], None).await?;
    write(&mut source, "m/old", KEYS).await?;
    write(&mut source, "other", 3).await?;
    let mut make_mirror = Command::new(etcdctl)
        .arg("make-mirror")
        .arg(format!("--endpoints={}", from.endpoints()))
        .args(["--prefix=m/", "--dest-prefix=copy/"])
        .arg("--dest-insecure-transport=true")
        .arg(to.endpoints())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    write(&mut source, "m/new", KEYS).await?;
    source.delete("m/old0007", None).await?;
    let expected = contents(&mut source, "m/").await?;
    let count = expected.len();
    ensure!(count == 2 * KEYS - 1, "the source has {count} keys");
    let mut copied_count = 0;
    let what = "all keys are copied";
    let wait = wait_async(what, MIRROR_WAIT, tokio::time::sleep, async || {
        let exit_status = make_mirror.try_wait()?;
        ensure!(exit_status.is_none(), "make-mirror exited: {exit_status:?}");
        let copies = contents(&mut target, "copy/").await?;
        copied_count = copies.len();
        Ok(copies == expected)
    });
    let result = wait.await;
    result.with_context(|| format!("{copied_count} of {count} keys are copied"))?;
    Ok(())
}

async fn write(client: &mut Client, prefix: &str, count: usize) -> Result<()> {
    for at in 0..count {
        let (key, value) = (format!("{prefix}{at:04}"), format!("value {at}"));
        client.put(key, value, None).await?;
    }
    Ok(())
}

/// Returns the keys that have this prefix, with their values. The prefix is removed from each key.
async fn contents(client: &mut Client, prefix: &str) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let options = GetOptions::new().with_prefix();
    let response = client.get(prefix, Some(options)).await?;
    let pair = |kv: &KeyValue| (kv.key()[prefix.len()..].to_vec(), kv.value().to_vec());
    Ok(response.kvs().iter().map(pair).collect())
}
