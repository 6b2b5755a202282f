//! Whether an earlier version can read the data of a cluster. See `docs/internals/formats.md#format-versions`.

use super::{Series, parse};
use crate::view::ClusterView;

/// Each format after the first, and the first series of which every build knows it. The last builds of 0.1 know format 2,
/// but their version does not say so.
const FORMATS: [(u32, Series); 3] = [
    (2, Series { major: 0, minor: 2 }),
    (3, Series { major: 0, minor: 2 }),
    (4, Series { major: 0, minor: 3 }),
];

/// The newest format that a member reports.
pub(super) fn in_use(view: &ClusterView<'_>) -> Option<u32> {
    let statuses = view.members()?.status.values();
    statuses.filter_map(|status| status.format).max()
}

/// Names a format that the cluster uses and that `earlier` may lack.
pub(super) fn newer_in_use(view: &ClusterView<'_>, earlier: Series) -> Option<String> {
    let used = in_use(view)?;
    let formats = FORMATS.iter().filter(|(_, since)| *since <= earlier);
    let known = formats.map(|(format, _)| *format).max().unwrap_or(1);
    (used > known && !serves_with(view, earlier)).then(|| {
        format!(
            "the cluster uses format {used}, and the earlier version may know only format {known}. Stores need format 2, \
             even after they are deleted. A standby needs format 3, even after it has opened, and format 4 after a refill \
             or a forced opening"
        )
    })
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
