//! Cron schedules, in UTC.

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions};
use jiff::Timestamp;

/// A parsed cron schedule.
#[derive(Debug)]
pub struct Calendar(Crontab);

impl Calendar {
    /// Accepts five cron fields, or `@hourly`, `@daily`, `@weekly` or `@monthly`.
    pub fn parse(text: &str) -> Result<Calendar, String> {
        let fields = match text {
            "@hourly" => "0 * * * *",
            "@daily" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            fields => fields,
        };
        let mut options = ParseOptions::default();
        options.fallback_timezone_option = FallbackTimezoneOption::UTC;
        let parsed = cronexpr::parse_crontab_with(fields, options);
        parsed.map(Calendar).map_err(|error| error.to_string())
    }

    /// The first scheduled time after `since`. `None` for a schedule that never matches, such as 30 February.
    pub fn after(&self, since: Timestamp) -> Option<Timestamp> {
        let found = self.0.find_next(since);
        found.ok().map(|time| time.timestamp())
    }
}
