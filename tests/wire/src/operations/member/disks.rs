//! The ways out of a damaged log and of a full volume.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{AlarmAction, AlarmType, Client, DeleteOptions, GetOptions};
use futures::future::try_join_all;
use mainstay_harness::process::wait_async;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

use crate::support::cluster::{Cluster, Plan};
use crate::support::disk::Disk;
use crate::support::options::Options;

const WAIT: Duration = Duration::from_secs(120);
const RANDOM_VALUE_BYTES: usize = 100_000;

async fn restart(cluster: &mut Cluster) -> Result<Client> {
    cluster.kill_all()?;
    cluster.start_all().await?;
    Ok(Client::connect([cluster.members[0].client_url()], None).await?)
}

pub async fn damaged_log(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    let mut client = restart(&mut cluster).await?;
    for number in 0..20 {
        client.put(format!("key-{number}"), "value", None).await?;
    }
    cluster.kill_all()?;
    let member = &mut cluster.members[0];
    for file in member.data().join("member/wal").read_dir()? {
        let path = file?.path();
        let mut bytes = fs::read(&path)?;
        if let Some(at) = bytes
            .windows(6)
            .take(1 << 20)
            .position(|text| text == b"key-12")
        {
            bytes[at] ^= 1;
            fs::write(path, bytes)?;
        }
    }
    member.start()?;
    ensure!(!member.wait_exit(WAIT, sleep).await?.success());
    member.set_flags(["--force-new-cluster".to_owned()]);
    restart(&mut cluster).await?;
    let log = cluster.members[0].log_since_start()?;
    ensure!(
        log.contains("are lost") && log.contains("damaged-1"),
        "{log}"
    );
    cluster.members[0].drop_flag("--force-new-cluster");
    let keys = restart(&mut cluster)
        .await?
        .get("key", Some(GetOptions::new().with_prefix()))
        .await?;
    ensure!(keys.count() == 12, "{} keys are left", keys.count());
    ensure!(
        keys.header().context("no header")?.revision() > 21,
        "revisions are used twice"
    );
    Ok(())
}

pub async fn forced_after_loss(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let mut client = Client::connect([cluster.members[1].client_url()], None).await?;
    cluster.members[0].terminate()?;
    cluster.members[0].wait_exit(WAIT, sleep).await?;
    let mut written = client.put("key", "value", None).await?;
    let member = &mut cluster.members[0];
    let log = member.data().join("member/wal");
    member.set_flags(["--force-new-cluster".to_owned()]);
    // First with its log, then without.
    for _ in 0..2 {
        member.start()?;
        ensure!(!member.wait_exit(WAIT, sleep).await?.success());
        ensure!(member.log_since_start()?.contains("have a quorum"));
        fs::remove_dir_all(&log)?;
    }
    ensure!(client.get("key", None).await?.count() == 1);

    cluster.kill_all()?;
    cluster.members.truncate(1);
    for _ in 0..2 {
        let before = written.header().context("no header")?.revision();
        written = restart(&mut cluster)
            .await?
            .put("key", "value", None)
            .await?;
        ensure!(
            written.header().context("no header")?.revision() > before,
            "revision {before} is used twice"
        );
        // A start without the flag lets it take effect again.
        cluster.members[0].drop_flag("--force-new-cluster");
        restart(&mut cluster).await?;
        cluster.kill_all()?;
        cluster.members[0].set_flags(["--force-new-cluster".to_owned()]);
        fs::remove_dir_all(&log)?;
    }
    Ok(())
}

fn bytes_in(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for file in dir.read_dir()? {
        match file?.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => bytes += found?.len(),
        }
    }
    Ok(bytes)
}

/// Only a fifth of the data is deleted.
pub async fn full_volume(options: &Options) -> Result<()> {
    const LARGE_SEGMENT_BYTES: u64 = 64 << 20;
    /// From here on, the member saves space.
    const SCARCE_FROM_PUT: usize = 40;
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    let disk = Disk::mount(&cluster.dir().join("volume"), 250 << 20)?;
    cluster.members[0].set_data(&disk.path().join("data"));
    let mut client = restart(&mut cluster).await?;
    let mut value = vec![0; 500_000];
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    let log = cluster.members[0].data().join("member/wal");
    for number in 0.. {
        // The member shrinks its log in the background, and refuses a writer that outruns this.
        if number >= SCARCE_FROM_PUT {
            let has_shrunk = async || Ok(bytes_in(&log)? < LARGE_SEGMENT_BYTES);
            wait_async("the log shrinks", WAIT, sleep, has_shrunk).await?;
        }
        if let Err(error) = client
            .put(format!("{}/{number}", number % 5), &*value, None)
            .await
        {
            ensure!(
                number > 80 && error.to_string().contains("space exceeded"),
                "put {number}: {error}"
            );
            break;
        }
    }
    let mut client = restart(&mut cluster).await?;
    ensure!(
        client
            .alarm(AlarmAction::Get, AlarmType::None, None)
            .await?
            .alarms()
            .is_empty()
    );
    let deleted = client
        .delete("0/", Some(DeleteOptions::new().with_prefix()))
        .await?;
    client
        .compact(deleted.header().context("no header")?.revision(), None)
        .await?;
    for _ in 0..10 {
        wait_async("a put succeeds", WAIT, sleep, async || {
            Ok(client.put("again", &*value, None).await.is_ok())
        })
        .await?;
    }
    Ok(())
}

