//! The output of the planner: one step, the status, the events, and the time of the next reconcile.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterStatus;
use mainstay_operator_api::condition::Reason;

use crate::observed::{Alarm, Leaf, Plane};
use crate::record::Record;

/// The result of planning one reconcile.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The next change, if there is one. After it succeeded, the operator reconciles again immediately.
    pub step: Option<Step>,
    /// The new status. It is only written if it differs from the old one.
    pub status: MainstayClusterStatus,
    /// One event for each condition that has changed.
    pub events: Vec<Event>,
    /// If there is no step: the time until the next reconcile. That reconcile begins earlier if something changes.
    pub requeue: Duration,
}

/// One change to the cluster. Each step can be repeated safely: the crate `act` checks what exists before
/// it adds something, and deletes objects only by uid.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    AddFinalizer,
    /// Server-side apply of these objects. An existing StatefulSet keeps its number of replicas. A new one gets
    /// `Record::pod_count`.
    Apply(Vec<Part>),
    /// Writes the record and the intents that follow from it into one ConfigMap. Fails if somebody has changed or
    /// created the ConfigMap since it was observed.
    WriteRecord(Box<Record>),
    /// Sets `spec.replicas` of the StatefulSet. Also applies the rest of the StatefulSet, if the API server accepts it.
    ScaleWorkload {
        replicas: u32,
    },
    /// Deletes the StatefulSet but not its pods. The next reconcile creates it again with the current claim
    /// template.
    RecreateWorkload {
        uid: String,
    },
    AddLearner {
        ordinal: u32,
        peer_url: String,
    },
    Promote {
        id: MemberId,
    },
    RemoveMember {
        id: MemberId,
    },
    MoveLeader {
        from: MemberId,
        to: MemberId,
    },
    /// Deletes a pod if its PodDisruptionBudget allows that. The budget also counts the evictions of others.
    EvictPod {
        ordinal: u32,
        uid: String,
    },
    DeletePod {
        ordinal: u32,
        uid: String,
        /// Delete without a grace period, because the node no longer exists. Or the pod may still run, but its member was
        /// removed and its claim is being deleted.
        force: bool,
    },
    DeleteVolume {
        ordinal: u32,
        uid: String,
    },
    /// Changes the reclaim policy of a PersistentVolume from `Delete` to `Retain`, and labels the volume. `version` is its
    /// resource version.
    RetainVolume {
        name: String,
        version: String,
    },
    /// Reverts `RetainVolume`.
    ReleaseVolume {
        name: String,
        version: String,
    },
    /// Raises the requested size of a claim. `to` is the new size in bytes.
    GrowVolume {
        ordinal: u32,
        uid: String,
        to: u64,
    },
    /// Adds `labels` and the operator's own labels to a claim.
    LabelVolume {
        ordinal: u32,
        uid: String,
        labels: BTreeMap<String, String>,
    },
    /// Sets an annotation on these pods. This makes the kubelet update the mounted Secrets and intents
    /// immediately.
    AnnotatePods {
        ordinals: Vec<u32>,
        key: String,
        value: String,
    },
    /// Creates all CAs and certificates of a new cluster. Keeps those that exist. If this step creates only some of
    /// them, `ChangeTls` creates the others.
    CreateCertificates,
    ChangeTls(TlsStep),
    /// Compacts the history up to this revision.
    Compact {
        revision: i64,
    },
    Disarm(Alarm),
    /// Sets the password of `root` from its Secret and enables authentication.
    EnableAuth,
    /// Disables authentication. Users and roles are kept.
    DisableAuth,
    /// Sets the password of `root` from its Secret.
    SetRootPassword,
    /// Stops all pods of a cluster that is being deleted. Changes nothing else in the StatefulSet, so that an
    /// invalid spec cannot prevent the deletion.
    StopWorkload {
        uid: String,
    },
    /// Deletes the StatefulSet but neither its pods nor its volumes.
    DeleteWorkload {
        uid: String,
    },
    RemoveFinalizer,
}

