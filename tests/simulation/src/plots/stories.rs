//! Plots that are written by hand: each has once stopped a cluster, or broken a promise. Their limits are tighter than those
//! of random weather. m0 leads at the beginning.

mod disks;
mod failover;
mod leases;
mod regions;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::call::is_served;
use crate::climate::{Climate, HOSTS, THREE_REGIONS, TWO_REGIONS};
use crate::load::is_read;
use crate::load::roles::Bulk;
use crate::run::Run;
use crate::trace::now;
use crate::weather::faults::{Fault, HostFault, LinkFault, pairs};
use crate::weather::{HUNG, NewConnections, Power};

const SECOND: Duration = Duration::from_secs(1);

type Story = (&'static str, fn(&mut Climate), fn(&mut Run) -> Result<()>);

#[rustfmt::skip]
pub const SHORT: &[Story] = &[
    ("no-new-connections", |_| {}, no_new_connections),
    ("large-packets-lost", |_| {}, large_packets_lost),
    ("large-packets-return", |_| {}, large_packets_return),
    ("stalled-leaders-take-turns", |it| (it.initial_members, it.timeouts[2]) = (5, SECOND * 3), stalled_leaders_take_turns),
    ("one-way-firewalls", |_| {}, one_way_firewalls),
    ("pinned-log", |_| {}, pinned_log),
    ("postponed-purge", |_| {}, postponed_purge),
    ("slow-votes", |_| {}, |run| disks::slow_votes(run, SECOND * 6 / 10, SECOND * 12)),
    ("very-slow-votes", |_| {}, |run| disks::slow_votes(run, SECOND * 3, SECOND * 60)),
    ("start-with-slow-disks", |_| {}, disks::start_with_slow_disks),
    ("hand-overs-with-slow-disks", |_| {}, disks::hand_overs_with_slow_disks),
    ("short-log-without-pre-vote", |it| (it.initial_members, it.pre_vote) = (2, false), short_log_without_pre_vote),
    ("distant-members", |it| (it.timeout, it.timeouts, it.link_delay) = (SECOND * 5, [SECOND * 5; HOSTS], SECOND), |_| Ok(())),
    ("large-put-on-leader", |_| {}, |run| large_put(run, 0)),
    ("large-put-on-follower", |_| {}, |run| large_put(run, 1)),
    ("starved-removal", |it| it.initial_members = 1, |run| disks::flood(run, HostFault::StarvedBackground, false)),
    ("hung-flush", |it| it.initial_members = 1, |run| disks::flood(run, HostFault::Flush(HUNG), true)),
    ("hung-flush-hands-over", |_| {}, disks::hung_flush_hands_over),
    ("mixed-timeouts", |it| it.timeouts[0] = SECOND * 10, |run| leases::stale_leader(run, None)),
    ("suspended-leader", |_| {}, |run| leases::stale_leader(run, Some(Power::Suspended))),
    ("revoked-by-faster-members", |it| it.timeouts[1..].fill(SECOND / 5), leases::revoked_by_faster_members),
    ("lease-outlasts-outage", |_| {}, leases::lease_outlasts_outage),
    ("lease-outlasts-short-outage", |it| (it.timeout, it.timeouts) = (SECOND * 5, [SECOND * 5; HOSTS]), leases::lease_outlasts_outage),
    ("lease-outlasts-slow-commit", |_| {}, leases::lease_outlasts_slow_commit),
    ("lease-outlasts-long-apply", |it| it.initial_members = 1, leases::lease_outlasts_long_apply),
    ("lease-ends-during-revocations", |_| {}, leases::lease_ends_during_revocations),
    ("joining-voter", |it| it.initial_members = 1, joining_voter),
    ("late-member-behind-firewall", |it| it.has_late_member = true, |_| Ok(())),
    ("joiner-behind-firewall", |_| {}, joiner_behind_firewall),
    ("missed-leader-behind-firewall", |it| it.initial_members = 4, missed_leader_behind_firewall),
    ("return-by-snapshot", |it| (it.log_limits.catchup_entries, it.log_limits.unflushed_entries_max) = (5, 5), return_by_snapshot),
    ("snapshots-of-two-leaders", |it| (it.log_limits.catchup_entries, it.log_limits.unflushed_entries_max) = (5, 5), snapshots_of_two_leaders),
    ("quick-restart-of-all", |_| {}, |run| restart_of_all(run, SECOND / 10, SECOND)),
    ("slow-restart-of-all", |_| {}, |run| restart_of_all(run, SECOND * 2, SECOND)),
    ("delay-follows-leader", |_| {}, delay_follows_leader),
    ("killed-leaders", |_| {}, |run| failover::lose_leaders(run, Power::Killed, SECOND * 3 / 10)),
    ("killed-leaders-of-five", |it| it.initial_members = 5, |run| failover::lose_leaders(run, Power::Killed, SECOND * 3 / 10)),
    ("frozen-leaders", |_| {}, |run| failover::lose_leaders(run, Power::Paused, SECOND * 13 / 10)),
    ("killed-leaders-under-appends", |_| {}, |run| failover::lose_busy_leaders(run, Power::Killed, SECOND * 3 / 10)),
    ("frozen-leaders-under-appends", |_| {}, |run| failover::lose_busy_leaders(run, Power::Paused, SECOND * 13 / 10)),
    ("one-bad-link-at-a-time", |_| {}, failover::one_bad_link_at_a_time),
    ("dead-successor", |it| it.initial_members = 5, failover::dead_successor),
    ("follower-cut-for-long", |_| {}, failover::follower_cut_for_long),
    ("replica-lags", |it| it.regions = TWO_REGIONS, regions::replica_lags),
    ("far-reads", |it| (it.regions, it.tick) = (THREE_REGIONS, SECOND / 1000), regions::far_reads),
    ("far-successors", |it| (it.regions, it.tick) = (THREE_REGIONS, SECOND / 1000), regions::far_successors),
    ("nearest-successor", |it| it.regions = [0, 1, 0, 1, 1, 1, 1], regions::nearest_successor),
];

/// These take too long without optimisation.
#[rustfmt::skip]
pub const LONG: &[Story] = &[
    ("switch-and-back", |it| it.regions = TWO_REGIONS, regions::switch_and_back),
    ("cut-during-switch", |it| it.regions = TWO_REGIONS, regions::cut_during_switch),
    ("undo-beside-switch", |it| it.regions = TWO_REGIONS, regions::undo_beside_switch),
    ("unlinked-targets", |it| it.regions = TWO_REGIONS, regions::unlinked_targets),
    ("preferred-member-is-cut", |it| it.priorities[2] = 1, regions::preferred_member_is_cut),
    ("priorities", |it| (it.regions, it.priorities[2]) = (THREE_REGIONS, 1), regions::priorities),
    ("preferred-member-fails", |it| it.priorities[2] = 1, regions::preferred_member_fails),
];

pub fn run(name: &str, seed: u64, dir: &Path) -> Result<()> {
    let story = SHORT.iter().chain(LONG).find(|story| story.0 == name);
    let (_, adjust, plot) = story.with_context(|| format!("no story has the name {name:?}"))?;
    let mut climate = Climate::usual();
    adjust(&mut climate);
    Run::follow(climate, seed, dir, |run| {
        lead(run, 0)?;
        plot(run)
    })
}

fn no_new_connections(run: &mut Run) -> Result<()> {
    lead(run, 1)?;
    run.set_faults(vec![links_of(
        0,
        LinkFault::NoNewConnections(NewConnections::Lost),
    )]);
    run.admin.move_leader(&run.cluster, 0);
    expect_writes(run, SECOND * 20, SECOND * 2)
}

fn large_packets_lost(run: &mut Run) -> Result<()> {
    run.set_faults(vec![Fault::Links(
        LinkFault::LargePacketsLost,
        vec![(0, 1), (0, 2)],
    )]);
    expect_writes(run, SECOND * 40, SECOND * 12)
}

/// Only m0 can lead, so its silence helps nobody. The outage must not outlast the fault by a time that grows with it.
fn large_packets_return(run: &mut Run) -> Result<()> {
    let dead = Fault::Hosts(HostFault::Power(Power::Killed), vec![2]);
    let lost = Fault::Links(LinkFault::LargePacketsLost, vec![(0, 1), (1, 0)]);
    for seconds in [37, 60, 100] {
        run.set_faults(vec![dead.clone(), lost.clone()]);
        run.write(bulk(0, 1, 20_000, false), SECOND)?;
        run.wait(SECOND * seconds)?;
        run.set_faults(vec![dead.clone()]);
        expect_writes(run, SECOND * 15, SECOND * 10)?;
    }
    Ok(())
}

/// The entries of m0 and m1 reach only each other. The other three need m2, which is the last to give up a leader.
fn stalled_leaders_take_turns(run: &mut Run) -> Result<()> {
    let mut links = pairs(&[0, 1, 2, 3, 4]);
    links.retain(|(from, to)| (*from < 2) != (*to < 2));
    run.set_faults(vec![Fault::Links(LinkFault::LargePacketsLost, links)]);
    run.write(bulk(0, 1, 20_000, false), SECOND)?;
    expect_writes(run, SECOND * 60, SECOND * 35)
}

/// No member can connect to a majority.
fn one_way_firewalls(run: &mut Run) -> Result<()> {
    for how in [NewConnections::Refused, NewConnections::Lost] {
        for open in [vec![(1, 0)], vec![(0, 1), (1, 2), (2, 0)], vec![(2, 1)]] {
            let mut closed = pairs(&[0, 1, 2]);
            closed.retain(|link| !open.contains(link));
            run.set_faults(vec![Fault::Links(LinkFault::Firewall(how), closed)]);
            expect_writes(run, SECOND * 12, SECOND * 7)?;
            run.set_faults(Vec::new());
            run.expect_all_to_serve()?;
        }
    }
    Ok(())
}

/// The log of m0 grows beyond its limit while m2 gets a snapshot. Then m0 becomes a follower.
fn pinned_log(run: &mut Run) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(HostFault::Power(Power::Off), vec![2])]);
    run.write(bulk(0, 19, 200_000, false), SECOND * 10)?;
    run.wait(SECOND * 3)?;
    run.set_faults(vec![Fault::Links(
        LinkFault::BytesPerSecond(50_000),
        vec![(0, 2), (1, 2)],
    )]);
    run.wait(SECOND * 5)?;
    run.write(bulk(0, 13, 200_000, true), SECOND * 10)?;
    run.admin.move_leader(&run.cluster, 1);
    expect_writes(run, SECOND * 10, SECOND * 3)
}

