//! The quota of the members. It may exceed their volumes. But a quota that is raised together with the size of the volumes waits
//! until they have grown, so a wrong size can be taken back without a restart.

use std::borrow::Cow;

use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::cluster::SERVER_QUOTA;

use crate::observed::{Observed, Workload};
use crate::view::ClusterView;
use crate::volume;

pub(crate) fn of_template(workload: &Workload) -> u64 {
    workload.quota.unwrap_or(SERVER_QUOTA)
}

/// The quota that the members get in place of the one in the spec, if that one must wait. `capacity` is the size of their
/// smallest volume.
pub(crate) fn substitute(
    spec: &MainstayClusterSpec,
    workload: Option<&Workload>,
    capacity: u64,
) -> Option<u64> {
    let wanted = spec.quota_bytes();
    let present = match workload {
        Some(workload) => of_template(workload),
        // The members may already have more data than their volumes could hold without compression.
        None if spec.quota.is_some() => wanted,
        None => capacity / 2,
    };
    let fits = spec.quota.is_some() && wanted < capacity || wanted <= capacity / 2;
    (capacity < spec.storage.bytes() && wanted > present && !fits).then_some(present)
}

/// Like [`substitute`], for the observed volumes.
pub(crate) fn while_growing(observed: &Observed) -> Option<u64> {
    // While a restore replaces the only volume, its successor gets the size in the template.
    let of_template = observed.workload.as_ref().map(|it| it.storage_request);
    let capacity = volume::smallest_capacity(&ClusterView::new(observed)).or(of_template)?;
    substitute(&observed.spec, observed.workload.as_ref(), capacity)
}

/// The quota that the members get, in bytes.
pub(crate) fn in_effect(observed: &Observed) -> u64 {
    while_growing(observed).unwrap_or_else(|| observed.spec.quota_bytes())
}

/// Keeps the present quota in the spec from which the objects are rendered, while the volumes are too small for the new one.
pub fn limit_quota(observed: &Observed, spec: &mut Cow<'_, MainstayClusterSpec>) {
    if let Some(bytes) = while_growing(observed) {
        // A new flag would restart the members, even with the value of the default.
        let needs_flag = observed
            .workload
            .as_ref()
            .is_none_or(|workload| workload.quota.is_some());
        spec.to_mut().quota = needs_flag.then(|| bytes.to_string());
    }
}
