//! The rules for upgrades: one minor version at a time, and never back to an older minor version, because the
//! format on disk may have changed.

use mainstay_operator_api::MainstayClusterSpec;

use crate::record::{Record, Release};
use crate::step::Step;
use crate::view::ClusterView;

/// If the version in the spec is refused: the last accepted version, which members run instead.
pub(crate) fn fallback_release(
    spec: &MainstayClusterSpec,
    record: Option<&Record>,
) -> Option<Release> {
    let record = record?;
    let running = record.version.as_deref()?;
    refusal(running, &spec.version)?;
    // Records of older operators do not contain the accepted release.
    let accepted = record.accepted_release.clone();
    Some(accepted.unwrap_or_else(|| Release {
        version: running.to_owned(),
        digest: spec.image.digest.clone(),
    }))
}

/// Records a new version before any pod is rendered with it.
pub(crate) fn record_release(view: &ClusterView<'_>) -> Option<Step> {
    let release = Some(Release::of(&view.observed.spec));
    let is_recorded = view.record()?.accepted_release == release;
    (!is_recorded && why_refused(view).is_none())
        .then(|| view.update_record(|record| record.accepted_release = release))
}

/// Why the members cannot be changed to the version in the spec. `None` if they can, or if that version or the running one
/// does not have the form `major.minor.patch`.
pub(crate) fn why_refused(view: &ClusterView<'_>) -> Option<String> {
    refusal(
        view.record()?.version.as_deref()?,
        &view.observed.spec.version,
    )
}

fn refusal(running: &str, requested: &str) -> Option<String> {
    let (from, to) = (parse(running)?, parse(requested)?);
    let reason = if to.0 != from.0 {
        "for another major version, restore a backup into a new cluster"
    } else if to.1 < from.1 {
        "a downgrade to an earlier minor version is not possible, because the format on disk may have changed"
    } else if to.1 > from.1 + 1 {
        "upgrade by one minor version at a time"
    } else {
        return None;
    };
    Some(format!(
        "version {requested} cannot follow {running}: {reason}"
    ))
}

fn parse(text: &str) -> Option<(u64, u64)> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let mut parts = text.splitn(3, '.');
    let major = parts.next()?.parse().ok()?;
    let minor = parts
        .next()?
        .parse()
        .ok()
        .filter(|minor| *minor < u64::MAX)?;
    parts.next()?;
    Some((major, minor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_parsed_or_ignored() {
        assert_eq!(parse("1.2.3"), Some((1, 2)));
        assert_eq!(parse("v0.10.0-rc.1"), Some((0, 10)));
        for invalid in ["dev", "1.2", "1.x.3", ""] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
