//! The LimitRanges of a namespace, which can refuse the small requests of an agent although the members meet them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{LimitRange, LimitRangeItem};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ListParams;

use super::pod::is_below;
use crate::reconciler::context::Context;

#[derive(Debug, Default)]
pub struct LimitRanges(Vec<LimitRangeItem>);

impl LimitRanges {
    /// A Role that a user maintains may not allow reading them. The status of the backup then has the refusal of its pod.
    pub async fn read(context: &Context, namespace: Option<&str>) -> LimitRanges {
        let api = context.api::<LimitRange>(namespace);
        let ranges = match api.list(&ListParams::default()).await {
            Ok(ranges) => ranges.items,
            Err(error) => {
                tracing::warn!(namespace, %error, "cannot read the LimitRanges");
                Vec::new()
            }
        };
        let items = ranges.into_iter().filter_map(|range| range.spec);
        let items = items.flat_map(|spec| spec.limits);
        LimitRanges(Vec::from_iter(
            items.filter(|it| it.type_ != "PersistentVolumeClaim"),
        ))
    }

    /// Whether a container with these requests could be refused. The ratio depends on limits that Kubernetes fills in later.
    pub fn may_refuse(&self, requests: &BTreeMap<String, Quantity>) -> bool {
        let refuses = |item: &LimitRangeItem, name: &str, request: &Quantity| {
            let bound =
                |list: &Option<BTreeMap<String, Quantity>>| list.as_ref()?.get(name).cloned();
            bound(&item.min).is_some_and(|min| is_below(request, &min))
                || bound(&item.default).is_some_and(|limit| is_below(&limit, request))
                || bound(&item.max).is_some_and(|max| is_below(&max, request))
                || bound(&item.max_limit_request_ratio).is_some()
        };
        let mut items = self.0.iter();
        items.any(|item| {
            requests
                .iter()
                .any(|(name, request)| refuses(item, name, request))
        })
    }
}

#[test]
fn only_a_range_that_excludes_the_requests_may_refuse_them() {
    use serde_json::json;
    for (field, name, amount, expected) in [
        ("min", "memory", "200Mi", true),
        ("min", "cpu", "250m", true),
        ("default", "memory", "64Mi", true),
        ("max", "cpu", "50m", true),
        ("maxLimitRequestRatio", "memory", "2", true),
        ("min", "memory", "128Mi", false),
        ("max", "cpu", "2", false),
    ] {
        let item = serde_json::from_value(json!({"type": "Container", field: {name: amount}}));
        let found =
            LimitRanges(vec![item.unwrap()]).may_refuse(&super::pod::amounts("100m", "128Mi"));
        assert_eq!(found, expected, "{field} {amount}");
    }
}
