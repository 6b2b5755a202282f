//! The archiver runs the operator's image, and the operator is upgraded before the members. But only an archiver of format 1
//! can read the stores of older members. So such an archiver keeps its image until all members are new.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use mainstay_operator_act::labels;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_member::probe_port;
use serde_json::Value;

use super::deployment::PORT;
use crate::backups::error::Error;
use crate::backups::pod::AGENT;

/// On the Deployment: the image that it keeps, or empty once it has the operator's. Older operators do not write it.
pub const KEPT_IMAGE: &str = "mainstay.dev/archiver-of-format-1";

pub async fn are_all_new(pods: &Api<Pod>, cluster: &MainstayCluster) -> Result<bool, Error> {
    let members = pods
        .list(&ListParams::default().labels(&labels::selector(&cluster.name_any())))
        .await;
    let members = members
        .map_err(Error::api("the members cannot be read"))?
        .items;
    let are_new = futures::future::join_all(members.iter().map(is_new)).await;
    Ok(are_new.len() >= cluster.spec.replicas as usize && !are_new.contains(&false))
}

/// A policy may rewrite the image of the container, so that counts only the first time.
pub fn image(found: &Deployment) -> Option<String> {
    let of_container = || {
        let containers = &found.spec.as_ref()?.template.spec.as_ref()?.containers;
        containers
            .iter()
            .find(|container| container.name == AGENT)?
            .image
            .clone()
    };
    let image = found
        .annotations()
        .get(KEPT_IMAGE)
        .cloned()
        .or_else(of_container);
    image.filter(|image| !image.is_empty())
}

/// False also if the member does not answer.
async fn is_new(member: &Pod) -> bool {
    let address = member
        .status
        .as_ref()
        .and_then(|status| status.pod_ip.as_ref()?.parse::<std::net::IpAddr>().ok());
    let Some(address) = address else {
        return false;
    };
    let page = probe_port::get((address, PORT).into(), "/member").await;
    let json = page
        .ok()
        .and_then(|(_, body)| serde_json::from_slice::<Value>(&body).ok());
    json.is_some_and(|json| json["archiveFormat"].as_u64() >= Some(2))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_the_archiver_of_an_older_operator_has_an_image_to_keep() {
        for (annotations, expected) in [
            (json!({}), Some("mirror/old")),
            (json!({KEPT_IMAGE: "old"}), Some("old")),
            (json!({KEPT_IMAGE: ""}), None),
        ] {
            let pod = json!({"containers": [{"name": AGENT, "image": "mirror/old"}]});
            let spec = json!({"selector": {}, "template": {"spec": pod}});
            let found = from_value(json!({"metadata": {"annotations": annotations}, "spec": spec}))
                .unwrap();
            assert_eq!(image(&found).as_deref(), expected);
        }
    }
}
