//! `--check-flags` finds what would fail after etcd has stopped.

use std::fs;
use std::os::unix::fs::FileExt;

use anyhow::{Result, ensure};
use mainstay_pki::{Authority, Leaf, member_flags};
use time::Duration;
use tokio::process::Command;

use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const PASSES: &str = "Mainstay would start";

async fn expect(options: &Options, flags: &[String], text: &str) -> Result<()> {
    let mut check = Command::new(options.subject());
    check
        .args(flags)
        .args(["--check-flags", "--import-etcd-data"]);
    let output = command::run(&mut check, "", command::LIMIT).await?;
    let verdict = if text == PASSES {
        &output.stdout
    } else {
        &output.stderr
    };
    ensure!(
        output.success() == (text == PASSES) && verdict.contains(text),
        "expected {text:?}: {output:?}"
    );
    Ok(())
}

pub async fn certificates(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1).tls(true))?;
    let dir = cluster.dir().to_owned();
    let member = &mut cluster.members[0];
    member.advertised_peer_url = Some("https://m0.etcd:2380".to_owned());
    member.set_cluster_flags("m0=https://m0.etcd:2380,m1=https://m1.etcd:2380");
    let named = |name: &str| Leaf {
        names: vec![name.to_owned()],
        ..Leaf::default()
    };
    let good = || named("*.etcd");
    let valid = Authority::new("valid")?;
    let expired = Authority::valid_for("expired", Duration::seconds(-5))?;
    for (issuer, trusted, leaf, text) in [
        (&valid, &valid, good(), PASSES),
        (&valid, &valid, named("*.other"), "for other names"),
        (
            &valid,
            &valid,
            Leaf {
                not_after: Duration::seconds(-5),
                ..good()
            },
            "the certificate has expired",
        ),
        (
            &valid,
            &valid,
            Leaf {
                for_clients: false,
                ..good()
            },
            "not for this purpose",
        ),
        (
            &valid,
            &valid,
            Leaf {
                for_servers: false,
                ..good()
            },
            "not for this purpose",
        ),
        (&expired, &expired, good(), "the trusted CA has expired"),
        (&expired, &valid, good(), "unknown authority"),
    ] {
        let ca = dir.join("trusted.crt");
        fs::write(&ca, trusted.pem())?;
        member.set_flags(member_flags(&ca, &issuer.write(&dir, "tried", &leaf)?));
        expect(options, &member.flags, text).await?;
    }
    Ok(())
}

/// A running etcd does not read its old log, so it notices none of this.
pub async fn files(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 2)).await?;
    let flags = &cluster.members[0].flags;
    let rotation = [
        "--enable-log-rotation".to_owned(),
        format!(
            "--log-outputs={}",
            cluster.dir().join("new/folder/log").display()
        ),
    ];
    expect(options, &[flags, &rotation[..]].concat(), PASSES).await?;
    let forced = ["--force-new-cluster".to_owned()];
    expect(options, &[flags, &forced[..]].concat(), "serve alone").await?;
    let segment = |number: u64| {
        cluster
            .data_dir(0)
            .join(format!("member/wal/{number:016x}-{:016x}.wal", 0))
    };
    fs::write(segment(2), "")?;
    expect(options, flags, "a log file is missing").await?;
    fs::remove_file(segment(2))?;
    // Inside the ids of member and cluster.
    fs::File::options()
        .write(true)
        .open(segment(0))?
        .write_all_at(b"xx", 38)?;
    expect(options, flags, "wrong checksum").await
}

/// Nobody has run the check.
pub async fn forced_start(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 2)).await?;
    cluster.kill_all()?;
    let mut start = Command::new(options.subject());
    start
        .args(&cluster.members[0].flags)
        .args(["--import-etcd-data", "--force-new-cluster"]);
    let output = command::run(&mut start, "", super::WAIT).await?;
    ensure!(
        !output.success() && output.stderr.contains("serve alone"),
        "{output:?}"
    );
    cluster.start_all().await
}