impl Step {
    /// The objects that the step writes, if they are optional. Objects are optional if most other steps can run even when
    /// this write fails. Empty if the step writes no optional objects.
    pub fn optional_objects(&self) -> Vec<ObjectGroup> {
        match self {
            Step::Apply(parts) => parts.iter().copied().map(ObjectGroup::Part).collect(),
            Step::CreateCertificates => Plane::ALL.map(ObjectGroup::Secrets).to_vec(),
            // These steps are not optional: the rotation of a CA waits for each of them.
            Step::ChangeTls(TlsStep::StageCa(_) | TlsStep::SwitchCa(_) | TlsStep::DropCa(_)) => {
                Vec::new()
            }
            Step::ChangeTls(step) => vec![ObjectGroup::Secrets(step.plane())],
            _ => Vec::new(),
        }
    }
}

/// Objects that one step writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectGroup {
    Part(Part),
    /// The Secrets with the CA and the certificates of a plane.
    Secrets(Plane),
}

impl fmt::Display for ObjectGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ObjectGroup::Part(Part::PeerService) => "the Service for the members",
            ObjectGroup::Part(Part::ClientService) => "the Service for clients",
            ObjectGroup::Part(Part::LeaderService) => "the Service for the leader",
            ObjectGroup::Part(Part::DisruptionBudget) => "the PodDisruptionBudget",
            ObjectGroup::Part(Part::Certificates) => "the Certificate resources",
            ObjectGroup::Part(Part::Workload) => "the StatefulSet",
            ObjectGroup::Secrets(Plane::Client) => "the Secrets with the certificates for clients",
            ObjectGroup::Secrets(Plane::Peer) => "the Secrets with the certificates of the members",
        })
    }
}

/// An object that the crate `act` renders from the spec and the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    PeerService,
    ClientService,
    LeaderService,
    DisruptionBudget,
    /// The Certificate resources of cert-manager. Only used if `tls.source` is `CertManager`.
    Certificates,
    /// The StatefulSet.
    Workload,
}

/// A change to one Secret that contains certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsStep {
    /// Creates the Secret `<cluster>-ca` or `<cluster>-peer-ca` if it does not exist. If somebody has deleted the
    /// Secret, certificates exist already. Then the new bundle also contains the CAs from the bundles of these certificates.
    CreateCa(Plane),
    /// Issues a certificate with the signing CA, and stores it together with the bundle of the CA.
    IssueLeaf(Leaf),
    /// Copies the bundle of the CA into the Secret of an existing certificate.
    Distribute(Leaf),
    /// Creates the next CA if it does not exist, and adds it to the bundle. So both the signing and the next CA are trusted.
    StageCa(Plane),
    /// Makes the next CA the signing CA. Both stay trusted.
    SwitchCa(Plane),
    /// Removes all CAs except the signing one from the bundle.
    DropCa(Plane),
    /// Takes the CAs from the Secrets of the certificates in use, and adds them to the bundle of the operator's CA. Needed
    /// after `tls.source` has changed to `Operator`: the certificates in use are then still signed by another CA.
    TrustCasInUse(Plane),
    /// Copies a certificate that cert-manager or a user has issued into the Secret that members use. The bundle
    /// there does not change.
    CopyLeaf(Leaf),
    /// Prepares the use of new certificates from cert-manager or a user: takes the CAs from the Secrets of the new
    /// certificates, and adds them to the bundle of a certificate in use.
    AddTrust(Leaf),
    /// Follows `AddTrust` when the new certificates are in use. The bundle then keeps only the CAs from the Secrets of the new
    /// certificates.
    DropTrust(Leaf),
}

impl TlsStep {
    /// The plane whose Secrets the step changes.
    pub(crate) fn plane(self) -> Plane {
        match self {
            TlsStep::CreateCa(plane)
            | TlsStep::StageCa(plane)
            | TlsStep::SwitchCa(plane)
            | TlsStep::DropCa(plane)
            | TlsStep::TrustCasInUse(plane) => plane,
            TlsStep::IssueLeaf(leaf)
            | TlsStep::Distribute(leaf)
            | TlsStep::CopyLeaf(leaf)
            | TlsStep::AddTrust(leaf)
            | TlsStep::DropTrust(leaf) => leaf.plane(),
        }
    }
}

/// A Kubernetes Event to publish.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub warning: bool,
    pub reason: Reason,
    pub note: String,
}
