//! Starts the first process of a node (`init.rs`) in new namespaces, and waits until the node is ready.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::{interrupt, process};

use crate::folder::keep_old_log;
use crate::init;
use crate::node_config::NodeConfig;

/// The time limit of waits for the kernel, such as until a first process runs or a network link is deleted.
pub const WAIT_LIMIT: Duration = Duration::from_secs(20);

/// Returns the `unshare` process. `connect` gets the id of the first process, and must create its network link.
/// `report` gets a line for each step of the start.
pub fn start(
    config: &NodeConfig,
    connect: impl FnOnce(u32) -> Result<()>,
    report: impl Fn(&str),
) -> Result<Child> {
    let (folder, group) = (&config.folder, config.group());
    config.write()?;
    keep_old_log(&folder.init_log())?;
    let log = File::create(folder.init_log()).context("cannot write the log of the node")?;
    // The shell joins the control group before it starts other processes, so all of them are in the
    // group. `setsid` keeps the node running after the terminal is closed.
    let script = "echo $$ > \"$0\" && exec setsid unshare --mount --net --pid --fork --kill-child \
                  --mount-proc -- \"$@\"";
    let mut unshare = Command::new("sh")
        .args(["-c", script])
        .arg(group.create()?)
        .arg(config.program_folder.join("mainstay-kubernetes"))
        .arg("init")
        .arg(folder.node_config())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the node's first process")?;
    let mut first_pid = None;
    process::wait_until("the node's first process", WAIT_LIMIT, || {
        first_pid = group.first_process()?;
        Ok(first_pid.is_some() || unshare.try_wait()?.is_some())
    })?;
    connect(first_pid.context("the node's first process exited immediately")?)?;
    report_progress(&folder.init_log(), &mut unshare, report)?;
    Ok(unshare)
}

/// Reports the output of the first process until the node is ready.
fn report_progress(log: &Path, unshare: &mut Child, report: impl Fn(&str)) -> Result<()> {
    let mut reported_lines = 0;
    loop {
        // Read the exit status first, then the log, so that the last lines are not missed.
        let exit_status = unshare.try_wait()?;
        let text = fs::read_to_string(log).context("cannot read the log of the node")?;
        let lines = text.split_inclusive('\n');
        for line in lines
            .filter_map(|line| line.strip_suffix('\n'))
            .skip(reported_lines)
        {
            report(line);
            reported_lines += 1;
        }
        if text.lines().any(|line| line == init::READY) {
            return Ok(());
        }
        if let Some(status) = exit_status {
            bail!("the node exited with {status}");
        }
        if interrupt::requested() {
            bail!("interrupted");
        }
        std::thread::sleep(process::POLL);
    }
}
