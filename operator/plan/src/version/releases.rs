//! The releases that this operator knows. Patch versions and pre-releases belong to the release of their minor version.

/// A version without its patch number: the major and the minor number.
pub(super) type Series = (u64, u64);

/// The oldest first. The members of a release work only beside those of its neighbours in this list.
pub(super) const RELEASES: &[Series] = &[(0, 1), (0, 2), (0, 3), (0, 4), (0, 5)];
/// Earlier servers do not raise the revision in a restore, and cannot read a compressed backup.
pub(super) const OLDEST_SUPPORTED: Series = (0, 4);

/// Whether the operator neither backs up nor restores members of this version. False for a tag that is no version.
pub fn is_unsupported(version: &str) -> bool {
    parse(version).is_some_and(|series| series < OLDEST_SUPPORTED)
}

/// Why members of `to` must not start beside members of `from`.
pub(super) fn why_apart(releases: &[Series], from: Series, to: Series) -> Option<&'static str> {
    if from == to
        || releases
            .windows(2)
            .any(|it| it == [from, to] || it == [to, from])
    {
        return None;
    }
    Some(match (releases.contains(&from.max(to)), to < from) {
        (false, _) => "the operator does not know the later release. Upgrade the operator first",
        (true, true) => "a cluster goes back by at most one release",
        (true, false) => {
            "a running cluster is upgraded by one release at a time. To skip releases, set spec.hibernated to true, \
             wait for the phase Hibernated, and set it to false"
        }
    })
}

pub(super) fn parse(text: &str) -> Option<Series> {
    let mut parts = text.strip_prefix('v').unwrap_or(text).splitn(3, '.');
    let series = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    parts.next().and(Some(series))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_parsed_or_ignored() {
        assert_eq!(parse(env!("CARGO_PKG_VERSION")).as_ref(), RELEASES.last());
        assert_eq!(parse("v0.10.0-rc.1"), Some((0, 10)));
        assert_eq!(["dev", "1.2", "1.x.3", ""].map(parse), [None; 4]);
    }

    #[test]
    fn the_list_decides_and_not_the_numbers() {
        let rolls = |from, to| why_apart(&[(0, 6), (0, 7), (1, 0)], from, to).is_none();
        assert!(rolls((0, 7), (1, 0)) && rolls((1, 0), (0, 7)) && rolls((1, 1), (1, 1)));
        assert!(!rolls((0, 6), (1, 0)) && !rolls((0, 7), (0, 8)) && !rolls((1, 1), (1, 0)));
    }
}
