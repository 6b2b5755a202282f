//! Volumes with the permissions that Kubernetes, OpenShift and administrators set: the process is not root and owns
//! only some of the directories. The subject must start on every volume on which etcd starts.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use tokio::process::Command;

use super::in_mount_namespace;
use super::restart::{compare_starts, sides, try_start};
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::command;
use crate::support::options::Options;

/// User and group ids that do not exist on usual machines.
const USER: u32 = 61_234;
const OTHER_USER: u32 = 61_235;
const GROUP: u32 = 61_000;

/// Commands that prepare the parent directory `$P` and the data directory `$D` before the first
/// start.
const VOLUMES: &[&str] = &[
    "mkdir $D; chown 61234 $D; chmod 700 $D",
    "mkdir $D; chgrp 61000 $D; chmod 2775 $D",
    "mkdir $D; chgrp 61000 $D; chmod 770 $D",
    "mkdir $D; chmod 1777 $D",
    "mkdir $D; chown 61234 $D; chmod 755 $D; chmod 711 $P",
    "mkdir -p $D/lost+found; chmod 700 $D/lost+found; chgrp 61000 $D; chmod 2775 $D",
    "chgrp 61000 $P; chmod 770 $P",
    "chgrp 61000 $P; chmod 730 $P",
    "chmod 755 $P",
    "mkdir $D; chmod 755 $D",
    "mkdir $D; chown 61234 $D; chmod 500 $D",
    "mkdir $D; chgrp 61000 $D; chmod 750 $D",
    "touch $D; chown 61234 $D",
];

/// Prepares a stopped member that will run as `USER`, with a binary that every user may run. `script` prepares
/// the member's data directory and the parent directory. Returns the cluster and the data directory.
async fn prepare_member(plan: &Plan, script: &str) -> Result<(Cluster, PathBuf)> {
    let mut cluster = Cluster::start(plan).await?;
    stop(&mut cluster.members[0]).await?;
    std::fs::remove_dir_all(cluster.data_dir(0))?;
    std::fs::set_permissions(cluster.dir(), std::fs::Permissions::from_mode(0o711))?;
    let parent = cluster.dir().join("parent");
    std::fs::create_dir(&parent)?;
    let data = parent.join("data");
    run_script(script, &data).await?;
    // The directory of the original binary may be readable only by root.
    let binary = cluster.dir().join("server");
    if std::fs::hard_link(plan.binary.canonicalize()?, &binary).is_err() {
        std::fs::copy(&plan.binary, &binary)?;
    }
    let peer = &mut cluster.members[0];
    peer.program = binary;
    peer.set_flags([format!("--data-dir={}", data.display())]);
    peer.wrapper = as_user(USER);
    Ok((cluster, data))
}

/// Runs a script with the variables `$D` for the data directory and `$P` for its parent.
async fn run_script(script: &str, data: &Path) -> Result<()> {
    let parent = data.parent().unwrap_or(data);
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).env("P", parent).env("D", data);
    command::output(&mut shell).await.map(drop)
}

fn as_user(user: u32) -> Vec<String> {
    vec![
        "setpriv".to_owned(),
        format!("--reuid={user}"),
        format!("--regid={user}"),
        format!("--groups={GROUP}"),
        "--inh-caps=-all".to_owned(),
        "--bounding-set=-all".to_owned(),
    ]
}

pub async fn volumes(options: &Options) -> Result<()> {
    compare_starts(options, async |plan| {
        let mut outcomes = Vec::new();
        for script in VOLUMES {
            let (mut cluster, _) = prepare_member(plan, script).await?;
            outcomes.push((script, try_start(&mut cluster).await?));
        }
        Ok(outcomes)
    })
    .await
}

/// Restarts a member with another user id, because OpenShift assigns new ids. Before that, the
/// group gets access to all files, as Kubernetes does it for a pod with `fsGroup`.
pub async fn another_user(options: &Options) -> Result<()> {
    for plan in sides(options) {
        let label = plan.label;
        let script = "mkdir $D; chgrp 61000 $D; chmod 2775 $D";
        let (mut cluster, data) = prepare_member(&plan, script).await?;
        let served = try_start(&mut cluster).await?;
        ensure!(served, "{label}: {}", cluster.members[0].log_tail(2));
        stop(&mut cluster.members[0]).await?;
        let script = "chgrp -R 61000 $D; chmod -R g+rwX $D; find $D -type d -exec chmod g+s {} +";
        run_script(script, &data).await?;
        cluster.members[0].wrapper = as_user(OTHER_USER);
        let serves = try_start(&mut cluster).await?;
        ensure!(serves, "{label}: {}", cluster.members[0].log_tail(2));
    }
    Ok(())
}

/// `snapshot save` and `snapshot restore` work in a directory that the user can write but not list.
pub async fn unreadable_directory(options: &Options) -> Result<()> {
    let plan = Plan::new(&options.subject, "mainstay", 1);
    let (mut cluster, data) = prepare_member(&plan, "chgrp 61000 $P; chmod 730 $P").await?;
    let served = try_start(&mut cluster).await?;
    ensure!(served, "{}", cluster.members[0].log_tail(2));
    let setpriv = as_user(USER).join(" ");
    let (server, endpoints) = (cluster.members[0].program.display(), cluster.endpoints());
    let script = format!(
        "{setpriv} {server} snapshot save --endpoints={endpoints} $P/backup.db
         {setpriv} {server} snapshot restore $P/backup.db --data-dir=$P/restored"
    );
    run_script(&script, &data).await
}

pub async fn read_only_root(options: &Options) -> Result<()> {
    for plan in sides(options) {
        let label = plan.label;
        let (mut cluster, data) = prepare_member(&plan, "mkdir $D").await?;
        let data = data.display();
        let mount = format!("mount --bind {data} {data} && mount -o remount,bind,ro /");
        let write_must_fail = format!("! touch {data}.x 2>/dev/null");
        cluster.members[0].wrapper = in_mount_namespace(&format!("{mount} && {write_must_fail}"));
        let serves = try_start(&mut cluster).await?;
        ensure!(serves, "{label}: {}", cluster.members[0].log_tail(2));
    }
    Ok(())
}
