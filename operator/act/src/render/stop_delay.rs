//! The pause between the deletion of a pod and the stop of its member, in which the nodes take the pod out of its Services.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Lifecycle, LifecycleHandler, SleepAction};
use mainstay_operator_api::annotation::RESTART;

use super::{ClusterInfo, args};

const SECONDS: i64 = 5;

/// A new operator must restart no member. So an existing StatefulSet gets the pause with its next image, flag or restart.
pub fn is_wanted(info: &ClusterInfo<'_>, live: Option<&StatefulSet>) -> bool {
    let Some(template) = live.and_then(|live| Some(&live.spec.as_ref()?.template)) else {
        return true;
    };
    let restart = template
        .metadata
        .as_ref()
        .and_then(|meta| meta.annotations.as_ref()?.get(RESTART));
    let mut containers = template.spec.iter().flat_map(|pod| &pod.containers);
    let is_unchanged = containers.any(|container| {
        container.lifecycle != Some(lifecycle())
            && container.image == Some(info.image())
            && container.args == Some(args::of(info))
    });
    !is_unchanged || restart != info.annotations.get(RESTART)
}

pub fn lifecycle() -> Lifecycle {
    let sleep = Some(SleepAction { seconds: SECONDS });
    Lifecycle {
        pre_stop: Some(LifecycleHandler {
            sleep,
            ..LifecycleHandler::default()
        }),
        ..Lifecycle::default()
    }
}
