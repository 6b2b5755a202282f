//! Decides from the weather whether a majority is able to serve, and how long it may need.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::climate::HOSTS;
use crate::cluster::Cluster;
use crate::network::{BUFFER_BYTES, RETRY_PAUSE_MIN};
use crate::weather::faults::pairs;
use crate::weather::{HUNG, NewConnections, Power};

/// A slower link is broken: a member with the shortest election timeout would hear too late from its leader.
const ROUND_TRIP_TIMEOUTS_MAX: f64 = 0.5;
const LOSS_MAX: f64 = 0.03;
/// A member with a slower disk may refuse requests, unless all disks are as slow.
const DISK_TIMEOUTS_MAX: f64 = 1.2;
/// Enough to notice an unfit leader, for several elections, and for new connections.
const RECOVERY_TIMEOUTS: u32 = 20;
/// The syncs and round trips of these elections, of the search for the end of each log, and of a snapshot.
const RECOVERY_STEPS: u32 = 40;

/// Hosts that work, and all reach each other.
#[derive(Debug)]
pub struct Majority(pub Vec<usize>);

impl Majority {
    /// The largest one that is a quorum of each of these lists of voters.
    pub fn find(cluster: &Cluster, voter_lists: &[BTreeSet<usize>]) -> Option<Majority> {
        let working = Vec::from_iter(
            cluster
                .hosts()
                .into_iter()
                .filter(|host| works(cluster, *host)),
        );
        let subset = |bits: u32| {
            Vec::from_iter(working.iter().copied().filter(|host| bits >> host & 1 == 1))
        };
        let subsets = (0..1 << HOSTS).map(subset);
        let quorums =
            subsets.filter(|hosts| voter_lists.iter().all(|voters| is_quorum(hosts, voters)));
        let connected =
            quorums.filter(|hosts| pairs(hosts).iter().all(|(a, b)| reaches(cluster, *a, *b)));
        connected.max_by_key(Vec::len).map(Majority)
    }

    /// The time of one sync and one round trip.
    pub fn step_time(&self, cluster: &Cluster) -> Duration {
        let weather = &cluster.weather;
        let disk = self
            .0
            .iter()
            .map(|host| weather.hosts[*host].longest_delay())
            .max();
        let round_trip = pairs(&self.0)
            .into_iter()
            .map(|(a, b)| weather.round_trip(a, b))
            .chain(round_trips_that_some_accept(cluster))
            .max();
        disk.unwrap_or_default() + round_trip.unwrap_or_default() + cluster.climate.tick * 4
    }

    /// The time to send the data of a member to another one, twice: as a snapshot and as entries. A put that is
    /// in no log yet also travels twice: to the leader, and from there.
    fn transfer_time(&self, cluster: &Cluster, bytes_in_flight: u64) -> Duration {
        let members = cluster
            .machines
            .iter()
            .filter_map(|machine| machine.member());
        let sizes = members.map(|member| {
            let files = member.wal.dir().read_dir().into_iter().flatten().flatten();
            let log_bytes: u64 = files
                .filter_map(|file| Some(file.metadata().ok()?.len()))
                .sum();
            log_bytes + member.state.store().table_bytes()
        });
        let bytes = 2.0 * (sizes.max().unwrap_or(0) + bytes_in_flight) as f64;
        let times = pairs(&self.0).into_iter().map(|(a, b)| {
            let link = cluster.weather.links[a][b];
            // In each tick, a loss can make the sender pause.
            let pause = RETRY_PAUSE_MIN + cluster.weather.round_trip(a, b);
            let slowdown = 1.0 + link.loss * pause.div_duration_f64(cluster.climate.tick);
            Duration::from_secs_f64(bytes * slowdown / link.bytes_per_second as f64)
        });
        times.max().unwrap_or_default()
            + self.step_time(cluster).mul_f64(bytes / BUFFER_BYTES as f64)
    }

    pub fn time_to_serve(&self, cluster: &Cluster, bytes_in_flight: u64) -> Duration {
        cluster
            .climate
            .longest_timeout()
            .max(Duration::from_secs(1))
            * RECOVERY_TIMEOUTS
            + self.step_time(cluster) * RECOVERY_STEPS
            + self.transfer_time(cluster, bytes_in_flight)
    }
}

/// These links are too slow for the shortest election timeout. But a member with a longer one may go on leading over them.
fn round_trips_that_some_accept(cluster: &Cluster) -> impl Iterator<Item = Duration> {
    let [shortest, longest] = [cluster.climate.timeout, cluster.climate.longest_timeout()]
        .map(|timeout| timeout.mul_f64(ROUND_TRIP_TIMEOUTS_MAX));
    let links = pairs(&cluster.hosts()).into_iter();
    let round_trips = links.map(|(a, b)| cluster.weather.round_trip(a, b));
    round_trips.filter(move |time| shortest < *time && *time <= longest)
}

pub fn is_quorum(hosts: &[usize], voters: &BTreeSet<usize>) -> bool {
    hosts.iter().filter(|host| voters.contains(host)).count() > voters.len() / 2
}

fn works(cluster: &Cluster, host: usize) -> bool {
    let hosts = &cluster.weather.hosts;
    let delay = hosts[host].longest_delay();
    let is_as_fast_as_all =
        delay < HUNG && hosts.iter().all(|other| other.longest_delay() >= delay);
    hosts[host].power == Power::On
        && !hosts[host].is_background_starved
        && (delay <= cluster.climate.timeout.mul_f64(DISK_TIMEOUTS_MAX) || is_as_fast_as_all)
}

fn reaches(cluster: &Cluster, from: usize, to: usize) -> bool {
    let weather = &cluster.weather;
    let (link, back) = (&weather.links[from][to], &weather.links[to][from]);
    !link.is_cut
        && !link.loses_large_packets
        && link.loss <= LOSS_MAX
        && weather.round_trip(from, to) <= cluster.climate.timeout.mul_f64(ROUND_TRIP_TIMEOUTS_MAX)
        && [link, back]
            .iter()
            .any(|link| link.new_connections == NewConnections::Pass)
}
