//! The spec from which the objects of a cluster are rendered. It differs from the spec of the user if the planner
//! has refused the version or has enlarged the volumes.

use std::borrow::Cow;

use mainstay_operator_api::MainstayClusterSpec;

use crate::record::{Record, Release};
use crate::{version, volume};

/// Replaces the version and the volume size of `spec` by those that are in effect.
pub fn effective_spec<'a>(
    spec: &'a MainstayClusterSpec,
    record: Option<&Record>,
) -> Cow<'a, MainstayClusterSpec> {
    let mut effective = Cow::Borrowed(spec);
    let release = record.map(|record| version::release_in_effect(spec, record));
    if let Some(release) = release.filter(|release| *release != Release::of(spec)) {
        let spec = effective.to_mut();
        (spec.version, spec.image.digest) = (release.version, release.digest);
    }
    let bytes = volume::desired_size(spec, record);
    if bytes != spec.storage.bytes() {
        effective.to_mut().storage.size = bytes.to_string();
    }
    effective
}
