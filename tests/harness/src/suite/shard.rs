//! Runs the cases of a program in several processes, so that cases which only wait overlap. Threads would not do:
//! ports, networks and folders are reserved in the name of a process.

use std::env;
use std::io::{self, BufRead, BufReader};
use std::process::{Command, ExitCode};
use std::str::FromStr;
use std::thread;

use anyhow::{Context, Result, anyhow};

use super::ALL_SKIPPED;

/// The share of one process, such as `0/3`.
#[derive(Clone, Copy)]
pub struct Shard {
    index: usize,
    count: usize,
}

impl FromStr for Shard {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Shard> {
        let (index, count) = text.split_once('/').context("expected a form like 0/3")?;
        Ok(Shard {
            index: index.parse()?,
            count: count.parse()?,
        })
    }
}

impl Shard {
    pub const WHOLE: Shard = Shard { index: 0, count: 1 };

    /// The cases of this shard. The shards take the groups in turn.
    pub fn of<T>(self, groups: Vec<Vec<T>>) -> Vec<T> {
        let own = groups.into_iter().skip(self.index).step_by(self.count);
        own.flatten().collect()
    }
}

/// Runs this program again for each of `count` shards, and waits for all of them.
pub fn run_side_by_side(count: usize) -> Result<ExitCode> {
    let codes = thread::scope(|scope| {
        let start = |index| scope.spawn(move || run(Shard { index, count }));
        let threads = Vec::from_iter((0..count).map(start));
        let ended = threads.into_iter().map(|thread| thread.join());
        ended
            .map(|ended| ended.map_err(|_| anyhow!("cannot print the output of a shard"))?)
            .collect::<Result<Vec<Option<i32>>>>()
    })?;
    Ok(combine(&codes))
}

/// Prints the output of the shard in whole lines, and returns its exit code.
fn run(Shard { index, count }: Shard) -> Result<Option<i32>> {
    let (reader, writer) = io::pipe()?;
    let mut child = Command::new(env::current_exe()?)
        .arg(format!("--shard={index}/{count}"))
        .args(env::args_os().skip(1))
        .stdout(writer)
        .spawn()
        .context("cannot start a shard")?;
    for line in BufReader::new(reader).split(b'\n') {
        println!("{}", String::from_utf8_lossy(&line?));
    }
    Ok(child.wait()?.code())
}

fn combine(codes: &[Option<i32>]) -> ExitCode {
    let skipped = Some(ALL_SKIPPED.into());
    if codes.iter().all(|code| *code == skipped) {
        ExitCode::from(ALL_SKIPPED)
    } else if codes.iter().all(|code| [Some(0), skipped].contains(code)) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_fails_if_one_shard_fails_or_is_killed() {
        let skipped = Some(ALL_SKIPPED.into());
        for (codes, expected) in [
            ([Some(0), Some(0)], ExitCode::SUCCESS),
            ([Some(0), skipped], ExitCode::SUCCESS),
            ([skipped, skipped], ExitCode::from(ALL_SKIPPED)),
            ([Some(0), Some(101)], ExitCode::FAILURE),
            ([None, skipped], ExitCode::FAILURE),
        ] {
            assert_eq!(combine(&codes), expected, "{codes:?}");
        }
    }
}
