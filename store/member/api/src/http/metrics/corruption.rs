//! Results of the checks that compare the data of the members.

use crate::context::Context;
use crate::metrics::MetricsText;

pub fn write(context: &Context, text: &mut MetricsText) {
    let counts = &context.node.corruption().counts;
    let mut checks = text.counter(
        "mainstay_corruption_checks_total",
        "Comparisons of the members' data that this member made, by check and result.",
    );
    for ((check, result), count) in counts.results() {
        checks.labelled(&[("check", check), ("result", result)], count);
    }
    let mut skipped = text.counter(
        "mainstay_corruption_check_skipped_members_total",
        "Members whose data could not be compared, by check and reason.",
    );
    for ((check, reason), count) in counts.skipped() {
        skipped.labelled(&[("check", check), ("reason", reason)], count);
    }
}
