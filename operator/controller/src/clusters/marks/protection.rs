//! Protects the volumes of a cluster with `deletionProtection`, and the volumes of its backups, with a finalizer on each claim.
//!
//! The admission policy of the chart refuses to delete a claim with this finalizer. Without the policy, the claim stays in the
//! state `Terminating`, so its volume stays bound. That also holds if the operator no longer runs or has lost its permissions.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use mainstay_operator_act::{finalizer, labels};
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_plan::observed::{MemberView, Observed, Volume};

use crate::reconciler::context::Context;
use crate::reconciler::watches;

/// Keeps a cluster until its claims are released. Afterwards nobody would know that its protection was turned off.
const CLUSTER_FINALIZER: &str = "mainstay.dev/protection";

type Claim = PartialObjectMeta<PersistentVolumeClaim>;

/// The finalizer names the cluster, because several clusters can have their backups on one volume.
pub fn claim_finalizer(cluster: &MainstayCluster) -> String {
    format!("protection.mainstay.dev/{}", cluster.name_any())
}

/// Adds the finalizers if the cluster is protected, and removes them otherwise.
///
/// A claim keeps the finalizer when no backup names it any more: the files can still be there, and the deletion of a namespace
/// also deletes the MainstayBackups.
pub async fn update(
    context: &Context,
    cluster: &MainstayCluster,
    backup_claims: &[String],
) -> kube::Result<()> {
    let namespace = cluster.metadata.namespace.as_deref();
    let (clusters, claims) = (context.api(namespace), context.api::<Claim>(namespace));
    let (is_protected, name) = (cluster.spec.deletion_protection, claim_finalizer(cluster));
    // Kubernetes accepts no new finalizer on an object that is being deleted.
    if is_protected && cluster.metadata.deletion_timestamp.is_none() {
        finalizer::set(&clusters, cluster, CLUSTER_FINALIZER, true).await?;
    }
    let member_labels = labels::of(&cluster.name_any());
    let needs_finalizer = |claim: &Claim| {
        let mut wanted = member_labels.iter();
        let is_of_member = wanted.all(|(key, value)| claim.labels().get(key) == Some(value));
        claim.metadata.deletion_timestamp.is_none()
            && (is_of_member || backup_claims.contains(&claim.name_any()))
    };
    let must_change = |claim: &Claim| match claim.finalizers().contains(&name) {
        true => !is_protected,
        false => is_protected && needs_finalizer(claim),
    };
    // One claim that cannot be changed must not leave the others without protection.
    let mut outcome = Ok(());
    for claim in watches::list_metadata(&claims, None, must_change).await? {
        outcome = outcome.and(finalizer::set(&claims, &claim, &name, is_protected).await);
    }
    outcome?;
    match is_protected {
        true => Ok(()),
        false => finalizer::set(&clusters, cluster, CLUSTER_FINALIZER, false).await,
    }
}

/// Lets the deletion of a member's claim finish if the cluster does not need its data, as in a replacement or a scale-down.
pub async fn release_unused(context: &Context, cluster: &MainstayCluster, observed: &Observed) {
    if !cluster.spec.deletion_protection || cluster.spec.paused {
        return;
    }
    let api = context.api::<Claim>(cluster.metadata.namespace.as_deref());
    for (ordinal, volume) in &observed.volumes {
        if !volume.deleting || !is_unused(observed, *ordinal, volume) {
            continue;
        }
        let name = format!("data-{}", observed.cluster.member(*ordinal));
        let release = async {
            match api.get_opt(&name).await? {
                Some(claim) if claim.metadata.uid.as_ref() == Some(&volume.uid) => {
                    finalizer::set(&api, &claim, &claim_finalizer(cluster), false).await
                }
                _ => Ok(()),
            }
        };
        // The planner waits for the claim, so another reconcile follows.
        if let Err(error) = release.await {
            tracing::warn!(claim = name, namespace = observed.cluster.namespace, %error, "cannot release the claim");
        }
    }
}

/// Whether the claim never had a volume, or a quorum confirms that no voter has its data there.
fn is_unused(observed: &Observed, ordinal: u32, volume: &Volume) -> bool {
    if !volume.bound && !volume.lost {
        return true;
    }
    let (Some(stored), MemberView::Known(members)) = (&observed.record, &observed.members) else {
        return false;
    };
    let url = observed.cluster.peer_url(ordinal);
    let mut voters = members.list.iter().filter(|member| !member.learner);
    members.linearizable
        && !stored.record.adopting
        && !voters.any(|voter| voter.peer_urls.contains(&url))
}

#[cfg(test)]
mod tests;
