//! Decides when a schedule starts its next backup.

use jiff::Timestamp;
use mainstay_operator_plan::Calendar;

/// What a schedule must do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleAction {
    /// Wait until this time. `None` if the schedule never matches again.
    Wait(Option<Timestamp>),
    /// Start the backup that was due at this time.
    Start(Timestamp),
    /// A backup has been due since this time, but the previous one is still running.
    Blocked(Timestamp),
}

/// `since` is the time when the last backup started, or when the schedule was created. If several backups were missed,
/// only one is started.
pub fn next_action(
    calendar: &Calendar,
    since: Timestamp,
    now: Timestamp,
    is_backup_running: bool,
) -> ScheduleAction {
    match calendar.after(since) {
        Some(due) if due <= now && is_backup_running => ScheduleAction::Blocked(due),
        Some(due) if due <= now => ScheduleAction::Start(due),
        next => ScheduleAction::Wait(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    #[test]
    fn schedules_are_cron_expressions_in_utc() {
        let since = at("2026-01-31T22:15:30Z");
        for (schedule, due) in [
            ("@hourly", "2026-01-31T23:00:00Z"),
            ("@daily", "2026-02-01T00:00:00Z"),
            // The first of February 2026 is a Sunday.
            ("@weekly", "2026-02-01T00:00:00Z"),
            ("@monthly", "2026-02-01T00:00:00Z"),
            ("30 4 * * *", "2026-02-01T04:30:00Z"),
            ("*/10 * * * *", "2026-01-31T22:20:00Z"),
            ("* * * * *", "2026-01-31T22:16:00Z"),
            ("0 3 * * MON-FRI", "2026-02-02T03:00:00Z"),
            ("0 0 29 2 *", "2028-02-29T00:00:00Z"),
        ] {
            let calendar = Calendar::parse(schedule).unwrap();
            assert_eq!(calendar.after(since), Some(at(due)), "{schedule}");
        }
    }

    #[test]
    fn invalid_schedules_are_refused_with_a_message() {
        for wrong in ["61 * * * *", "* * * *", "a b c d e", "@never", ""] {
            let message = Calendar::parse(wrong).unwrap_err();
            assert!(!message.is_empty(), "{wrong}");
        }
    }

    #[test]
    fn after_missed_backups_only_one_is_started() {
        let hourly = Calendar::parse("@hourly").unwrap();
        let last = at("2026-01-01T00:00:05Z");
        let next_action = |now, running| next_action(&hourly, last, at(now), running);
        let due = at("2026-01-01T01:00:00Z");
        assert_eq!(
            next_action("2026-01-01T00:59:59Z", false),
            ScheduleAction::Wait(Some(due))
        );
        assert_eq!(
            next_action("2026-01-01T01:00:00Z", false),
            ScheduleAction::Start(due)
        );
        // Six backups have been due since the last one, but only one is started. The next one is due at the next full hour.
        let late = "2026-01-01T06:30:00Z";
        assert_eq!(next_action(late, false), ScheduleAction::Start(due));
        let next = super::next_action(&hourly, at(late), at(late), false);
        assert_eq!(next, ScheduleAction::Wait(Some(at("2026-01-01T07:00:00Z"))));
    }

    #[test]
    fn two_backups_never_run_at_the_same_time() {
        let hourly = Calendar::parse("@hourly").unwrap();
        let last = at("2026-01-01T00:00:05Z");
        let next_action = |now| next_action(&hourly, last, at(now), true);
        let due = at("2026-01-01T01:00:00Z");
        assert_eq!(
            next_action("2026-01-01T00:10:00Z"),
            ScheduleAction::Wait(Some(due))
        );
        assert_eq!(
            next_action("2026-01-01T02:10:00Z"),
            ScheduleAction::Blocked(due)
        );
    }
}
