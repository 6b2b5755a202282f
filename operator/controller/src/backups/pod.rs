//! The pod of an agent: the container with the operator's image that accesses the destination of backups. The pod can run
//! wherever the members of its cluster can, and under the same policies.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, PersistentVolumeClaim, PodSpec,
    PodTemplateSpec, ResourceRequirements, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use mainstay_operator_act::labels::{self, INSTANCE};
use mainstay_operator_act::render::{ClusterInfo, Settings, destination, neighbours, security};
use mainstay_operator_agent::NAMESPACE_VARIABLE;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::backup::{BackupPodTemplate, Destination};
use mainstay_operator_api::quantity;
use mainstay_operator_observe::{placement, restore};

use super::error::Error;
use super::limit_ranges::LimitRanges;
use crate::reconciler::context::Context;

/// The name of the agent's container. Its termination message contains the result.
pub const AGENT: &str = "agent";

const EPHEMERAL_STORAGE: &str = "ephemeral-storage";

/// What the pod of an agent is built from.
pub struct AgentPod<'a> {
    /// A copy of the pod in another namespace refuses to run.
    pub namespace: Option<String>,
    pub destination: Destination,
    /// Whether the destination is a volume that only one node at a time can use.
    pub is_for_one_node: bool,
    /// `podTemplate` of the backup or schedule.
    pub overrides: Option<&'a BackupPodTemplate>,
    /// `None` if the cluster was deleted: then the pod has the pull secrets and tolerations of the operator.
    pub cluster: Option<&'a MainstayClusterSpec>,
    pub settings: &'a Settings,
    pub operator_image: &'a str,
    pub limit_ranges: LimitRanges,
}

/// Whether an agent stores new data in its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Store,
    ReadOrDelete,
}

impl<'a> AgentPod<'a> {
    /// Returns an error if the pod could not start, or must not store anything in the destination.
    pub async fn new(
        context: &'a Context,
        namespace: &str,
        (destination, access): (Destination, Access),
        overrides: Option<&'a BackupPodTemplate>,
        cluster: Option<&'a MainstayClusterSpec>,
    ) -> Result<AgentPod<'a>, Error> {
        let checked = restore::check_destination(&context.client, namespace, &destination);
        let claim = checked.await.map_err(Error::Missing)?;
        if let Some(claim) = claim.as_ref().filter(|it| is_of_member(it))
            && access == Access::Store
        {
            return Err(Error::Missing(format!(
                "PersistentVolumeClaim {} belongs to a member, and would be deleted with its backups: name a claim of its own in the destination",
                claim.name_any()
            )));
        }
        let image = context.settings.operator_image.as_deref();
        Ok(AgentPod {
            namespace: Some(namespace.to_owned()),
            destination,
            is_for_one_node: claim.as_ref().is_some_and(placement::is_for_one_node),
            overrides,
            cluster,
            settings: &context.settings,
            operator_image: image.ok_or_else(Error::no_image)?,
            limit_ranges: LimitRanges::read(context, Some(namespace)).await,
        })
    }

    /// The container that runs `agent <task> --destination=... <args>`.
    pub fn agent(&self, task: &str, args: Vec<String>) -> Result<Container, serde_json::Error> {
        let json = serde_json::to_string(&self.destination)?;
        let first_args = vec![
            "agent".to_owned(),
            task.to_owned(),
            format!("--destination={json}"),
        ];
        let mut env = self
            .cluster
            .map(destination::proxy_variables)
            .unwrap_or_default();
        env.push(EnvVar {
            name: NAMESPACE_VARIABLE.to_owned(),
            value: self.namespace.clone(),
            value_from: None,
        });
        Ok(Container {
            name: AGENT.to_owned(),
            image: Some(self.operator_image.to_owned()),
            args: Some([first_args, args].concat()),
            env: Some(env),
            volume_mounts: Some(destination::mounts(&self.destination, false)),
            ..Container::default()
        })
    }

    /// The labels of the user, and `own_labels`.
    pub fn labels(&self, own_labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let of_cluster = self.cluster.map(|cluster| &cluster.pod_template.labels);
        let of_user = [of_cluster, self.overrides.map(|pod| &pod.labels)];
        let of_user = of_user.into_iter().flatten().flat_map(Clone::clone);
        of_user.chain(own_labels).collect()
    }

    /// Completes `pod`, which has the containers, their own volumes and the restart policy. If `client_secret` is set, the
    /// agent finds the client certificate of this Secret in `/tls`.
    pub fn template(
        &self,
        own_labels: BTreeMap<String, String>,
        client_secret: Option<&str>,
        mut pod: PodSpec,
    ) -> PodTemplateSpec {
        let cluster = self.cluster_spec();
        let info = ClusterInfo {
            name: "",
            namespace: "",
            uid: "",
            annotations: &BTreeMap::new(),
            spec: &cluster,
            settings: self.settings,
        };
        let volumes = pod.volumes.get_or_insert_default();
        volumes.extend(destination::volumes(&self.destination, false));
        volumes.extend(client_secret.map(|secret| destination::secret("tls", secret)));
        let on_node = volumes
            .iter()
            .find_map(|volume| volume.empty_dir.clone()?.size_limit);
        let overridden = self.overrides.and_then(|pod| pod.resources.clone());
        let init_containers = pod.init_containers.iter_mut().flatten();
        for container in init_containers.chain(&mut pod.containers) {
            let own = container.resources.take();
            let default = || resources(&cluster, own, on_node.as_ref(), &self.limit_ranges);
            container.resources = Some(overridden.clone().unwrap_or_else(default));
            container.image_pull_policy = Some(format!("{:?}", cluster.image.pull_policy));
            container.security_context = Some(security::member_container(&info));
            container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
            if container.name == AGENT && client_secret.is_some() {
                let mounts = container.volume_mounts.get_or_insert_default();
                mounts.push(mount("tls", "/tls", true));
            }
        }
        let mut labels = self.labels(own_labels);
        labels.extend(neighbours::label(&self.destination));
        labels.extend(destination::labels(&self.destination));
        let mut annotations = cluster.pod_template.annotations.clone();
        annotations.extend(
            self.overrides
                .into_iter()
                .flat_map(|pod| pod.annotations.clone()),
        );
        // The scheduler can take minutes to notice that a required neighbour is gone, which is too long for an archiver.
        let is_job = pod.restart_policy.as_deref() == Some("Never");
        let is_required = is_job && self.is_for_one_node;
        let scheduling = cluster.scheduling.clone();
        // Members often must not share a node with other members. That rule would leave no node for this pod.
        let mut affinity = Affinity {
            node_affinity: scheduling.affinity.and_then(|it| it.node_affinity),
            ..Affinity::default()
        };
        neighbours::join(&mut affinity, &self.destination, is_required);
        PodTemplateSpec {
            metadata: Some(ObjectMeta {
                labels: Some(labels),
                annotations: (!annotations.is_empty()).then_some(annotations),
                ..ObjectMeta::default()
            }),
            spec: Some(PodSpec {
                service_account_name: self.destination.service_account_name.clone(),
                // The agent does not access the API server, and a cloud mounts a token of its own for a workload identity. But
                // a sidecar that needs the token in the pods of members needs it here too.
                automount_service_account_token: Some(
                    cluster.pod_template.automount_service_account_token == Some(true),
                ),
                enable_service_links: Some(false),
                security_context: Some(security::member_pod(&info)),
                runtime_class_name: cluster.pod_template.runtime_class_name.clone(),
                image_pull_secrets: Some(cluster.image.pull_secrets.clone()),
                affinity: Some(affinity).filter(|affinity| *affinity != Affinity::default()),
                tolerations: Some(scheduling.tolerations),
                node_selector: Some(scheduling.node_selector),
                priority_class_name: scheduling.priority_class_name,
                ..pod
            }),
        }
    }

    fn cluster_spec(&self) -> MainstayClusterSpec {
        self.cluster.cloned().unwrap_or_else(|| {
            let names = self.settings.pull_secrets.iter().cloned();
            let mut spec = MainstayClusterSpec::default();
            spec.image.pull_secrets = names.map(|name| LocalObjectReference { name }).collect();
            spec.scheduling
                .tolerations
                .clone_from(&self.settings.tolerations);
            spec
        })
    }
}

