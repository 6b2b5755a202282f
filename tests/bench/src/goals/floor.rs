//! The floor of a put: the time that one client must wait even if the put itself costs nothing. It is the
//! sum of an empty call, one fdatasync, and one round trip between members. The empty call is a serializable
//! read of a key that does not exist.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, anyhow};

use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::report::Spread;
use crate::workloads::{VALUE_SIZE, random_puts};

/// The goal: a put takes at most this many times as long as its floor.
pub const GOAL: f64 = 1.25;
/// How many times the put and each part of the floor are measured.
const SAMPLES: f64 = 2_000.0;
/// About the size of the log entry of a put.
const ENTRY_BYTES: usize = VALUE_SIZE + 64;

/// The keys of the readings. All values are medians in microseconds.
const PUT: &str = "floor.put";
const CALL: &str = "floor.call";
const SYNC: &str = "floor.sync";
const ROUND_TRIP: &str = "floor.round-trip";

pub fn measure(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let samples = cluster.scaled(SAMPLES);
    // Use only the leader, because a put through a follower needs a second round trip.
    let leader = cluster.client.with_endpoint(&cluster.find_leader()?);
    let empty_calls = format!("range missing --consistency s --total {samples}");
    readings.set(CALL, leader.run_load(1, 1, &empty_calls)?.p50 * 1e6);
    readings.set(PUT, leader.run_load(1, 1, &random_puts(samples))?.p50 * 1e6);
    let sync = measure_sync(&leader.folder.join("floor"), samples);
    readings.set(SYNC, sync.context("cannot measure fdatasync")?);
    let round_trip = measure_round_trip(samples);
    readings.set(
        ROUND_TRIP,
        round_trip.context("cannot measure a round trip")?,
    );
    Ok(())
}

/// Returns a pair for each round: the floor, and the time of a put in Mainstay.
pub fn collect_pairs(rounds: &[[Readings; 2]]) -> Vec<[f64; 2]> {
    let pair = |[_, ours]: &[Readings; 2]| {
        let floor = ours.get(CALL)? + ours.get(SYNC)? + ours.get(ROUND_TRIP)?;
        Some([floor, ours.get(PUT)?])
    };
    rounds.iter().filter_map(pair).collect()
}

/// The parts of the floor, and etcd's times for comparison. `None` if the floor was not measured.
pub fn describe(rounds: &[[Readings; 2]]) -> Option<String> {
    let median = |product: usize, key: &str| {
        let values = rounds.iter().filter_map(|round| round[product].get(key));
        Some(Spread::of(values.collect())?.median)
    };
    let (etcd, ours) = (0, 1);
    Some(format!(
        "The floor is the sum of an empty call ({:.0} us), one small write with fdatasync ({:.0} us), \
         and one TCP round trip on loopback ({:.0} us). The client sends the put and the empty call to \
         the leader. etcd needs {:.0} us for the put and {:.0} us for the empty call.",
        median(ours, CALL)?,
        median(ours, SYNC)?,
        median(ours, ROUND_TRIP)?,
        median(etcd, PUT)?,
        median(etcd, CALL)?,
    ))
}

/// Returns the median time of one write with fdatasync, in microseconds. Like the log of a member, this
/// function writes one entry after the other into a file of zeros. A sync then does not have to change the
/// size of the file or allocate blocks.
fn measure_sync(path: &Path, samples: u64) -> Result<f64> {
    let mut file = File::create(path)?;
    file.write_all(&vec![0; samples as usize * ENTRY_BYTES])?;
    file.sync_all()?;
    let median = median_micros(samples, |number| {
        file.write_all_at(&[1; ENTRY_BYTES], number * ENTRY_BYTES as u64)?;
        file.sync_data()
    });
    fs::remove_file(path)?;
    median
}

/// Sends entries to another thread, which sends each of them back.
fn measure_round_trip(samples: u64) -> Result<f64> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut sender = TcpStream::connect(listener.local_addr()?)?;
    let (mut receiver, _) = listener.accept()?;
    sender.set_nodelay(true)?;
    receiver.set_nodelay(true)?;
    let mut entry = [1; ENTRY_BYTES];
    let echo = thread::spawn(move || {
        (0..samples).try_for_each(|_| {
            receiver.read_exact(&mut entry)?;
            receiver.write_all(&entry)
        })
    });
    let median = median_micros(samples, |_| {
        sender.write_all(&entry)?;
        sender.read_exact(&mut entry)
    })?;
    echo.join()
        .map_err(|_| anyhow!("the echo thread panicked"))??;
    Ok(median)
}

/// Calls `step` with the number of each sample, and returns the median time of a call.
fn median_micros(samples: u64, mut step: impl FnMut(u64) -> io::Result<()>) -> Result<f64> {
    let mut times = Vec::new();
    for number in 0..samples {
        let begin = Instant::now();
        step(number)?;
        times.push(begin.elapsed().as_secs_f64() * 1e6);
    }
    Ok(Spread::of(times).context("no samples")?.median)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_put_is_compared_with_the_sum_of_our_parts() {
        let readings = |put, call| {
            Readings::of(&[(PUT, put), (CALL, call), (SYNC, 200.0), (ROUND_TRIP, 30.0)])
        };
        let rounds = [[readings(900.0, 150.0), readings(400.0, 100.0)]];
        assert_eq!(collect_pairs(&rounds), [[330.0, 400.0]]);
    }

    #[test]
    fn a_round_trip_takes_time() {
        assert!(measure_round_trip(10).unwrap() > 0.0);
    }
}
