//! Parses the sizes and times in our own flags. The flags that a member shares with etcd follow Go's rules.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result};
use jiff::{Span, SpanRelativeTo};
use parse_size::parse_size;

/// A number with an optional unit, such as `500`, `1.5GiB` or `2GB`. `None` for anything else, and for an overflow.
pub fn quantity(text: &str) -> Option<i64> {
    parse_size(text).ok()?.try_into().ok()
}

/// The parser of a flag that takes a [`quantity`] of bytes.
pub fn bytes(text: &str) -> Result<u64> {
    parse_size(text)
        .ok()
        .context("expected a number, such as 500, 64MiB or 2GB")
}

/// Parses a time such as `5s`, `36h` or `30d`.
pub fn duration(text: &str) -> Result<Duration> {
    Some(duration_or_zero(text)?)
        .filter(|duration| !duration.is_zero())
        .context("it must be longer than zero")
}

fn duration_or_zero(text: &str) -> Result<Duration> {
    let span: Span = text
        .parse()
        .ok()
        .context("expected a number with a unit, such as 5s, 36h or 30d")?;
    let duration = Duration::try_from(span.to_duration(SpanRelativeTo::days_are_24_hours())?);
    duration.ok().context("it must be longer than zero")
}

/// The parser of a flag `--seconds`. It takes `5` and `5s`.
pub fn seconds(range: RangeInclusive<u64>) -> impl Fn(&str) -> Result<u64> + Clone {
    move |text| {
        let with_unit = || {
            let time = duration_or_zero(text).ok()?;
            (time.subsec_nanos() == 0).then_some(time.as_secs())
        };
        let (least, most) = (range.start(), range.end());
        (text.parse().ok().or_else(with_unit))
            .filter(|seconds| range.contains(seconds))
            .with_context(|| {
                format!("expected whole seconds from {least} to {most}, such as 5 or 5s")
            })
    }
}

#[test]
fn a_quantity_has_a_decimal_or_binary_unit() {
    let parsed = ["0", "2GB", "64 MiB", "1.5Gi"].map(quantity);
    assert_eq!(parsed, [0, 2_000_000_000, 64 << 20, 3 << 29].map(Some));
    for text in ["", "-1", "1,5GiB", "GiB", "5 apples", "99999999999GiB"] {
        assert_eq!(quantity(text), None, "{text}");
    }
}

#[test]
fn seconds_are_whole_and_may_have_a_unit() {
    let parse = |text| seconds(0..=60)(text).ok();
    assert_eq!(["5", "5s", "1m", "0s"].map(parse), [5, 5, 60, 0].map(Some));
    assert_eq!(["61", "2m", "500ms", "-1s", ""].map(parse), [None; 5]);
}
