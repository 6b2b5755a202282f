//! The rules for a new version. A running cluster changes by one release at a time, and a cluster that is fully stopped
//! may move to any later version. A cluster goes back only while it uses no format that the earlier version lacks; see
//! `formats.rs`.
//!
//! Pods are rendered from the spec and the record alone. So a skip or a way back begins when the planner has accepted it in
//! the record.

mod formats;
mod releases;

use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation::GO_BACK;

pub use self::releases::is_unsupported;
use self::releases::{RELEASES, Series, parse};
use crate::hibernation;
use crate::record::{Record, Release};
use crate::step::Step;
use crate::view::ClusterView;

/// How the version in the spec relates to the versions that members may run.
enum Change {
    /// Also a version that does not have the form `major.minor.patch`.
    Allowed,
    Refused(String),
    /// A later version that is refused until all members have stopped.
    NeedsStop(String),
    /// Back by one release. The planner has not accepted this yet.
    Back(Series),
    AcceptedBack,
}

impl Change {
    fn of(spec: &MainstayClusterSpec, record: &Record) -> Change {
        let Some(running) = record.version.as_deref() else {
            return Change::Allowed;
        };
        let (Some(from), Some(to)) = (parse(running), parse(&spec.version)) else {
            return Change::Allowed;
        };
        // During a rollout, members also run these releases.
        let others = [&record.accepted_release, &record.abandoned_release];
        let others = others.into_iter().flatten();
        let mut versions = [running]
            .into_iter()
            .chain(others.map(|release| release.version.as_str()));
        let mut refusals = versions
            .clone()
            .filter_map(|version| refusal(version, &spec.version));
        let is_accepted = parse(&accepted(spec, record).version) == Some(to);
        if let Some(why) = refusals.next().filter(|_| to != from && !is_accepted) {
            return match to > from {
                true => Change::NeedsStop(why),
                false => Change::Refused(why),
            };
        }
        if !versions.any(|version| parse(version) > Some(to)) {
            return Change::Allowed;
        }
        match is_accepted {
            true => Change::AcceptedBack,
            false => Change::Back(to),
        }
    }
}

/// The release with which pods are rendered: that of the spec, or else the last accepted one.
pub(crate) fn release_in_effect(spec: &MainstayClusterSpec, record: &Record) -> Release {
    match Change::of(spec, record) {
        Change::Allowed | Change::AcceptedBack => Release::of(spec),
        Change::Refused(_) | Change::NeedsStop(_) | Change::Back(_) => accepted(spec, record),
    }
}

/// Why no backup is restored. A tag or a digest can hide the release, so the reports of the members count too.
pub(crate) fn why_no_restore(view: &ClusterView<'_>) -> Option<String> {
    let spec = crate::effective_spec(&view.observed.spec, view.record());
    let statuses = view.members().into_iter().flat_map(|it| it.status.values());
    let mut versions = statuses
        .filter_map(|it| it.release.as_ref())
        .chain([&spec.version]);
    let old = versions.find(|version| is_unsupported(version))?;
    Some(format!(
        "members of {old} would not raise the revision in a restore. Set a later spec.version, and restore again; see \
         docs/kubernetes/clusters.md#update-with-a-full-stop"
    ))
}

/// Records of older operators do not contain the accepted release.
fn accepted(spec: &MainstayClusterSpec, record: &Record) -> Release {
    record.accepted_release.clone().unwrap_or_else(|| Release {
        version: record.version.as_ref().unwrap_or(&spec.version).clone(),
        digest: spec.image.digest.clone(),
    })
}

/// Records a new version before any pod is rendered with it.
pub(crate) fn record_release(view: &ClusterView<'_>) -> Option<Step> {
    let spec = &view.observed.spec;
    let record = view.record()?;
    let abandoned = match Change::of(spec, record) {
        Change::Allowed => None,
        Change::AcceptedBack => record.abandoned_release.clone(),
        Change::Refused(_) | Change::NeedsStop(_) | Change::Back(_) => return None,
    };
    let release = Some(Release::of(spec));
    (record.accepted_release != release).then(|| {
        view.update_record(|record| {
            record.accepted_release = release;
            record.abandoned_release = abandoned;
        })
    })
}

/// Accepts a later version whose members must not meet those of the running version.
pub(crate) fn accept_after_stop(view: &ClusterView<'_>) -> Option<Step> {
    let spec = &view.observed.spec;
    let needs_stop = matches!(Change::of(spec, view.record()?), Change::NeedsStop(_));
    (needs_stop && hibernation::is_complete(view)).then(|| {
        view.update_record(|record| {
            record.accepted_release = Some(Release::of(spec));
            record.abandoned_release = None;
            record.format_at_way_back = None;
        })
    })
}

