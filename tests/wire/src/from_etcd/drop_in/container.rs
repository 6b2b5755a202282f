//! What a member meets in the container of another product. `cargo xtask kube test etcd-image` runs the real image.

use std::fs;

use anyhow::{Result, ensure};
use mainstay_harness::member::Member;
use tokio::process::Command;
use xtask::setup::is_root;

use super::etcd_data::IMPORT_FLAG;
use super::exchange::wait_for_log;
use super::in_mount_namespace;
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const SERVES: &str = "ready to serve client requests";

pub fn cases() -> Vec<Case> {
    vec![
        case("etcd image: an import beside a config file", config_file),
        case(
            "etcd image: variables and volumes of Bitnami's image",
            bitnami,
        )
        .needs("root", is_root()),
        case(
            "etcd image: the peer URL of the default route",
            default_route,
        )
        .needs("root", is_root()),
        case("etcd image: no devices", no_devices).needs("root", is_root()),
        case("etcd image: an old processor", old_processor)
            .needs("amd64", cfg!(target_arch = "x86_64")),
    ]
}

async fn expect(member: &mut Member, text: &str) -> Result<()> {
    member.start()?;
    wait_for_log(member, text).await?;
    member.kill()
}

async fn config_file(options: &Options) -> Result<()> {
    for by_variable in [true, false] {
        let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
        cluster.kill_all()?;
        let file = cluster.dir().join("config.yaml");
        let member = &mut cluster.members[0];
        let lines = member
            .flags
            .iter()
            .map(|flag| flag[2..].replacen('=', ": ", 1) + "\n");
        let text = String::from_iter(lines);
        member.program.clone_from(&options.subject);
        member.flags = vec![format!("--config-file={}", file.display())];
        match by_variable {
            true => member
                .environment
                .push(("ETCD_IMPORT_ETCD_DATA".into(), "true".into())),
            false => member.flags.push(IMPORT_FLAG.to_owned()),
        }
        fs::write(&file, format!("{text}import-etcd-data: false\n"))?;
        expect(member, "contains data of another member").await?;
        fs::write(&file, text)?;
        expect(member, SERVES).await?;
    }
    Ok(())
}

async fn bitnami(options: &Options) -> Result<()> {
    const REFUSAL: &str = "docs/etcd-image.md";
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    let dir = cluster.dir().display().to_string();
    let member = &mut cluster.members[0];
    let variables = vec![("ALLOW_NONE_AUTHENTICATION".to_owned(), "yes".to_owned())];
    member.environment.clone_from(&variables);
    expect(member, SERVES).await?;
    member.drop_flag("--data-dir");
    member.wrapper = in_mount_namespace(&format!("mount -t tmpfs volume {dir} && cd {dir}"));
    expect(member, SERVES).await?;
    member.wrapper = in_mount_namespace(&format!("mkdir -p {dir}/work && cd {dir}/work"));
    expect(member, REFUSAL).await?;
    member.environment.clear();
    expect(member, SERVES).await?;
    member.environment = variables;
    expect(member, SERVES).await
}

async fn default_route(options: &Options) -> Result<()> {
    const ROUTED: &str = "http://127.0.0.5:2380";
    let network =
        "ip link set lo up && ip route add default dev lo src 127.0.0.5 && exec \"$0\" \"$@\"";
    for (listed, expected) in [
        (Some(ROUTED), Ok(ROUTED)),
        (Some("http://localhost:2380"), Ok("http://localhost:2380")),
        (None, Ok("http://localhost:2380")),
        (Some("http://127.0.0.6:2380"), Err("--initial-cluster has")),
    ] {
        let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
        let member = &mut cluster.members[0];
        member.wrapper = ["unshare", "--net", "sh", "-c", network]
            .map(str::to_owned)
            .to_vec();
        member.drop_flag("--initial-advertise-peer-urls");
        member.drop_flag("--initial-cluster");
        member.set_flags(["--listen-peer-urls=http://0.0.0.0:2380".to_owned()]);
        member.set_flags(listed.map(|url| format!("--initial-cluster={}={url}", member.name)));
        member.start()?;
        wait_for_log(member, expected.err().unwrap_or(SERVES)).await?;
        if let (Ok(url), Some(pid)) = (expected, member.pid()) {
            let mut list = Command::new("nsenter");
            list.args(["--net", &format!("--target={pid}")])
                .arg(options.program("etcdctl")?);
            let members =
                command::output(list.args(["member", "list", "--endpoints", &member.client_url()]))
                    .await?;
            ensure!(members.contains(url), "{members}");
        }
    }
    Ok(())
}

async fn no_devices(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    cluster.members[0].wrapper = in_mount_namespace("mount -t tmpfs none /dev");
    expect(&mut cluster.members[0], SERVES).await
}

/// Nehalem is the first processor with x86-64-v2.
async fn old_processor(options: &Options) -> Result<()> {
    for (processor, code, text) in [
        ("qemu64", 1, "lacks the instructions of x86-64-v2"),
        ("Nehalem", 0, "etcd Version"),
    ] {
        let mut qemu = Command::new("qemu-x86_64-static");
        qemu.args(["-cpu", processor])
            .arg(options.subject())
            .arg("--version");
        let output = qemu.output().await?;
        let printed = String::from_utf8([&output.stdout[..], &output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code) && printed.contains(text),
            "{output:?}"
        );
    }
    Ok(())
}
