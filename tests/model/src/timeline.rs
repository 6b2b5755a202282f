//! The timeline of a run: the events of every revision, on which all members agree.

use crate::{
    history::MemberLog,
    key_value::Event,
    state::State,
    violation::{Rule, Violation},
};

/// The first revision that can hold an event: an empty store is at 1.
pub const FIRST_REVISION: i64 = 2;

/// All events from revision 2 on, without a gap. Every event has the previous value that the model
/// computes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    revisions: Vec<Vec<Event>>,
}

impl Timeline {
    /// Merges the logs of the members.
    ///
    /// # Errors
    /// Returns violations of [`Rule::Timeline`] if no log begins at the first revision, a log has a gap, the
    /// revisions in a log decrease, two logs differ, or an event contradicts the events before it.
    pub fn build(logs: &[MemberLog]) -> Result<Timeline, Vec<Violation>> {
        let base = logs
            .iter()
            .filter(|log| log.from <= FIRST_REVISION)
            .max_by_key(|log| log.through)
            .ok_or_else(|| vec![violation("no member has a log that begins at revision 2")])?;
        let mut found = Vec::new();
        let revisions = by_revision(base, &mut found);
        for log in logs {
            let other = by_revision(log, &mut found);
            if let Some(violation) = first_difference(base, &revisions, log, &other) {
                found.push(violation);
            }
        }
        if !found.is_empty() {
            return Err(found);
        }
        Timeline::from_revisions(revisions)
    }

    /// Checks every event against the state before it and fills in the previous values.
    fn from_revisions(mut revisions: Vec<Vec<Event>>) -> Result<Timeline, Vec<Violation>> {
        let mut state = State::default();
        let mut found = Vec::new();
        for (revision, events) in (FIRST_REVISION..).zip(&mut revisions) {
            // Events of one revision touch different keys, so the state before the revision is
            // right for each of them.
            for event in events.iter_mut() {
                match state.expected(event, revision) {
                    Some(expected) if expected.without_prev() == event.without_prev() => {
                        *event = expected;
                    }
                    expected => found.push(violation(format!(
                        "revision {revision} has {:?}, but after revision {} it must be {:?}",
                        event.without_prev(),
                        revision - 1,
                        expected.map(|event| event.without_prev())
                    ))),
                }
            }
            state.advance(events);
        }
        if found.is_empty() {
            Ok(Timeline { revisions })
        } else {
            Err(found)
        }
    }

    /// The newest revision; 1 if nothing was ever written.
    #[must_use]
    pub fn last(&self) -> i64 {
        FIRST_REVISION - 1 + self.revisions.len() as i64
    }

    /// The events of one revision in their order; none if there is no such revision.
    #[must_use]
    pub fn at(&self, revision: i64) -> &[Event] {
        usize::try_from(revision - FIRST_REVISION)
            .ok()
            .and_then(|index| self.revisions.get(index))
            .map_or(&[], Vec::as_slice)
    }

    /// All events with `from <= revision <= through`, in order.
    pub fn between(&self, from: i64, through: i64) -> impl Iterator<Item = &Event> {
        let first = from.max(FIRST_REVISION);
        (first..=through.min(self.last())).flat_map(|revision| self.at(revision))
    }
}

/// Splits a log into revisions. Adds a violation to `found` if a revision is missing or out of order.
fn by_revision(log: &MemberLog, found: &mut Vec<Violation>) -> Vec<Vec<Event>> {
    let from = log.from.max(FIRST_REVISION);
    let through = log.through;
    let length = usize::try_from(through - from + 1).unwrap_or(0);
    let mut revisions = vec![Vec::new(); length];
    let mut latest = from;
    for event in &log.events {
        let revision = event.revision();
        if revision < latest {
            let problem = format!("{log} reports revision {revision} after revision {latest}");
            found.push(violation(problem));
            return revisions;
        }
        latest = revision;
        match revisions.get_mut((revision - from) as usize) {
            Some(events) => events.push(event.without_prev()),
            None => found.push(violation(format!(
                "{log} reports revision {revision}, but its log ends at {through}"
            ))),
        }
    }
    if let Some(gap) = revisions.iter().position(Vec::is_empty) {
        let revision = from + gap as i64;
        found.push(violation(format!(
            "{log} reports no event at revision {revision}, but its log continues to {through}"
        )));
    }
    revisions
}

fn first_difference(
    base: &MemberLog,
    revisions: &[Vec<Event>],
    log: &MemberLog,
    other: &[Vec<Event>],
) -> Option<Violation> {
    let from = log.from.max(FIRST_REVISION);
    let skipped = usize::try_from(from - FIRST_REVISION).unwrap_or(usize::MAX);
    let pairs = revisions.iter().skip(skipped).zip(other);
    let mut pairs = (from..).zip(pairs);
    let (revision, (ours, theirs)) = pairs.find(|(_, (ours, theirs))| ours != theirs)?;
    Some(violation(format!(
        "members disagree at revision {revision}: {base} reports {ours:?}, {log} reports {theirs:?}"
    )))
}

fn violation(message: impl Into<String>) -> Violation {
    Violation::new(Rule::Timeline, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    /// Changes valid logs with `mutate`, and asserts that they are refused with this reason.
    fn assert_refused(reason: &str, mutate: impl FnOnce(&mut [MemberLog])) {
        let mut logs = samples::good().members;
        mutate(&mut logs);
        let violations = Timeline::build(&logs).unwrap_err();
        let mut rules = violations.iter().map(|violation| violation.rule);
        assert!(rules.all(|rule| rule == Rule::Timeline), "{violations:?}");
        let message = &violations[0].message;
        assert!(message.contains(reason), "{message}");
    }

    #[test]
    fn logs_that_agree_give_a_timeline() {
        let timeline = Timeline::build(&samples::good().members).unwrap();
        assert_eq!(timeline.last(), samples::LAST_REVISION);
        assert_eq!(timeline.at(1), []);
        assert_eq!(timeline.at(timeline.last() + 1), []);
    }

    #[test]
    fn the_message_names_the_members_that_differ() {
        assert_refused("disagree at revision 4: member", |logs| {
            logs[1].events[2].kv.value = "other".into();
        });
    }

    #[test]
    fn gaps_decreasing_revisions_and_a_missing_start_are_found() {
        assert_refused("no event at revision 6", |logs| {
            logs[2].events.remove(5);
        });
        assert_refused("reports revision 2 after revision 3", |logs| {
            logs[0].events.swap(0, 1);
        });
        assert_refused("begins at revision 2", |logs| {
            logs.iter_mut().for_each(|log| log.from = 5);
        });
    }

    #[test]
    fn an_entry_applied_twice_is_found_even_if_all_members_agree() {
        assert_refused("revision 3 has", |logs| {
            for log in logs {
                log.events[1].kv.version += 1;
            }
        });
    }
}
