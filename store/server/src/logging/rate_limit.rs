//! Limits the rate of log lines. This is the only limit: code that logs needs none of its own.
//!
//! Each kind of line has its own allowance, so a flood of one kind does not hide another kind. A
//! kind is a place in the code, together with the text of the field `limit` or `reason`.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata};

/// A kind may write this many lines at once.
pub const BURST_LINES: u32 = 100;
/// After that, a kind may write one line in this time.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// The text of these fields divides the lines of one place into kinds.
const KIND_FIELDS: [&str; 2] = ["limit", "reason"];
/// Largest number of kinds of one place. A reason can contain text of a client, so there could be
/// any number of them. Further kinds share one allowance.
const KINDS_MAX: usize = 32;
/// Only the start of a long text decides the kind.
const KIND_BYTES: usize = 64;

/// The allowances of all kinds that were logged recently.
#[derive(Default)]
pub struct RateLimit {
    places: HashMap<Identifier, HashMap<String, Allowance>>,
}

struct Allowance {
    place: &'static Metadata<'static>,
    /// The time at which the kind may write a whole burst again.
    full_at: Instant,
    left_out: u64,
    /// The message of the first line that was left out.
    message: String,
}

/// The lines of one kind that were left out since the last report.
pub struct LeftOut {
    pub place: &'static Metadata<'static>,
    pub message: String,
    pub kind: String,
    pub lines: u64,
}

/// The text that divides the lines of one place into kinds. Formats no field, so a line that is
/// left out costs little.
pub fn kind_of(event: &Event<'_>) -> String {
    struct Kind(String);

    impl Visit for Kind {
        fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}

        fn record_str(&mut self, field: &Field, value: &str) {
            if self.0.is_empty() && KIND_FIELDS.contains(&field.name()) {
                let start = value.get(..value.floor_char_boundary(KIND_BYTES));
                self.0.push_str(start.unwrap_or_default());
            }
        }
    }

    let mut kind = Kind(String::new());
    event.record(&mut kind);
    kind.0
}

impl RateLimit {
    /// Whether a line may be written now. Otherwise it is counted as left out.
    pub fn admit(
        &mut self,
        place: &'static Metadata<'static>,
        mut kind: String,
        now: Instant,
        message: impl FnOnce() -> String,
    ) -> bool {
        // People turn this on to see each request.
        if *place.level() == tracing::Level::DEBUG && place.target().ends_with("::request_log") {
            return true;
        }
        let kinds = self.places.entry(place.callsite()).or_default();
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(&kind) {
            kind.clear();
        }
        let allowance = kinds.entry(kind).or_insert_with(|| Allowance {
            place,
            full_at: now,
            left_out: 0,
            message: String::new(),
        });
        let full_at = allowance.full_at.max(now) + LINE_INTERVAL;
        if full_at <= now + LINE_INTERVAL * BURST_LINES {
            allowance.full_at = full_at;
            return true;
        }
        if allowance.left_out == 0 {
            allowance.message = message();
        }
        allowance.left_out += 1;
        false
    }

    /// Returns what was left out since the last call, and forgets the kinds that are quiet again.
    pub fn take_left_out(&mut self, now: Instant) -> Vec<LeftOut> {
        let mut reports = Vec::new();
        for kinds in self.places.values_mut() {
            kinds.retain(|kind, allowance| {
                if allowance.left_out > 0 {
                    reports.push(LeftOut {
                        place: allowance.place,
                        message: std::mem::take(&mut allowance.message),
                        kind: kind.clone(),
                        lines: std::mem::take(&mut allowance.left_out),
                    });
                }
                allowance.full_at > now
            });
        }
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place() -> &'static Metadata<'static> {
        let make_span = || tracing::info_span!("place").metadata();
        tracing::subscriber::with_default(tracing_subscriber::registry(), make_span).unwrap()
    }

    fn admitted(limit: &mut RateLimit, kind: &str, now: Instant, lines: u32) -> u32 {
        let place = place();
        let admit = |_| u32::from(limit.admit(place, kind.to_owned(), now, String::new));
        (0..lines).map(admit).sum()
    }

    #[test]
    fn the_allowance_returns_with_time() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        assert_eq!(admitted(&mut limit, "", start, 1000), BURST_LINES);
        assert_eq!(admitted(&mut limit, "", start + 3 * LINE_INTERVAL, 10), 3);
        let reports = limit.take_left_out(start + 3 * LINE_INTERVAL);
        let lines: Vec<u64> = reports.iter().map(|report| report.lines).collect();
        assert_eq!(lines, [u64::from(1000 - BURST_LINES + 7)]);
        assert_eq!(admitted(&mut limit, "", start + 3 * LINE_INTERVAL, 1), 0);
        let next_day = start + Duration::from_secs(86_400);
        assert_eq!(admitted(&mut limit, "", next_day, 1000), BURST_LINES);
    }

    #[test]
    fn changing_reasons_do_not_escape_the_limit() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        let admit = |number: u32| admitted(&mut limit, &number.to_string(), start, 1);
        let written: u32 = (0..1000).map(admit).sum();
        assert_eq!(written, KINDS_MAX as u32 + BURST_LINES);
        limit.take_left_out(start + LINE_INTERVAL * BURST_LINES);
        assert!(limit.places.values().all(HashMap::is_empty));
    }
}