/// The log of m0 is full, and a stream to m2 delays the purge. Just then m0 becomes a follower, and the only one that works.
fn postponed_purge(run: &mut Run) -> Result<()> {
    for millis in (0..600).step_by(50) {
        run.set_faults(vec![links_of(2, LinkFault::Cut)]);
        run.write(bulk(0, 2, 1_450_000, true), SECOND * 5)?;
        run.wait(Duration::from_millis(millis))?;
        run.admin.move_leader(&run.cluster, 1);
        expect_writes(run, SECOND * 5, SECOND * 4)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        lead(run, 0)?;
    }
    Ok(())
}

/// m1 lacks an entry and starts elections alone. Afterwards only m0 can win, and its messages are slow.
fn short_log_without_pre_vote(run: &mut Run) -> Result<()> {
    for _ in 0..5 {
        run.set_faults(vec![links_of(1, LinkFault::Cut)]);
        run.write(bulk(0, 1, 10, false), SECOND)?;
        run.wait(SECOND * 10)?;
        run.set_faults(vec![links_of(1, LinkFault::Delay(SECOND / 5))]);
        expect_writes(run, SECOND * 15, SECOND * 12)?;
        lead(run, 0)?;
    }
    Ok(())
}

/// The put needs 6 s for each link.
fn large_put(run: &mut Run, host: usize) -> Result<()> {
    run.set_faults(vec![Fault::Links(
        LinkFault::BytesPerSecond(250_000),
        pairs(&[0, 1, 2]),
    )]);
    let term = run.cluster.term();
    run.load.patience = SECOND * 30;
    run.load.add(bulk(host, 1, 1_450_000, false));
    expect_writes(run, SECOND * 30, SECOND * 8)?;
    let mut operations = run.load.operations.iter();
    let is_large = |request: &mainstay_model::Request| {
        request.puts().any(|put| put.value.ends_with("1450000"))
    };
    ensure!(
        operations.any(|it| is_large(&it.request) && is_served(&it.outcome)),
        "the put has failed"
    );
    ensure!(run.cluster.term() == term, "there was an election");
    Ok(())
}

