//! Executes a step: one change that the planner has decided on. All changes of a cluster are steps, except those of its
//! status and of the role labels of its pods.

mod cluster;
mod membership;
mod objects;
mod pods;
mod secrets;

use std::collections::BTreeMap;

use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Client, Resource};
use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_member::Member;
use mainstay_operator_plan::observed::Observed;
use mainstay_operator_plan::step::Step;

use crate::applied_objects::AppliedObjects;
use crate::error::Error;
use crate::render::ClusterInfo;

/// Executes steps with the data of the reconcile that planned them.
pub struct Executor<'a> {
    pub client: &'a Client,
    pub applied_objects: &'a AppliedObjects,
    pub info: ClusterInfo<'a>,
    pub cluster: &'a MainstayCluster,
    pub observed: &'a Observed,
    /// Connections to the members that responded, by member ID.
    pub members: &'a BTreeMap<MemberId, Member>,
    /// The ID of the leader, if it is known.
    pub leader: Option<MemberId>,
}

impl Executor<'_> {
    /// Executes one step. Steps are idempotent.
    pub async fn execute(&self, step: &Step) -> Result<(), Error> {
        match step {
            Step::AddFinalizer => self.set_finalizer(true).await,
            Step::RemoveFinalizer => self.set_finalizer(false).await,
            Step::Apply(parts) => self.apply(parts).await,
            Step::WriteRecord(record) => self.write_record(record).await,
            Step::ScaleWorkload { replicas } => self.scale(*replicas).await,
            // The next reconcile creates the StatefulSet again.
            Step::RecreateWorkload { uid } => self.delete_workload(uid).await,
            Step::StopWorkload { uid } => self.stop_workload(uid).await,
            Step::DeleteWorkload { uid } => self.delete_workload(uid).await,
            Step::AddLearner { peer_url, .. } => self.add_learner(peer_url).await,
            Step::Promote { id } => self.promote(*id).await,
            Step::RemoveMember { id } => self.remove_member(*id).await,
            Step::MoveLeader { from, to } => self.move_leader(*from, *to).await,
            Step::EvictPod { ordinal, uid } => self.evict_pod(*ordinal, uid).await,
            Step::DeletePod {
                ordinal,
                uid,
                force,
            } => self.delete_pod(*ordinal, uid, *force).await,
            Step::DeleteVolume { ordinal, uid } => self.delete_volume(*ordinal, uid).await,
            Step::RetainVolume { name, version } => {
                self.set_reclaim_policy(name, version, Some(self.info.uid))
                    .await
            }
            Step::ReleaseVolume { name, version } => {
                self.set_reclaim_policy(name, version, None).await
            }
            Step::GrowVolume { ordinal, uid, to } => self.grow_volume(*ordinal, uid, *to).await,
            Step::LabelVolume {
                ordinal,
                uid,
                labels,
            } => self.label_volume(*ordinal, uid, labels).await,
            Step::AnnotatePods {
                ordinals,
                key,
                value,
            } => self.annotate_pods(ordinals, key, value).await,
            Step::CreateCertificates => self.create_certificates().await,
            Step::ChangeTls(step) => self.change_tls(*step).await,
            Step::Compact { revision } => self.compact(*revision).await,
            Step::Disarm(alarm) => self.disarm(*alarm).await,
            Step::EnableAuth => self.enable_auth().await,
            Step::DisableAuth => self.disable_auth().await,
            Step::SetRootPassword => self.set_root_password().await,
        }
    }

    fn api<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), self.info.namespace)
    }
}

/// The name of a step in logs and metrics.
pub fn name(step: &Step) -> &'static str {
    match step {
        Step::AddFinalizer => "AddFinalizer",
        Step::Apply(_) => "Apply",
        Step::WriteRecord(_) => "WriteRecord",
        Step::ScaleWorkload { .. } => "ScaleWorkload",
        Step::RecreateWorkload { .. } => "RecreateWorkload",
        Step::AddLearner { .. } => "AddLearner",
        Step::Promote { .. } => "Promote",
        Step::RemoveMember { .. } => "RemoveMember",
        Step::MoveLeader { .. } => "MoveLeader",
        Step::EvictPod { .. } => "EvictPod",
        Step::DeletePod { .. } => "DeletePod",
        Step::DeleteVolume { .. } => "DeleteVolume",
        Step::RetainVolume { .. } => "RetainVolume",
        Step::ReleaseVolume { .. } => "ReleaseVolume",
        Step::GrowVolume { .. } => "GrowVolume",
        Step::AnnotatePods { .. } => "AnnotatePods",
        Step::CreateCertificates => "CreateCertificates",
        Step::ChangeTls(_) => "ChangeTls",
        Step::Compact { .. } => "Compact",
        Step::Disarm(_) => "Disarm",
        Step::EnableAuth => "EnableAuth",
        Step::LabelVolume { .. } => "LabelVolume",
        Step::DisableAuth => "DisableAuth",
        Step::SetRootPassword => "SetRootPassword",
        Step::StopWorkload { .. } => "StopWorkload",
        Step::DeleteWorkload { .. } => "DeleteWorkload",
        Step::RemoveFinalizer => "RemoveFinalizer",
    }
}
