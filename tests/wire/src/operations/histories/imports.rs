//! Imports and restores of etcd's data: what they keep, what they refuse, and what a failure leaves.

use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use mainstay_harness::command::copy_directory;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use sha2::{Digest, Sha256};
use tokio::process::Command;

use super::WAIT;
use super::calls::{self, call, eventually};
use super::starts::refused;
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::disk::Disk;
use crate::support::options::Options;

const STRICT: &str = "--require-etcd-data";

pub fn cases() -> Vec<Case> {
    vec![
        case("a strict import refuses a mistyped directory", strict),
        case(
            "imported copies run while production is imported",
            rehearsed,
        ),
        case(
            "an import keeps the whole log, and can raise the revision",
            whole_log,
        ),
        case("a key without its lease is restored", lost_lease),
        case("an import leaves room for writes, or nothing", no_room)
            .needs("root", xtask::setup::is_root()),
    ]
}

fn become_subject(options: &Options, member: &mut Member) {
    member.program.clone_from(&options.subject);
    member.set_flags([STRICT.to_owned()]);
}

async fn strict(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    let member = &mut cluster.members[0];
    calls::put(member, "kept").await?;
    member.kill()?;
    become_subject(options, member);
    let data = member.data();
    member.set_data(&data.with_extension("mistyped"));
    let log = refused(member).await?;
    ensure!(
        log.contains("contains no data") && !member.data().exists(),
        "{log}"
    );
    member.set_data(&data);
    // The flag can stay.
    for _ in 0..2 {
        member.start()?;
        ensure!(
            eventually(async || calls::list(member, 0).await)
                .await?
                .contains_key("kept")
        );
        member.kill()?;
    }
    Ok(())
}

async fn rehearsed(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 3)).await?;
    cluster.kill_all()?;
    let mut copies = Vec::new();
    for original in &cluster.members[..2] {
        let ports = (free_port()?, free_port()?);
        let mut copy = Member::local(
            options.subject(),
            format!("copy-{}", original.name),
            ports,
            cluster.dir(),
        );
        copy_directory(&original.data(), &copy.data())?;
        copy.set_cluster_flags(&format!("{}={}", copy.name, copy.peer_url()));
        become_subject(options, &mut copy);
        copy.start()?;
        eventually(async || {
            copy.log_since_start()?
                .find("waits until a majority")
                .context("not imported")
        })
        .await?;
        copies.push(copy);
    }
    for member in cluster.members.iter_mut().rev() {
        become_subject(options, member);
        member.start()?;
        eventually(async || {
            let log = member.log_since_start()?;
            let waits = log.find("waits until a majority");
            waits
                .or(log.find("raft log opened"))
                .context("not imported")
        })
        .await?;
    }
    cluster.wait_ready().await?;
    drop(copies);
    cluster.kill_all()?;
    cluster.start_all().await
}

/// A member of etcd records that an entry is committed only with a later write.
async fn whole_log(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 2)).await?;
    let mut acknowledged = 0;
    for number in 0..20 {
        acknowledged = calls::put(&cluster.members[0], &format!("key-{number}")).await?;
    }
    cluster.kill_all()?;
    let source = cluster.data_dir(1);
    let mut imported = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    for (flags, raised_by) in [
        (&["--keep-revision"][..], 0),
        // The other member may have had later writes.
        (&[], 1_000_000_000),
        (&["--bump-revision=1000", "--mark-compacted"], 1_000_000_000),
    ] {
        let mut import = Command::new(options.subject());
        imported
            .fill(
                0,
                import
                    .args(["import", "--from-data-dir"])
                    .arg(&source)
                    .args(flags),
            )
            .await?;
        imported.start_all().await?;
        let member = &imported.members[0];
        ensure!(
            eventually(async || calls::list(member, 0).await)
                .await?
                .len()
                == 20
        );
        ensure!(calls::put(member, "next").await? > acknowledged + raised_by);
        ensure!(calls::list(member, acknowledged).await.is_err() == (raised_by > 0));
    }
    Ok(())
}

async fn lost_lease(options: &Options) -> Result<()> {
    let source = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    let grant = etcd_client::LeaseGrantOptions::new().with_id(5);
    let write = async |client: &mut etcd_client::Client| {
        client.lease_grant(600, Some(grant.clone())).await?;
        client
            .put(
                "orphan",
                "marker",
                Some(etcd_client::PutOptions::new().with_lease(5)),
            )
            .await
    };
    write(&mut etcd_client::Client::connect([source.members[0].client_url()], None).await?).await?;
    let file = source.dir().join("backup.db");
    let mut save = Command::new(options.program("etcdctl")?);
    command::output(
        save.args(source.command_flags())
            .args(["snapshot", "save"])
            .arg(&file),
    )
    .await?;
    // The record of the key ends with its lease, which becomes 6.
    let mut bytes = fs::read(&file)?;
    bytes.truncate(bytes.len() - 32);
    while let Some(at) = bytes.windows(8).position(|text| text == b"marker\x30\x05") {
        bytes[at + 7] = 6;
    }
    fs::write(&file, [&bytes[..], &Sha256::digest(&bytes)].concat())?;
    let mut restored = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    let mut restore = Command::new(options.subject());
    restore
        .args(["snapshot", "restore"])
        .arg(&file)
        .arg("--data-dir")
        .arg(restored.data_dir(0));
    let output = command::run(&mut restore, "", WAIT).await?;
    ensure!(
        output.success() && output.stderr.contains("lease revoke 6"),
        "{output:?}"
    );
    restored.start_all().await?;
    let member = &restored.members[0];
    ensure!(
        eventually(async || calls::list(member, 0).await)
            .await?
            .contains_key("orphan")
    );
    eventually(async || call(member, async |client| client.lease_revoke(6).await).await).await?;
    ensure!(
        eventually(async || calls::list(member, 0).await)
            .await?
            .is_empty()
    );
    Ok(())
}

async fn no_room(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(&options.etcd(), "etcd", 1))?;
    let disk = Disk::mount(&cluster.dir().join("volume"), 400 << 20)?;
    let member = &mut cluster.members[0];
    member.set_data(&disk.path().join("data"));
    member.start()?;
    calls::put(member, "kept").await?;
    member.stop()?;
    become_subject(options, member);
    let free = || anyhow::Ok(rustix::fs::statvfs(disk.path()).map(|it| it.f_bavail * it.f_frsize)?);
    let other = File::create(disk.path().join("other"))?;
    // With the first, the import cannot finish. With the second, the member could not write afterwards.
    for left in [1 << 20, 30 << 20] {
        other.set_len(0)?;
        rustix::fs::fallocate(
            &other,
            rustix::fs::FallocateFlags::empty(),
            0,
            free()? - left,
        )?;
        let mut check = Command::new(options.subject());
        let checked =
            command::run(check.arg("--check-flags").args(&member.flags), "", WAIT).await?;
        ensure!(checked.stderr.contains("are free"), "{checked:?}");
        refused(member).await?;
        ensure!(
            free()? == left && member.data().join("member/snap/db").exists(),
            "{} bytes are free",
            free()?
        );
    }
    other.set_len(0)?;
    member.start()?;
    let value = vec![0; 2000];
    eventually(async || {
        call(member, async |client| {
            client.put("new", value.clone(), None).await
        })
        .await
    })
    .await?;
    member.kill()
}