fn joining_voter(run: &mut Run) -> Result<()> {
    run.write(bulk(0, 15, 100_000, false), SECOND * 10)?;
    run.set_faults(vec![Fault::Links(
        LinkFault::BytesPerSecond(250_000),
        vec![(0, 1)],
    )]);
    run.admin.add_voter(&run.cluster);
    expect_writes(run, SECOND * 20, SECOND * 3 / 2)?;
    ensure!(
        run.admin.voters().len() == 2,
        "the new member does not vote"
    );
    Ok(())
}

fn joiner_behind_firewall(run: &mut Run) -> Result<()> {
    let closed = LinkFault::Firewall(NewConnections::Lost);
    run.set_faults(vec![Fault::Links(closed, vec![(0, 3), (1, 3), (2, 3)])]);
    run.wait(SECOND * 5)?;
    run.admin.add_voter(&run.cluster);
    let votes = run.run_until(SECOND * 10, |run| run.admin.voters().len() == 4)?;
    ensure!(votes, "the new member does not vote");
    Ok(())
}

/// m2 is away while m4 is added and becomes the leader.
fn missed_leader_behind_firewall(run: &mut Run) -> Result<()> {
    run.wait(SECOND * 5)?;
    let closed = LinkFault::Firewall(NewConnections::Refused);
    let firewall = Fault::Links(closed, vec![(0, 2), (1, 2), (3, 2), (4, 2)]);
    run.admin.add_voter(&run.cluster);
    run.set_faults(vec![
        Fault::Links(LinkFault::Cut, vec![(0, 2)]),
        firewall.clone(),
    ]);
    let votes = run.run_until(SECOND * 10, |run| run.admin.voters().len() == 5)?;
    ensure!(votes, "the new member does not vote");
    lead(run, 4)?;
    run.set_faults(vec![firewall]);
    run.expect_all_to_serve()
}

