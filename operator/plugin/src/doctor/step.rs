//! Describes a step of the planner for users.

use mainstay_ids::MemberId;
use mainstay_operator_plan::observed::{AlarmKind, Cluster, Leaf, MemberView, Observed, Plane};
use mainstay_operator_plan::step::{Part, Step, TlsStep};

/// The rest of a sentence that starts with "The operator".
pub fn describe(step: &Step, observed: &Observed) -> String {
    let cluster = &observed.cluster;
    let member = |ordinal: &u32| cluster.member(*ordinal);
    let by_id = |id: &MemberId| member_name(observed, *id);
    match step {
        Step::AddFinalizer => "adds its finalizer to the resource".into(),
        Step::Apply(parts) => format!("writes {}", describe_parts(parts, cluster)),
        Step::WriteRecord(_) => format!(
            "records its next change in the ConfigMap {}-members",
            cluster.name
        ),
        Step::ScaleWorkload { replicas } => format!("sets the StatefulSet to {replicas} pods"),
        Step::RecreateWorkload { .. } => {
            "replaces the StatefulSet and leaves its pods running".into()
        }
        Step::AddLearner { ordinal, .. } => format!("adds {} as a learner", member(ordinal)),
        Step::Promote { id } => format!("makes {} a voter", by_id(id)),
        Step::RemoveMember { id } => format!("removes the member {}", by_id(id)),
        Step::MoveLeader { from, to } => {
            format!("moves the leadership from {} to {}", by_id(from), by_id(to))
        }
        Step::EvictPod { ordinal, .. } => format!(
            "evicts the pod {}, and the StatefulSet creates it again",
            member(ordinal)
        ),
        Step::DeletePod { ordinal, .. } => format!(
            "deletes the pod {}, and the StatefulSet creates it again",
            member(ordinal)
        ),
        Step::DeleteVolume { ordinal, .. } => format!("deletes the volume of {}", member(ordinal)),
        Step::RetainVolume { name, .. } => {
            format!("keeps the PersistentVolume {name} until the new member has caught up")
        }
        Step::ReleaseVolume { name, .. } => {
            format!("gives the PersistentVolume {name} its reclaim policy Delete back")
        }
        Step::GrowVolume { ordinal, .. } => format!("enlarges the volume of {}", member(ordinal)),
        Step::AnnotatePods { ordinals, .. } => {
            let names: Vec<String> = ordinals.iter().map(member).collect();
            format!(
                "makes {} read Secrets and ConfigMaps again",
                names.join(", ")
            )
        }
        Step::CreateCertificates => "creates the CAs and the certificates".into(),
        Step::ChangeTls(step) => describe_tls(step),
        Step::Compact { revision } => format!("compacts the history up to revision {revision}"),
        Step::Disarm(alarm) => {
            let kind = match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE",
                AlarmKind::Corrupt => "CORRUPT",
            };
            format!("disarms the alarm {kind} of {}", by_id(&alarm.member))
        }
        Step::EnableAuth => "enables authentication".into(),
        Step::LabelVolume { ordinal, .. } => format!("labels the volume of {}", member(ordinal)),
        Step::DisableAuth => "disables authentication".into(),
        Step::SetRootPassword => "sets the password of root".into(),
        Step::StopWorkload { .. } => "stops all pods".into(),
        Step::DeleteWorkload { .. } => "deletes the StatefulSet".into(),
        Step::RemoveFinalizer => "removes its finalizer, and the resource is deleted".into(),
    }
}

fn member_name(observed: &Observed, id: MemberId) -> String {
    let members = match &observed.members {
        MemberView::Known(members) => members.list.as_slice(),
        MemberView::Unknown(_) => &[],
    };
    let known = members.iter().find(|member| member.id == id);
    let with_name = known.filter(|member| !member.name.is_empty());
    with_name.map_or_else(|| id.to_string(), |member| member.name.clone())
}

fn describe_parts(parts: &[Part], cluster: &Cluster) -> String {
    let name = &cluster.name;
    let texts = parts.iter().map(|part| match part {
        Part::PeerService => format!("Service {name}-peer"),
        Part::ClientService => format!("Service {name}-client"),
        Part::LeaderService => format!("Service {name}-leader"),
        Part::DisruptionBudget => format!("PodDisruptionBudget {name}"),
        Part::Certificates => "the Certificate resources of cert-manager".to_owned(),
        Part::Workload => format!("StatefulSet {name}"),
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn describe_tls(step: &TlsStep) -> String {
    let ca = |plane: &Plane| match plane {
        Plane::Client => "the client CA",
        Plane::Peer => "the peer CA",
    };
    let usage = |leaf: &Leaf| match leaf {
        Leaf::Server => "members use for clients",
        Leaf::Peer => "members use for each other",
        Leaf::Client => "root uses",
        Leaf::Operator => "the operator uses",
    };
    match step {
        TlsStep::CreateCa(plane) => format!("creates {}", ca(plane)),
        TlsStep::IssueLeaf(leaf) => format!("issues the certificate that {}", usage(leaf)),
        TlsStep::Distribute(leaf) => {
            format!(
                "updates the trusted CAs for the certificate that {}",
                usage(leaf)
            )
        }
        TlsStep::StageCa(plane) => format!("creates the CA that will replace {}", ca(plane)),
        TlsStep::SwitchCa(plane) => format!("replaces {} with the next CA", ca(plane)),
        TlsStep::DropCa(plane) => format!("removes the old CA from the bundle of {}", ca(plane)),
        TlsStep::TrustCasInUse(plane) => {
            format!(
                "adds the CAs that signed the current certificates to the bundle of {}",
                ca(plane)
            )
        }
        TlsStep::CopyLeaf(leaf) => {
            format!("copies the newly issued certificate that {}", usage(leaf))
        }
        TlsStep::AddTrust(leaf) => {
            format!(
                "trusts the new issuer of the certificate that {}",
                usage(leaf)
            )
        }
        TlsStep::DropTrust(leaf) => {
            format!(
                "stops trusting the old issuer of the certificate that {}",
                usage(leaf)
            )
        }
    }
}
