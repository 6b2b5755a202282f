//! Runs the commands of the manual's pages, as they are written there. Those for administrators run on simulated
//! machines, and `examples` follows those for users.

mod computer;
pub mod controller;
mod examples;
pub mod last_release;
mod machines;
mod regions;
mod terminal;

use anyhow::{Result, ensure};
use xtask::release;

use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};
use machines::Machines;
pub use xtask::paths::shell_blocks as page;

const ARCHIVE_SETTINGS: &str = "ARCHIVE=archive CERTS=certs/clients/root\n";

pub fn cases(_flags: &Flags) -> Vec<Case> {
    let mut cases = examples::cases();
    cases.extend([
        release::with_server(
            release::PREVIOUS,
            case("three members with TLS, an upgrade, a restore", operate),
        ),
        case("a migration from etcd, and back", migrate),
        case("a standby in a second region", regions::follow),
    ]);
    cases
}

/// The lines of a block that export variables.
fn exports(block: &str) -> String {
    let lines = block.split_inclusive('\n');
    lines.filter(|line| line.starts_with("export ")).collect()
}

/// A page runs this command in the foreground. Here it runs until the script ends.
fn beside_script(command: &str) -> String {
    let command = command.trim_end();
    format!("{command} >>\"$MACHINE/log\" 2>&1 &\ntrap \"kill $!\" EXIT\n")
}