/// Every run checks that a member does not wait for an entry that it has got in a snapshot.
fn return_by_snapshot(run: &mut Run) -> Result<()> {
    for _ in 0..4 {
        run.set_faults(vec![Fault::Hosts(HostFault::Power(Power::Killed), vec![2])]);
        run.wait(SECOND * 8)?;
        // The entry is committed while the snapshot is being prepared.
        run.set_faults(vec![Fault::Hosts(HostFault::Flush(SECOND), vec![0])]);
        run.wait(SECOND * 12)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
    }
    Ok(())
}

/// The disk of m0 hangs while it sends a snapshot to m2, so it never learns that m1 has taken over. m1 needs m2.
fn snapshots_of_two_leaders(run: &mut Run) -> Result<()> {
    run.set_faults(vec![links_of(2, LinkFault::Cut)]);
    run.write(bulk(0, 10, 100_000, false), SECOND * 5)?;
    run.wait(SECOND * 8)?;
    run.set_faults(vec![
        Fault::Links(LinkFault::BytesPerSecond(250_000), vec![(0, 2), (1, 2)]),
        Fault::Hosts(HostFault::Sync(HUNG), vec![0]),
    ]);
    expect_writes(run, SECOND * 40, SECOND * 25)
}

/// A member that starts votes at once, however short its downtime was.
fn restart_of_all(run: &mut Run, downtime: Duration, limit: Duration) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(
        HostFault::Power(Power::Killed),
        vec![0, 1, 2],
    )]);
    run.wait(downtime)?;
    run.set_faults(Vec::new());
    ensure!(
        run.run_until(limit, |run| run.cluster.leader().is_some())?,
        "no leader after {limit:?}"
    );
    Ok(())
}

fn delay_follows_leader(run: &mut Run) -> Result<()> {
    let (first_term, mut leader) = (run.cluster.term(), 0);
    for _ in 0..100 {
        leader = run.cluster.leader().unwrap_or(leader);
        let uplink = Vec::from_iter((0..3).map(|to| (leader, to)));
        run.set_faults(vec![Fault::Links(
            LinkFault::Delay(SECOND * 6 / 10),
            uplink,
        )]);
        run.wait(SECOND * 3 / 10)?;
    }
    let terms = run.cluster.term() - first_term;
    ensure!(terms <= 4, "{terms} new terms in 30 s");
    Ok(())
}

fn lead(run: &mut Run, host: usize) -> Result<()> {
    run.admin.move_leader(&run.cluster, host);
    let leads = run.run_until(run.cluster.climate.timeout * 5, |run| {
        run.cluster.leader() == Some(host)
    })?;
    ensure!(leads, "m{host} does not take over");
    run.wait(SECOND * 2)
}

/// Runs for `time`, in which the cluster must never be without an acknowledged write for longer than `gap_max`.
fn expect_writes(run: &mut Run, time: Duration, gap_max: Duration) -> Result<()> {
    let began = now();
    run.wait(time)?;
    let calls = (0..HOSTS).flat_map(|host| run.load.calls_on(host, began));
    let writes = calls.filter(|call| !is_read(call) && is_served(&call.outcome));
    let mut times = Vec::from_iter(
        writes
            .map(|call| Duration::from_nanos(call.ret))
            .chain([began, now()]),
    );
    times.sort();
    let gap = times
        .windows(2)
        .map(|pair| pair[1] - pair[0])
        .max()
        .unwrap_or_default();
    ensure!(gap <= gap_max, "no write for {gap:.1?}");
    Ok(())
}

fn links_of(host: usize, fault: LinkFault) -> Fault {
    let mut links = pairs(&[0, 1, 2]);
    links.retain(|(from, to)| *from == host || *to == host);
    Fault::Links(fault, links)
}

fn bulk(host: usize, puts: u32, bytes: usize, compresses: bool) -> Bulk {
    Bulk {
        host,
        puts,
        bytes,
        compresses,
    }
}
