//! Sends the README's requests to the members of `cargo xtask up`, and compares the responses with those that it shows.
//!
//! The members have other ports and an empty cache, so a cluster of the user can go on running. The suite `manual`
//! follows the README with the ports as they stand there, for which it needs a network namespace.

use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::manual::shown::{self, Step};
use mainstay_harness::{command, ports, process};
use xtask::paths;

const ADDRESS: &str = "127.0.0.1:2379";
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

fn follow(up: &mut Background, port: u16, cache: &std::path::Path) -> Result<()> {
    let mut requests = 0;
    for (line, step) in shown::steps(&paths::read("README.md")?)? {
        match step {
            Step::Expect { shown, .. } => {
                process::wait_until(&format!("the output of README.md:{line}"), LIMIT, || {
                    up.check_running()?;
                    Ok(shown::matches(&shown, &up.log_tail()))
                })?;
            }
            Step::Run { script, shown } if script.contains(ADDRESS) => {
                requests += script.matches(ADDRESS).count();
                let address = format!("127.0.0.1:{port}");
                let script = script
                    .replace(ADDRESS, &address)
                    .replace("$HOME/.cache/mainstay", "$CACHE");
                let output = command::output(
                    Command::new("sh")
                        .args(["-ec", &script])
                        .env("CACHE", cache)
                        .env("ETCDCTL_ENDPOINTS", address)
                        .env("no_proxy", "*"),
                )?;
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
    println!("requests: {requests} passed, 0 failed");
    Ok(())
}