async fn operate(options: &Options) -> Result<()> {
    let machines = Machines::new(options, "https", &release::server(release::PREVIOUS)?)?;
    let [certs, copy, configure, start, connect, users] = page("docs/standalone.md")?;
    machines.run(0, &certs).await?;
    machines
        .run_on_all(&[copy, configure, start].concat())
        .await?;
    let credentials = exports(&connect);
    let as_root = |block: &str| format!("{credentials}{block}");
    machines
        .run(0, &[connect.as_str(), &users].concat())
        .await?;
    let greeting = as_root("etcdctl get greeting --print-value-only");
    ensure!(machines.run(0, &greeting).await? == "hello\n");

    let [certificate, log_in] = page("docs/security.md#use-the-json-api-with-authentication")?;
    let read = machines
        .run(
            0,
            &as_root(&format!("PASSWORD=secret\n{certificate}{log_in}")),
        )
        .await?;
    ensure!(read.contains(r#""value":"aGVsbG8=""#), "{read}");

    let [prepare, replace, wait, stop, start_again, go_back] = page("docs/upgrade.md")?;
    machines.run(0, &as_root(&prepare)).await?;
    let upgrade = [replace, wait.clone()].concat();
    for scripts in [&[&upgrade][..], &[&go_back], &[&stop, &start_again, &wait]] {
        for script in scripts {
            machines.run_on_all(&as_root(script)).await?;
        }
        ensure!(machines.run(0, &greeting).await? == "hello\n");
    }

    let [
        archive,
        wait_for_base,
        verify,
        get_back,
        write_backup,
        load,
        ..,
    ] = page::<14>("docs/continuous-backup.md")?;
    let archive = beside_script(&archive);
    let order = "etcdctl get orders/1 --print-value-only";
    let script = [
        ARCHIVE_SETTINGS,
        &archive,
        &wait_for_base,
        &verify,
        &get_back,
        &write_backup,
        &load,
        order,
    ]
    .concat();
    ensure!(
        machines
            .run(0, &as_root(&script))
            .await?
            .ends_with("\npaid\n")
    );
    lose_all(&machines, &archive, &as_root).await?;

    let [save, stop, restore, start, check, save_stopped] = page("docs/backup-restore.md")?;
    machines.run(0, &as_root(&save)).await?;
    machines
        .run(0, &as_root("etcdctl put greeting lost"))
        .await?;
    machines.run_on_all(&stop).await?;
    machines.run_on_all(&[restore, start].concat()).await?;
    machines.run(0, &as_root(&check)).await?;
    ensure!(machines.run(0, &greeting).await? == "hello\n");
    machines
        .run(0, &format!("systemctl stop mainstay\n{save_stopped}"))
        .await?;
    Ok(())
}

/// A tenant works again with its old certificate. `archiver` starts one in the background.
async fn lose_all(
    machines: &Machines,
    archiver: &str,
    as_root: &impl Fn(&str) -> String,
) -> Result<()> {
    let [look, restore, check, _, _, _, _, rehearse] =
        page("docs/continuous-backup.md#after-a-disaster")?;
    let as_host = |block: &str| as_root(&[ARCHIVE_SETTINGS, block].concat());
    let as_tenant =
        "etcdctl --cert certs/clients/tenant/client.crt --key certs/clients/tenant/client.key";
    let before = format!(
        "{archiver}mainstay certs --dir certs --client tenant
        mainstay store create team --client tenant --endpoints $ENDPOINTS --cacert $CERTS/ca.crt --cert $CERTS/client.crt --key $CERTS/client.key
        unset ETCDCTL_CERT ETCDCTL_KEY
        {as_tenant} put order paid
        until mainstay archive get --dir $ARCHIVE --store team order; do sleep 0.2; done"
    );
    machines
        .run(0, &as_host(&format!("{before}\n{rehearse}")))
        .await?;
    machines
        .run_on_all("systemctl stop mainstay\nrm -r \"$DATA_DIR\"")
        .await?;
    machines
        .run(0, &as_host(&format!("rm -f \"$BACKUP\"\n{look}")))
        .await?;
    machines
        .run_on_all(&format!("TOKEN=after-the-disaster\n{restore}"))
        .await?;
    let after =
        format!("{check}unset ETCDCTL_CERT ETCDCTL_KEY\n{as_tenant} get order --print-value-only");
    ensure!(
        machines
            .run(0, &as_host(&after))
            .await?
            .ends_with("\npaid\n")
    );
    Ok(())
}

async fn migrate(options: &Options) -> Result<()> {
    let machines = Machines::new(options, "http", options.subject())?;
    let [check_flags, save, stop_etcd, start, check, restore, go_back] =
        page("docs/migrate-from-etcd.md")?;
    let wait = "until etcdctl endpoint health --cluster; do sleep 1; done >&2\n";
    machines
        .run_on_all("systemctl start --no-block etcd")
        .await?;
    machines
        .run(0, &format!("{wait}etcdctl put greeting hello"))
        .await?;
    let verdict = machines
        .run(
            0,
            &format!("ETCD_PID=$(cat \"$MACHINE/pid\")\n{check_flags}"),
        )
        .await?;
    ensure!(verdict.contains("would start"), "{verdict}");
    let before = machines.run(0, &save).await?;
    machines.run_on_all(&stop_etcd).await?;
    // The page runs the member in the foreground.
    let in_background = format!("{} >>\"$MACHINE/log\" 2>&1 &\n", start.trim_end());
    machines
        .run_on_all(&format!("{in_background}echo $! >\"$MACHINE/pid\""))
        .await?;
    let after = machines.run(0, &check).await?;
    // A line of `hashkv` has the endpoint, the hash and the revision.
    let hashes = Vec::from_iter(
        before
            .lines()
            .filter(|line| line.starts_with("http") && line.contains(", ")),
    );
    let are_equal = hashes.len() == 3 && hashes.iter().all(|line| after.contains(line));
    ensure!(are_equal, "the hashes differ:\n{before}\n{after}");
    machines.run_on_all("systemctl stop mainstay").await?;
    machines.run_on_all(&go_back).await?;
    let greeting = format!("{wait}etcdctl get greeting --print-value-only");
    ensure!(machines.run(0, &greeting).await? == "hello\n");
    machines.run_on_all("systemctl stop etcd").await?;
    machines.run_on_all(&restore).await?;
    ensure!(machines.run(0, &greeting).await? == "hello\n");
    let old_revision = machines.run(0, "etcdctl get greeting --rev 2").await;
    ensure!(old_revision.is_err(), "the way back has not compacted");
    Ok(())
}
