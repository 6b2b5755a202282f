//! Decides which suite starts next. It does no I/O.

use crate::suites::Suite;

/// The load that one core takes, in percent.
const LOAD_PER_CORE: u32 = 100;

/// How a suite ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    Failed,
}

pub struct Schedule {
    /// The highest sum of the loads of the running suites.
    capacity: u32,
    waiting: Vec<Suite>,
    running: Vec<Suite>,
    passed: Vec<&'static str>,
}

impl Schedule {
    pub fn new(suites: &[Suite], cores: u32) -> Schedule {
        Schedule {
            capacity: cores * LOAD_PER_CORE,
            waiting: suites.to_vec(),
            running: Vec::new(),
            passed: Vec::new(),
        }
    }

    /// Returns the first suite that can start now, and counts it as running.
    pub fn start_next(&mut self) -> Option<Suite> {
        let index = self
            .waiting
            .iter()
            .position(|suite| self.can_start(suite))?;
        let suite = self.waiting.remove(index);
        self.running.push(suite);
        Some(suite)
    }

    pub fn end(&mut self, name: &'static str, outcome: Outcome) {
        self.running.retain(|suite| suite.name != name);
        if outcome == Outcome::Passed {
            self.passed.push(name);
        }
    }

    pub fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    fn can_start(&self, suite: &Suite) -> bool {
        let is_ready = suite.needs().all(|name| self.passed.contains(&name));
        let excludes = |other: &Suite| {
            let shares = suite.resource.is_some() && suite.resource == other.resource;
            shares || suite.runs_alone() || other.runs_alone()
        };
        let load: u32 = self.running.iter().map(|other| other.load).sum();
        // A suite that is too large for this machine runs when no other has a load.
        let fits = load == 0 || suite.load == 0 || load + suite.load <= self.capacity;
        is_ready && fits && !self.running.iter().any(excludes)
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::suites::Tier;
    use crate::test::plan::Plan;

    fn schedule(tier: Tier, only: &[&str], cores: u32) -> Schedule {
        let only = Vec::from_iter(only.iter().map(|name| (*name).to_owned()));
        Schedule::new(&Plan::new(tier, &only, |_| true).unwrap().suites, cores)
    }

    fn start_all(schedule: &mut Schedule) -> Vec<&'static str> {
        iter::from_fn(|| Some(schedule.start_next()?.name)).collect()
    }

    #[test]
    fn a_suite_starts_when_its_own_peers_are_ready() {
        let mut schedule = schedule(Tier::Test, &["bootstrap", "http", "apiserver"], 2);
        assert_eq!(start_all(&mut schedule), ["quick-programs", "etcd"]);
        schedule.end("quick-programs", Outcome::Passed);
        assert_eq!(start_all(&mut schedule), ["bootstrap"]);
        schedule.end("etcd", Outcome::Passed);
        assert_eq!(start_all(&mut schedule), ["api-server", "http"]);
    }

    #[test]
    fn a_failed_build_stops_only_the_suites_that_need_it() {
        let mut schedule = schedule(Tier::Test, &["bootstrap", "clippy"], 2);
        assert_eq!(start_all(&mut schedule), ["quick-programs"]);
        schedule.end("quick-programs", Outcome::Failed);
        assert_eq!(start_all(&mut schedule), ["clippy"]);
        schedule.end("clippy", Outcome::Passed);
        assert!(start_all(&mut schedule).is_empty() && !schedule.is_running());
    }

    #[test]
    fn every_suite_runs_and_none_overloads_the_machine_or_shares_a_resource() {
        for (tier, cores) in [
            (Tier::Test, 1),
            (Tier::Ci, 2),
            (Tier::Full, 1),
            (Tier::Full, 2),
            (Tier::All, 2),
            (Tier::All, 6),
        ] {
            let mut schedule = schedule(tier, &[], cores);
            start_all(&mut schedule);
            while let Some(oldest) = schedule.running.first().copied() {
                let running = &schedule.running;
                let loads = Vec::from_iter(
                    running
                        .iter()
                        .map(|suite| suite.load)
                        .filter(|load| *load > 0),
                );
                assert!(loads.len() == 1 || loads.iter().sum::<u32>() <= schedule.capacity);
                assert!(running.len() == 1 || !running.iter().any(Suite::runs_alone));
                let shares =
                    |other: &Suite| other.resource.is_some() && other.resource == oldest.resource;
                assert!(!running[1..].iter().any(shares));
                schedule.end(oldest.name, Outcome::Passed);
                start_all(&mut schedule);
            }
            assert!(schedule.waiting.is_empty());
        }
    }
}