/// The quota is far above the volumes, and several clients write values that do not compress through all members.
pub async fn quota_above_volumes(options: &Options) -> Result<()> {
    const VOLUME_BYTES: u64 = 400 << 20;
    const WRITERS: usize = 12;
    let plan =
        Plan::new(options.subject(), "subject", 3).flag("--quota-backend-bytes=107374182400");
    let mut cluster = Cluster::new(&plan)?;
    let (dir, mut disks) = (cluster.dir().to_owned(), Vec::new());
    for (number, member) in cluster.members.iter_mut().enumerate() {
        let disk = Disk::mount(&dir.join(format!("volume-{number}")), VOLUME_BYTES)?;
        member.set_data(&disk.path().join("data"));
        disks.push(disk);
    }
    cluster.start_all().await?;
    let mut clients = Vec::new();
    for member in &cluster.members {
        clients.push(Client::connect([member.client_url()], None).await?);
    }
    for round in 0..2 {
        let writers = clients.iter().cycle().take(WRITERS).enumerate();
        let writers =
            writers.map(|(number, client)| fill(client.clone(), round * WRITERS + number));
        let written: u64 = try_join_all(writers).await?.into_iter().sum();
        let bytes = written * RANDOM_VALUE_BYTES as u64;
        ensure!(bytes > VOLUME_BYTES / 5, "only {bytes} bytes fit");
        for disk in &disks {
            // This fails on a full disk.
            fs::write(disk.path().join("other"), vec![1; 8 << 20])?;
            fs::remove_file(disk.path().join("other"))?;
        }
        for client in &mut clients {
            let all = GetOptions::new().with_prefix().with_count_only();
            let count = client.get("random/", Some(all)).await?.count();
            ensure!(count.unsigned_abs() == written, "{count} of {written} keys");
            let first = GetOptions::new().with_prefix().with_limit(1);
            let found = client.get("random/", Some(first)).await?;
            ensure!(found.kvs().first().context("no key")?.value().len() == RANDOM_VALUE_BYTES);
        }
        let all = DeleteOptions::new().with_prefix();
        let deleted = clients[0].delete("random/", Some(all)).await?;
        let revision = deleted.header().context("no header")?.revision();
        clients[0].compact(revision, None).await?;
        for client in &mut clients {
            wait_async("a put succeeds", WAIT, sleep, async || {
                Ok(client.put("again", [0; 2000], None).await.is_ok())
            })
            .await?;
        }
    }
    cluster.exit_report().map_or(Ok(()), |report| bail!(report))
}

/// Writes random values until the cluster has no space. Returns the number of acknowledged writes.
async fn fill(mut client: Client, writer: usize) -> Result<u64> {
    let mut random = StdRng::seed_from_u64(writer as u64);
    let (mut value, mut written) = (vec![0; RANDOM_VALUE_BYTES], 0);
    wait_async("the cluster has no space", WAIT, sleep, async || {
        loop {
            random.fill_bytes(&mut value);
            let key = format!("random/{writer}/{written}");
            match client.put(key, &*value, None).await {
                Ok(_) => written += 1,
                Err(error) if error.to_string().contains("space exceeded") => return Ok(true),
                // This member is full, but a quorum is not full yet.
                Err(error) if error.to_string().contains("no address available") => {
                    return Ok(false);
                }
                Err(error) => bail!("put {written} of writer {writer}: {error}"),
            }
        }
    })
    .await?;
    Ok(written)
}

pub async fn filled_by_another_program(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    let disk = Disk::mount(&cluster.dir().join("volume"), 120 << 20)?;
    cluster.members[0].set_data(&disk.path().join("data"));
    let mut client = restart(&mut cluster).await?;
    client.put("key", "value", None).await?;
    let mut other = fs::File::create(disk.path().join("other"))?;
    wait_async(
        "the status shows the full volume",
        WAIT,
        sleep,
        async || {
            ensure!(io::copy(&mut io::repeat(0), &mut other).is_err());
            Ok(client.status().await?.errors().concat().contains("volume"))
        },
    )
    .await?;
    ensure!(io::copy(&mut io::repeat(0), &mut other).is_err());
    let mut client = restart(&mut cluster).await?;
    // More than a small segment holds.
    for _ in 0..45 {
        client.delete([1; 100_000], None).await?;
    }
    ensure!(client.delete("key", None).await?.deleted() == 1);
    other.set_len(0)?;
    wait_async("a put succeeds", WAIT, sleep, async || {
        Ok(client.put("key", [0; 2000], None).await.is_ok())
    })
    .await?;
    Ok(())
}
