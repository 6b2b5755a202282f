//! Remembers whether the recent steps of one cluster succeeded.
//!
//! The write of an object can fail in two ways: a policy of the API server refuses it, or another controller reverts it. In
//! both cases the planner does its other work first, so that failed members are still replaced. The operator keeps the
//! results only in memory: after a restart it tries again.

use mainstay_operator_api::condition::Reason;

use crate::observed::{Observed, Problem};
use crate::step::{ObjectGroup, Step};

/// If the same step has the same outcome this many times in a row, its objects are postponed: other work no longer waits for
/// them.
const ATTEMPTS: u32 = 3;

/// A budget refuses evictions during every drain, and until Kubernetes has counted a new pod. So the status reports a refusal
/// only after this many attempts.
const EVICTION_ATTEMPTS: u32 = 20;

/// The results of the recent steps of one cluster.
#[derive(Clone, Debug, Default)]
pub struct StepResults {
    /// The generation of the spec for which the steps were planned.
    generation: i64,
    /// The last step, and how many times in a row it has had the same outcome.
    last: Option<(Step, u32)>,
    /// Why the last step failed. `None` if it succeeded.
    failure: Option<Problem>,
    /// Objects for which other work does not wait, and why. Sorted by the last attempt, the oldest first.
    postponed: Vec<(ObjectGroup, Problem)>,
}

impl StepResults {
    /// Forgets results that are outdated, then adds the others to the input of the planner.
    pub fn add_to(&mut self, observed: &mut Observed) {
        // A new spec may have corrected the postponed objects, so the operator tries to write them again immediately.
        if self.generation != observed.cluster.generation {
            self.generation = observed.cluster.generation;
            (self.last, self.failure) = (None, None);
            self.postponed.clear();
        }
        self.postponed.retain(|(objects, _)| match objects {
            ObjectGroup::Part(part) => observed.drift.contains(part),
            ObjectGroup::Secrets(_) => true,
        });
        let postponed = self.postponed.iter();
        observed.postponed = postponed.map(|(objects, _)| *objects).collect();
        let problems = self.postponed.iter().map(|(_, problem)| problem);
        let attempts = self.last.as_ref().map_or(0, |(_, count)| *count);
        let failure = self.failure.iter().filter(|failure| {
            failure.reason != Reason::EvictionRefused || attempts >= EVICTION_ATTEMPTS
        });
        for problem in problems.chain(failure) {
            if !observed.problems.contains(problem) {
                observed.problems.push(problem.clone());
            }
        }
    }

    /// Records a step that was carried out. Returns how many times in a row the step has had this outcome.
    pub fn record(&mut self, step: &Step, outcome: Result<(), Problem>) -> u32 {
        let is_same_outcome = self.failure.is_some() == outcome.is_err();
        let count = match &self.last {
            Some((last, count)) if last == step && is_same_outcome => count.saturating_add(1),
            _ => 1,
        };
        self.last = Some((step.clone(), count));
        self.failure = outcome.err();
        for objects in step.optional_objects() {
            let index = self
                .postponed
                .iter()
                .position(|(postponed, _)| *postponed == objects);
            let was_postponed = index.map(|index| self.postponed.remove(index)).is_some();
            let fails_again = was_postponed && self.failure.is_some();
            if count >= ATTEMPTS || fails_again {
                let failure = self.failure.clone();
                let problem = failure.unwrap_or_else(|| reverted_write_problem(objects));
                self.postponed.push((objects, problem));
            }
        }
        count
    }

    /// Records that the planner wants no step. Forgets the last failure, unless a volume could not grow. Stops postponing
    /// the writes of Secrets. The other objects stay postponed, because they may still differ from the spec.
    pub fn record_idle(&mut self) {
        let can_forget = |failure: &mut Problem| failure.reason != Reason::GrowthRefused;
        if self.failure.take_if(can_forget).is_some() {
            // Reset the count too. Otherwise `Self::record` would treat the counted failures as successes.
            self.last = None;
        }
        self.postponed
            .retain(|(objects, _)| matches!(objects, ObjectGroup::Part(_)));
    }
}

fn reverted_write_problem(objects: ObjectGroup) -> Problem {
    let message = format!(
        "the operator has written {objects} several times, but the result still differs from the spec: another controller or a \
         person seems to change it back"
    );
    Problem {
        reason: Reason::ApplyFailed,
        message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::Part;

    #[test]
    fn forgotten_failures_do_not_count_as_repetitions() {
        let (mut results, step) = (StepResults::default(), Step::Apply(vec![Part::Workload]));
        let failure = Problem {
            reason: Reason::ApplyFailed,
            message: String::new(),
        };
        assert_eq!(results.record(&step, Err(failure.clone())), 1);
        assert_eq!(results.record(&step, Err(failure)), 2);
        results.record_idle();
        assert_eq!(results.record(&step, Ok(())), 1);
    }
}
