//! Decides which suite starts next. It does no I/O.

use crate::suites::{Kind, Suite};

/// Suites that wait can all wake at once, so their number has a limit even on an idle machine.
const MOST_SUITES_PER_CORE: usize = 3;

/// How a suite ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    Failed,
}

pub struct Schedule {
    cores: usize,
    waiting: Vec<Suite>,
    running: Vec<Suite>,
    passed: Vec<&'static str>,
}

impl Schedule {
    pub fn new(suites: &[Suite], cores: usize) -> Schedule {
        Schedule {
            cores,
            waiting: suites.to_vec(),
            running: Vec::new(),
            passed: Vec::new(),
        }
    }

    /// Returns the first suite that can start while a core has none, and counts it as running.
    pub fn start_next(&mut self) -> Option<Suite> {
        self.start_below(self.cores)
    }

    /// The same for one more suite, because the running ones have left CPU time unused.
    pub fn start_extra(&mut self) -> Option<Suite> {
        self.start_below(self.cores * MOST_SUITES_PER_CORE)
    }

    fn start_below(&mut self, limit: usize) -> Option<Suite> {
        let fits = self.running.len() < limit;
        let mut waiting = self.waiting.iter();
        // A chain never waits for room, because its length bounds the run.
        let index = waiting
            .position(|suite| (fits || suite.resource.is_some()) && self.can_start(suite))?;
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

    /// Whether a build runs.
    pub fn is_building(&self) -> bool {
        self.running.iter().any(|suite| suite.kind == Kind::Build)
    }

    fn can_start(&self, suite: &Suite) -> bool {
        let excludes = |other: &Suite| {
            let shares = suite.resource.is_some() && suite.resource == other.resource;
            shares || suite.runs_alone() || other.runs_alone()
        };
        // A suite whose build has failed never gets ready, and must hold up no other.
        let ready = self.waiting.iter().filter(|other| self.is_ready(other));
        let mut unfinished = self.running.iter().chain(ready);
        self.is_ready(suite)
            && !self.running.iter().any(excludes)
            && !unfinished.any(|other| suite.kind.waits_for(other.kind))
    }

    fn is_ready(&self, suite: &Suite) -> bool {
        suite.needs().all(|name| self.passed.contains(&name))
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::suites::{Resource, Tier};
    use crate::test::plan::Plan;

    fn schedule(tier: Tier, only: &[&str], cores: usize) -> Schedule {
        let only = Vec::from_iter(only.iter().map(|name| (*name).to_owned()));
        Schedule::new(&Plan::new(tier, &only, |_| true).unwrap().suites, cores)
    }

    fn start_all(schedule: &mut Schedule) -> Vec<&'static str> {
        iter::from_fn(|| Some(schedule.start_next()?.name)).collect()
    }

    /// Lets the compilers pass, and returns the suites that run then.
    fn after_compilers(schedule: &mut Schedule) -> Vec<Suite> {
        start_all(schedule);
        let compiles = |suite: &&Suite| Kind::Timed.waits_for(suite.kind);
        while let Some(compiler) = schedule.running.iter().find(compiles) {
            schedule.end(compiler.name, Outcome::Passed);
            start_all(schedule);
        }
        schedule.running.clone()
    }

    #[test]
    fn a_timed_suite_waits_for_all_builds_also_for_those_of_other_suites() {
        let mut schedule = schedule(Tier::Test, &["bootstrap", "apiserver"], 2);
        assert_eq!(start_all(&mut schedule), ["quick-programs", "etcd"]);
        schedule.end("quick-programs", Outcome::Passed);
        assert!(schedule.start_extra().is_none());
        schedule.end("etcd", Outcome::Passed);
        assert_eq!(start_all(&mut schedule), ["api-server"]);
        schedule.end("api-server", Outcome::Passed);
        assert_eq!(start_all(&mut schedule).len(), 2);
    }

    #[test]
    fn a_failed_build_stops_only_the_suites_that_need_it() {
        let mut schedule = schedule(Tier::Test, &["last-release", "unit"], 2);
        assert_eq!(start_all(&mut schedule), ["quick-programs", "etcd"]);
        schedule.end("quick-programs", Outcome::Failed);
        schedule.end("etcd", Outcome::Passed);
        assert_eq!(start_all(&mut schedule), ["build"]);
        schedule.end("build", Outcome::Passed);
        assert_eq!(start_all(&mut schedule), ["unit"]);
        schedule.end("unit", Outcome::Passed);
        assert!(start_all(&mut schedule).is_empty() && !schedule.is_running());
    }

    #[test]
    fn the_chain_on_the_node_starts_first_and_never_waits_for_room() {
        let mut schedule = schedule(Tier::Full, &[], 2);
        let on_node = |suite: &&Suite| suite.resource == Some(Resource::Node);
        let first = *after_compilers(&mut schedule).iter().find(on_node).unwrap();
        while schedule.start_extra().is_some() {}
        schedule.end(first.name, Outcome::Passed);
        assert!(schedule.start_next().as_ref().filter(on_node).is_some());
    }

    #[test]
    fn more_suites_than_cores_start_only_with_unused_cpu_time() {
        let mut schedule = schedule(Tier::Test, &[], 2);
        assert_eq!(after_compilers(&mut schedule).len(), 2);
        while schedule.start_extra().is_some() {}
        assert_eq!(schedule.running.len(), 2 * MOST_SUITES_PER_CORE);
    }

    #[test]
    fn every_suite_runs_and_none_meets_a_compiler_or_shares_a_resource() {
        for (tier, cores) in [
            (Tier::Test, 1),
            (Tier::Ci, 2),
            (Tier::Full, 1),
            (Tier::Full, 2),
            (Tier::All, 2),
            (Tier::All, 6),
        ] {
            let mut schedule = schedule(tier, &[], cores);
            while schedule.start_extra().is_some() {}
            while let Some(oldest) = schedule.running.first().copied() {
                let running = &schedule.running;
                assert!(running.len() == 1 || !running.iter().any(Suite::runs_alone));
                for other in &running[1..] {
                    assert!(other.resource.is_none() || other.resource != oldest.resource);
                    assert!(!other.kind.waits_for(oldest.kind), "{}", other.name);
                    assert!(!oldest.kind.waits_for(other.kind), "{}", other.name);
                }
                schedule.end(oldest.name, Outcome::Passed);
                while schedule.start_extra().is_some() {}
            }
            assert!(schedule.waiting.is_empty());
        }
    }
}
