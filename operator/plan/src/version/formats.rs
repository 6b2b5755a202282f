//! Whether an earlier version can read the data of a cluster. See `docs/internals/formats.md#format-versions`.

use super::releases::{OLDEST_SUPPORTED, Series, parse};
use crate::view::ClusterView;

/// Formats, each with the first series that knows it. No cluster goes back to a series before the first row.
const FORMATS: [(u32, Series); 1] = [(4, OLDEST_SUPPORTED)];

/// The newest format that a member reports.
pub(super) fn in_use(view: &ClusterView<'_>) -> Option<u32> {
    let statuses = view.members()?.status.values();
    statuses.filter_map(|status| status.format).max()
}

/// Names a format that the cluster uses and that `earlier` may lack.
pub(super) fn newer_in_use(view: &ClusterView<'_>, earlier: Series) -> Option<String> {
    let used = in_use(view).filter(|_| !serves_with(view, earlier))?;
    let formats = FORMATS.iter().filter(|(_, since)| *since <= earlier);
    match formats.map(|(format, _)| *format).max() {
        None => Some("the earlier version is too old to go back to".to_owned()),
        Some(known) => (used > known).then(|| {
            format!(
                "the cluster uses format {used}, and the earlier version knows only format {known}"
            )
        }),
    }
}

/// Why the operator cannot tell whether `earlier` can read the data. It needs the report of the leader, because a follower
/// may be behind. It needs no other report: a member that crashes is a common reason to go back.
pub(super) fn why_unknown(view: &ClusterView<'_>, earlier: Series) -> Option<String> {
    let leader = view.confirmed_members().and(view.leader());
    let format = leader.and_then(|id| view.status(id)?.format);
    (format.is_none() && !serves_with(view, earlier)).then(|| {
        "the operator cannot tell which format the cluster uses until a leader with a quorum reports it".to_owned()
    })
}

/// Whether a voter of this series serves. That proves that the series can read the data.
pub(super) fn serves_with(view: &ClusterView<'_>, series: Series) -> bool {
    view.voters().into_iter().any(|member| {
        let status = view.status(member.id);
        let release = status.and_then(|status| status.release.as_deref());
        release.and_then(parse) == Some(series) && view.serves(member)
    })
}