/// Keeps the rules for versions in force during a restore. If the spec asks for an earlier minor version, the restore runs
/// with the newer one, because only that is sure to read the backup. The restored data then decides on the way back.
pub(crate) fn keep_release(view: &ClusterView<'_>, restored: &mut Record) {
    let spec = &view.observed.spec;
    let Some(record) = view.record() else {
        return;
    };
    let running = record.version.as_deref().and_then(parse);
    let goes_back = parse(&spec.version).is_some_and(|to| running > Some(to));
    let abandoned = record.abandoned_release.clone().filter(|_| goes_back);
    restored.accepted_release = Some(abandoned.unwrap_or_else(|| release_in_effect(spec, record)));
    restored.version.clone_from(&record.version);
}

/// A request that was made during a cancelled restore was meant for the backup, and must not force the old data back.
pub(crate) fn use_up_request(view: &ClusterView<'_>, former: &mut Record) {
    if let Some(request) = view.observed.cluster.annotations.get(GO_BACK) {
        former.handled.insert(GO_BACK.to_owned(), request.clone());
    }
}

/// Accepts the way back to the version in the spec. Also cancels it if a newer format has come into use since then,
/// which is possible until the first member runs the earlier version.
pub(crate) fn steer_way_back(view: &ClusterView<'_>) -> Option<Step> {
    let spec = &view.observed.spec;
    let record = view.record()?;
    let accepted = accepted(spec, record);
    if let Some(abandoned) = &record.abandoned_release
        && let Some(format) = record.format_at_way_back
        && formats::in_use(view) > Some(format)
        && parse(&accepted.version).is_some_and(|to| formats::newer_in_use(view, to).is_some())
    {
        return Some(view.update_record(|record| {
            record.accepted_release = Some(abandoned.clone());
            record.abandoned_release = None;
            record.format_at_way_back = None;
        }));
    }
    let is_new = matches!(Change::of(spec, record), Change::Back(_));
    let is_accepted = is_new && why_refused(view).is_none();
    let request = forcing_request(view);
    (is_accepted || request.is_some()).then(|| {
        view.update_record(|record| {
            if is_accepted {
                record.accepted_release = Some(Release::of(spec));
                record.abandoned_release = Some(accepted);
                record.format_at_way_back = Some(formats::in_use(view).unwrap_or(0));
            }
            // A request is used up even if it is not needed, so that it cannot force a way back months later.
            if let Some(request) = request {
                record.handled.insert(GO_BACK.to_owned(), request.clone());
                record.format_at_way_back = None;
            }
        })
    })
}

/// The value of the annotation that forces the way back, unless it was handled.
fn forcing_request<'a>(view: &ClusterView<'a>) -> Option<&'a String> {
    let text = view.observed.cluster.annotations.get(GO_BACK)?;
    (view.record()?.handled.get(GO_BACK) != Some(text)).then_some(text)
}

/// Whether the spec asks for an earlier minor version. Then the template can change without a change of the spec.
pub(crate) fn asks_way_back(view: &ClusterView<'_>) -> bool {
    let change = view
        .record()
        .map(|record| Change::of(&view.observed.spec, record));
    matches!(change, Some(Change::Back(_) | Change::AcceptedBack))
}

/// Why the members cannot be changed to the version in the spec. `None` if they can, or if that version or the running one
/// does not have the form `major.minor.patch`.
pub(crate) fn why_refused(view: &ClusterView<'_>) -> Option<String> {
    let spec = &view.observed.spec;
    let record = view.record()?;
    let to = match Change::of(spec, record) {
        Change::Allowed | Change::AcceptedBack => return None,
        Change::NeedsStop(_) if spec.hibernated || hibernation::is_complete(view) => return None,
        Change::Refused(why) | Change::NeedsStop(why) => return Some(why),
        Change::Back(to) => to,
    };
    let from = accepted(spec, record);
    let has_same_image = from.digest.is_some() && from.digest == spec.image.digest;
    if has_same_image && !formats::serves_with(view, to) {
        let reason = "image.digest still names the image of the newer version; change or remove it";
        return Some(cannot_follow(&from.version, &spec.version, reason));
    }
    if forcing_request(view).is_some() {
        return None;
    }
    // A new format needs all members to run the new version, and then the record has that version. So an upgrade that
    // has not come this far needs no proof. Its members may be unable to start, and then cannot give one.
    let needs_proof = record.version.as_deref().and_then(parse) > Some(to);
    let reason = formats::newer_in_use(view, to)
        .or_else(|| formats::why_unknown(view, to).filter(|_| needs_proof))?;
    let reason = format!(
        "{reason}. If you know that the earlier version can read the data, set the annotation {GO_BACK} to a new value"
    );
    Some(cannot_follow(&from.version, &spec.version, &reason))
}

fn refusal(running: &str, requested: &str) -> Option<String> {
    let reason = releases::why_apart(RELEASES, parse(running)?, parse(requested)?)?;
    Some(cannot_follow(running, requested, reason))
}

fn cannot_follow(running: &str, requested: &str, reason: &str) -> String {
    format!("version {requested} cannot follow {running}: {reason}")
}
