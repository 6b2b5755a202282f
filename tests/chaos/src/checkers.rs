//! Runs all checkers of `mainstay-model` on one history.

use std::time::Instant;

use mainstay_model::{
    History, Rule, Timeline, Violation, guided, lease, ownership, real_time::SeenRevisions, watch,
    wgl,
};

use crate::tally::Tally;

/// The result of one checker.
#[derive(Debug)]
pub struct Check {
    pub name: &'static str,
    pub violations: Vec<Violation>,
}

/// Runs all checkers. If the members' event logs contradict each other, only the first checker can
/// run.
#[must_use]
pub fn run(history: &History) -> Vec<Check> {
    run_with_notes(history, &mut Tally::quiet())
}

fn run_with_notes(history: &History, tally: &mut Tally) -> Vec<Check> {
    let check = |name, violations| Check { name, violations };
    let guided = check("revision-guided linearizability", guided::check(history));
    let Ok(timeline) = Timeline::build(&history.members) else {
        return vec![guided];
    };
    let seen = SeenRevisions::new(history);
    let ownership = ownership::assign(history, &timeline, &seen);
    let windows = wgl::windows(history, &timeline, &ownership);
    let (window_count, expiry_count) = (windows.len(), ownership.expiries.len());
    tally.note(format!(
        "{window_count} windows searched, {expiry_count} lease expiries observed"
    ));
    let search_violations = windows.iter().filter_map(|window| wgl::check(window).err());
    let leases = lease::check(history, &timeline, &ownership, &seen);
    vec![
        guided,
        check("linearizability by search", search_violations.collect()),
        check("nine watch validators", watch::check(history, &timeline)),
        check("leases", leases),
    ]
}

/// Checks a history, prints the results and returns all violations. Violations of the `excused`
/// rules are printed but do not count.
pub fn report(history: &History, excused: &[Rule], tally: &mut Tally) -> Vec<Violation> {
    tally.note(summary(history));
    let start = Instant::now();
    let checks = run_with_notes(history, tally);
    tally.note(format!("checked in {:.1} s", start.elapsed().as_secs_f64()));
    let mut violations = Vec::new();
    for mut check in checks {
        let found = &mut check.violations;
        let defects = found.extract_if(.., |violation| excused.contains(&violation.rule));
        defects.for_each(|defect| tally.note(format!("not counted: {defect}")));
        tally.check(check.name, &check.violations);
        violations.extend(check.violations);
    }
    violations
}

fn summary(history: &History) -> String {
    let operations = &history.operations;
    let answered = history.answered().count();
    let unknown = operations.iter().filter(|op| op.is_unknown()).count();
    let failed = operations.len() - answered - unknown;
    let revisions = history.members.iter().map(|log| log.through).max();
    let replies = history.watchers.iter().flat_map(|watcher| &watcher.replies);
    let (mut events, mut progress) = (0, 0);
    for reply in replies {
        events += reply.events.len();
        progress += usize::from(reply.is_progress());
    }
    format!(
        "{} operations ({answered} answered, {unknown} unknown, {failed} failed), {} revisions, {} \
         watches with {events} events and {progress} progress responses, {} faults",
        operations.len(),
        revisions.unwrap_or(1),
        history.watchers.len(),
        history.faults.len()
    )
}
