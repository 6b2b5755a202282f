//! The maintenance window. Work that interrupts healthy members waits for it; repairs do not.

use jiff::{SignedDuration, Timestamp};
use mainstay_operator_api::maintenance::MaintenanceWindow;

use crate::alarm;
use crate::calendar::Calendar;
use crate::view::ClusterView;

/// Why healthy members must not be interrupted now. `None` if the window is open, if the spec has no window, or if the store
/// was full recently.
pub(crate) fn why_closed(view: &ClusterView<'_>) -> Option<String> {
    let window = view.observed.spec.maintenance_window.as_ref()?;
    if alarm::was_full_recently(view) {
        return None;
    }
    match window_start(window, view.now()) {
        Ok(Some(at)) if at <= view.now() => None,
        Ok(Some(at)) => Some(format!(
            "the maintenance window opens at {}",
            at.strftime("%Y-%m-%d %H:%M UTC")
        )),
        Ok(None) | Err(_) => why_invalid(view),
    }
}

/// Why the window of the spec can never open.
pub(crate) fn why_invalid(view: &ClusterView<'_>) -> Option<String> {
    let window = view.observed.spec.maintenance_window.as_ref()?;
    let schedule = &window.schedule;
    match window_start(window, view.now()) {
        Ok(Some(_)) => None,
        Ok(None) => Some(format!(
            "the maintenance window never opens: correct spec.maintenanceWindow.schedule, which is {schedule:?}"
        )),
        Err(error) => Some(format!(
            "spec.maintenanceWindow.schedule cannot be read: {error}"
        )),
    }
}

/// The start of the window that is open now. If none is open, the start of the next window.
fn window_start(window: &MaintenanceWindow, now: Timestamp) -> Result<Option<Timestamp>, String> {
    let calendar = Calendar::parse(&window.schedule)?;
    let duration = SignedDuration::from_mins(window.duration_minutes.into());
    let since = now.checked_sub(duration).unwrap_or(now);
    Ok(calendar.after(since))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_open_for_its_duration() {
        let window = |schedule: &str| MaintenanceWindow {
            schedule: schedule.to_owned(),
            duration_minutes: 90,
        };
        let opening = |now: &str| window_start(&window("0 23 * * 6"), now.parse().unwrap());
        let saturday = |day: u8| format!("2026-01-{day:02}T23:00:00Z").parse().unwrap();
        assert_eq!(opening("2026-01-03T22:59:00Z"), Ok(Some(saturday(3))));
        assert_eq!(opening("2026-01-03T23:00:00Z"), Ok(Some(saturday(3))));
        assert_eq!(opening("2026-01-04T00:29:59Z"), Ok(Some(saturday(3))));
        assert_eq!(opening("2026-01-04T00:30:00Z"), Ok(Some(saturday(10))));
        let now = "2026-01-04T00:30:00Z".parse().unwrap();
        assert_eq!(window_start(&window("0 0 30 2 *"), now), Ok(None));
        assert!(window_start(&window("0 99 * * *"), now).is_err());
    }
}
