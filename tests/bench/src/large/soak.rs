//! Three members under steady updates. A follower stops for a while, and another one is replaced over a bad link.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use mainstay_harness::process;

use super::figures::Figures;
use super::link::Link;
use super::members::Members;
use super::steps::Run;
use super::updates::Updates;
use super::{MIB, Options, machine, timed, wait_for};

/// The follower stops for this part of the time: for two minutes of thirty.
const ABSENCE_DIVISOR: u32 = 15;
/// The disk use is printed this many times.
const SAMPLES: u32 = 15;

/// The cluster has one member before and after.
pub fn run(run: &mut Run<'_>) -> Result<()> {
    let Run {
        members,
        figures,
        options,
        pods,
        ledger,
        ..
    } = run;
    let (store, copy) = (
        members.first().data().join("member/store"),
        members.folder.join("copy"),
    );
    machine::drop_from_page_cache(&store)?;
    figures.time(
        "a plain copy of the store, s",
        timed(|| machine::copy_files(&store, &copy))?,
    );
    fs::remove_dir_all(copy)?;
    machine::drop_from_page_cache(&store)?;
    let ports = [free_port()?, free_port()?];
    figures.time(
        "a new member serves after, s",
        members.add(ports[0], ports[0])?,
    );
    members.add(ports[1], ports[1])?;

    let (time, term) = (
        Duration::from_secs(options.soak_seconds.unwrap_or(0)),
        members.term()?,
    );
    let updates = Updates::new(pods, vec![members.first().client_url()]).at_rate(options.soak_rate);
    let (outcome, _link) = updates.during(ledger, |_| {
        let (is_done, began) = (AtomicBool::new(false), Instant::now());
        thread::scope(|scope| {
            let sampling = scope.spawn(|| print_disk_use(&store, time, &is_done));
            let link = faults(members, options, time, figures);
            let link =
                link.and_then(|link| wait_for(time.saturating_sub(began.elapsed())).map(|()| link));
            is_done.store(true, Relaxed);
            drop(sampling.join());
            link
        })
    })?;
    figures.rate("soak: updates/s", outcome.per_second);
    ensure!(members.term()? == term, "the leader has changed");
    let peaks = members
        .list
        .iter()
        .filter_map(|member| process::peak_resident(member.pid()?).ok());
    figures.size(
        "soak: most resident memory of a member, MiB",
        peaks.max().unwrap_or(0),
    );
    println!(
        "  no leader change, and all members have the hash {}",
        members.equal_hash()?
    );
    members.shrink()
}

/// Returns the link of the new member, which must stay open.
fn faults(
    members: &mut Members,
    options: &Options,
    time: Duration,
    figures: &mut Figures,
) -> Result<Link> {
    let absence = time / ABSENCE_DIVISOR;
    let snapshots = |members: &Members| {
        Ok::<_, anyhow::Error>(
            fs::read_to_string(&members.list[1].log)?
                .matches("receiving a snapshot")
                .count(),
        )
    };
    wait_for(absence)?;
    let snapshots_before = snapshots(members)?;
    members.stop(1)?;
    wait_for(absence)?;
    figures.time(
        "soak: a stopped follower serves again after, s",
        timed(|| members.start_and_wait(1))?,
    );
    ensure!(
        snapshots(members)? == snapshots_before,
        "the stopped follower needed a snapshot"
    );
    println!("  the follower was stopped for {absence:?}, and needed no snapshot");

    members.remove_last()?;
    let (bytes, ports) = (members.store_bytes(0), (free_port()?, free_port()?));
    let link = Link::open(
        ports.0,
        ports.1,
        options.link_megabytes as f64 * 1e6,
        vec![bytes / 3, bytes / 3 * 2],
    )?;
    figures.time(
        "soak: a member behind the bad link serves after, s",
        members.add(ports.1, ports.0)?,
    );
    figures.share(
        "soak: bytes over that link, % of the store",
        100.0 * link.bytes() as f64 / bytes as f64,
    );
    let log = fs::read_to_string(&members.list[2].log)?;
    let (begun, resumed) = (
        log.matches("receiving a snapshot").count(),
        log.matches("an interrupted snapshot").count(),
    );
    println!("  snapshots over the bad link: {begun} begun, {resumed} continued");
    Ok(link)
}

fn print_disk_use(store: &std::path::Path, time: Duration, is_done: &AtomicBool) -> Result<()> {
    let began = Instant::now();
    while !is_done.load(Relaxed) {
        println!(
            "  after {:.0?}: the leader's store has {:.0} MiB",
            began.elapsed(),
            machine::bytes_in(store) as f64 / MIB
        );
        let next = Instant::now() + time / SAMPLES;
        process::wait_until("the next sample", time + Duration::from_secs(60), || {
            Ok(is_done.load(Relaxed) || Instant::now() >= next)
        })?;
    }
    Ok(())
}
