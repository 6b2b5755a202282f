//! Sends the README's requests to the members of `cargo xtask up`, and compares the responses with those that it shows.
//!
//! The members have other ports and an empty cache, so a cluster of the user can go on running. The suite `manual`
//! follows the README with the ports as they stand there, for which it needs a network namespace.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::manual::shown::{self, Step};
use mainstay_harness::{command, manual, ports, process};
use xtask::paths;

const ADDRESS: &str = "127.0.0.1:2379";
/// The terminal in which the README watches keys.
const WATCH: &str = "watch";
const LIMIT: Duration = Duration::from_secs(150);

pub fn run() -> Result<()> {
    let folder = env::temp_dir().join(format!("mainstay-readme-{}", std::process::id()));
    fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // This process has a block of ports, so the ports of the other members are free too.
    let port = ports::free_port()?;
    let mut xtask = Command::new("/proc/self/exe");
    xtask.args(["up", "--port", &port.to_string()]);
    let mut up = Background::start(xtask.env("MAINSTAY_CACHE", &folder), &folder.join("log"))?;
    let outcome = follow(&mut up, port, &folder).with_context(|| up.log_tail());
    if up.check_running().is_ok() {
        process::terminate(up.child.id());
    }
    let status = up.child.wait()?;
    fs::remove_dir_all(&folder)?;
    outcome?;
    ensure!(status.success(), "`cargo xtask up` has ended with {status}");
    Ok(())
}

fn follow(up: &mut Background, port: u16, cache: &Path) -> Result<()> {
    let address = format!("127.0.0.1:{port}");
    let shell = |script: &str| {
        let script = script.replace(ADDRESS, &address);
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script.replace("$HOME/.cache/mainstay", "$CACHE")]);
        shell.env("CACHE", cache).env("no_proxy", "*");
        shell.env("ETCDCTL_ENDPOINTS", &address);
        shell
    };
    let mut requests = 0;
    let mut watch = None;
    let section = manual::section(&paths::read("README.md")?, "Run the store")?;
    for (line, step) in shown::steps(&section)? {
        match step {
            Step::Start { terminal, script } if terminal == WATCH => {
                // With `exec`, dropping `watch` ends the command itself.
                let mut command = shell(&script.replace("\nmainstay ", "\nexec mainstay "));
                watch = Some(Background::start(&mut command, &cache.join(WATCH))?);
            }
            Step::Expect { terminal, shown } => {
                let process = watch.as_mut().filter(|_| terminal == WATCH).unwrap_or(up);
                process::wait_until(&format!("the output of README.md:{line}"), LIMIT, || {
                    process.check_running()?;
                    Ok(shown::matches(&shown, &process.log_tail()))
                })?;
            }
            Step::Run { script, shown } if script.contains(ADDRESS) => {
                requests += script.matches(ADDRESS).count();
                let output = command::output(&mut shell(&script))?;
                let shown = shown.unwrap_or_default();
                ensure!(
                    shown::matches(&shown, &output),
                    "README.md:{line} shows\n{shown}but the output is\n{output}"
                );
            }
            Step::Run { .. } | Step::Start { .. } | Step::CtrlC { .. } => {}
        }
    }
    ensure!(requests > 0, "the README sends no request to {ADDRESS}");
    ensure!(watch.is_some(), "the README starts no watch");
    println!("requests: {requests} passed, 0 failed");
    Ok(())
}
