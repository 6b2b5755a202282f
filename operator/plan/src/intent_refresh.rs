//! A member may still follow the intent `hold` although its new intent lets it run. This rule annotates the member's pod, so
//! that the kubelet updates the intent file immediately.
//!
//! Without the annotation, the kubelet updates the mounted files of a pod only about once a minute. The member would wait that
//! long before it continues, for example after its volume was adopted or after it was chosen as the survivor of a recovery.

use mainstay_intent::Mode;
use mainstay_operator_api::annotation;

use crate::decision::{Decision, step_without_status};
use crate::record::MemberPhase;
use crate::rotation;
use crate::step::Step;
use crate::view::ClusterView;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let intents = record.intents(&view.observed.cluster);
    let may_run = |ordinal: u32| {
        let intent = intents.get(&ordinal);
        let member = record.members.get(&ordinal);
        // A member in the phase `Adding` gets a new pod, and that pod starts with the new intent.
        let keeps_pod = member.is_some_and(|member| member.phase != MemberPhase::Adding);
        keeps_pod && intent.is_some_and(|intent| intent.mode != Mode::Hold)
    };
    let probes = view.observed.probes.iter();
    let held = probes.filter(|(ordinal, probe)| probe.is_held() && may_run(**ordinal));
    let held: Vec<u32> = held.map(|(ordinal, _)| *ordinal).collect();
    // The intents can change with each version of the record, so the value of the annotation contains this version.
    let version = view.observed.record.as_ref()?.version.as_str();
    let value = format!("intent-{version}");
    let ordinals = rotation::without_refresh(view, &held, &value);
    if ordinals.is_empty() {
        return None;
    }
    step_without_status(Step::AnnotatePods {
        ordinals,
        key: annotation::POD_REFRESH.to_owned(),
        value,
    })
}
