//! Whether an earlier version can read the data of a cluster. See `docs/internals/format-versions.md`.

use super::{Series, parse};
use crate::view::ClusterView;

/// Each format after the first, and the first series of which every build knows it. The last builds of 0.1 know format 2,
/// but their version does not say so.
const FORMATS: [(u32, Series); 1] = [(2, Series { major: 0, minor: 2 })];

/// Names a format that the cluster uses and that `earlier` may lack.
pub(super) fn newer_in_use(view: &ClusterView<'_>, earlier: Series) -> Option<String> {
    let statuses = view.members()?.status.values();
    let used = statuses.filter_map(|status| status.format).max()?;
    let formats = FORMATS.iter().filter(|(_, since)| *since <= earlier);
    let known = formats.map(|(format, _)| *format).max().unwrap_or(1);
    (used > known && !serves_with(view, earlier)).then(|| {
        format!(
            "the cluster uses format {used}, and the earlier version may know only format {known}. Stores need format 2, \
             even after they are deleted"
        )
    })
}

/// Why the operator cannot tell whether `earlier` can read the data. One member's report is not enough, because that
/// member may be behind.
pub(super) fn why_unknown(view: &ClusterView<'_>, earlier: Series) -> Option<String> {
    if serves_with(view, earlier) {
        return None;
    }
    let cause = match view.confirmed_members() {
        None => "no quorum of members answers".to_owned(),
        Some(members) => {
            let format = |id| view.status(id).and_then(|status| status.format);
            let mut list = members.list.iter();
            let silent = list.find(|member| format(member.id).is_none())?;
            match view.ordinal(silent) {
                Some(ordinal) => format!(
                    "{} does not report it",
                    view.observed.cluster.member(ordinal)
                ),
                None => format!("member {:x} does not report it", silent.id),
            }
        }
    };
    Some(format!(
        "the operator cannot tell which format the cluster uses, because {cause}. It goes back when all members report a \
         format that the earlier version knows"
    ))
}

/// Whether a voter of this series serves. That proves that the series can read the data.
fn serves_with(view: &ClusterView<'_>, series: Series) -> bool {
    view.voters().into_iter().any(|member| {
        let status = view.status(member.id);
        let release = status.and_then(|status| status.release.as_deref());
        release.and_then(parse) == Some(series) && view.serves(member)
    })
}