/// The operator deletes the claim of a member that it replaces or removes, and no other claim.
fn is_of_member(claim: &PersistentVolumeClaim) -> bool {
    let instance = claim.labels().get(INSTANCE);
    instance.is_some_and(|cluster| {
        let mut wanted = labels::of(cluster).into_iter();
        let name = claim.name_any();
        let ordinal = name.strip_prefix(&format!("data-{cluster}-"));
        ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
            && wanted.all(|(key, value)| claim.labels().get(&key) == Some(&value))
    })
}

/// Small requests, so that the pod fits on a node next to a member, and the limits of a member, which are enough for its data.
/// `own` are the values that the container has itself. `on_node` is the size of a directory on the disk of the node.
fn resources(
    cluster: &MainstayClusterSpec,
    own: Option<ResourceRequirements>,
    on_node: Option<&Quantity>,
    limit_ranges: &LimitRanges,
) -> ResourceRequirements {
    let member = cluster.resources.clone().unwrap_or_default();
    let own = own.unwrap_or_default();
    let mut requests = own.requests.unwrap_or_else(|| amounts("100m", "128Mi"));
    let mut limits = member.limits.clone().unwrap_or_default();
    limits.retain(|name, _| name == "cpu" || name == "memory");
    limits.extend(own.limits.unwrap_or_default());
    for (name, request) in &mut requests {
        if let Some(limit) = limits.get(name).filter(|limit| is_below(limit, request)) {
            request.clone_from(limit);
        }
    }
    // The members run in this namespace, so it accepts their requests.
    if limit_ranges.may_refuse(&requests) {
        requests = member.requests.clone().unwrap_or_default();
        requests.retain(|name, _| name == "cpu" || name == "memory");
    }
    // A resource quota can demand this amount. Kubernetes also counts the directory on the node for it.
    for (list, of_member) in [
        (&mut requests, member.requests),
        (&mut limits, member.limits),
    ] {
        if let Some(amount) = of_member.unwrap_or_default().get(EPHEMERAL_STORAGE) {
            list.insert(
                EPHEMERAL_STORAGE.to_owned(),
                on_node.unwrap_or(amount).clone(),
            );
        }
    }
    ResourceRequirements {
        requests: Some(requests),
        limits: (!limits.is_empty()).then_some(limits),
        ..ResourceRequirements::default()
    }
}

/// Also true if an amount cannot be read, because a request above its limit is invalid.
pub fn is_below(limit: &Quantity, request: &Quantity) -> bool {
    let number = |Quantity(text): &Quantity| match text.strip_suffix('m') {
        Some(thousandths) => Some(thousandths.parse::<f64>().ok()? / 1000.0),
        None => text
            .parse()
            .ok()
            .or(quantity::bytes(text).map(|bytes| bytes as f64)),
    };
    number(limit)
        .zip(number(request))
        .is_none_or(|(limit, request)| limit < request)
}

pub fn amounts(cpu: &str, memory: &str) -> BTreeMap<String, Quantity> {
    let amounts = [("cpu", cpu), ("memory", memory)];
    amounts
        .map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())))
        .into()
}

pub fn mount(name: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}
