//! For each reason of a condition, the commands that help the user. The reasons are explained in `docs/reference/conditions.md`.

use kube::ResourceExt;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::Bytes;
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};

/// The purpose of a command, and the command. [`fill`] replaces the placeholders `NAMESPACE`, `CLUSTER`, `NEW-CLUSTER`,
/// `VERSION` (the running version) and `QUOTA` (twice the current quota). A command with `MEMBER` is repeated for each member
/// that is not ready.
type Row = (&'static str, &'static str);

const PODS: Row = (
    "the nodes and the age of the pods",
    "kubectl -n NAMESPACE get pods -l app.kubernetes.io/instance=CLUSTER -o wide",
);
const ZONES: Row = (
    "the nodes and their zones",
    "kubectl get nodes -L topology.kubernetes.io/zone",
);
const POD: Row = (
    "the state and the events of the pod",
    "kubectl -n NAMESPACE describe pod MEMBER",
);
const LOG: Row = (
    "the log of the member",
    "kubectl -n NAMESPACE logs MEMBER --tail=50",
);
const PREVIOUS_LOG: Row = (
    "the log of the member before its last restart",
    "kubectl -n NAMESPACE logs MEMBER --previous --tail=50",
);
const REPLACE: Row = (
    "replace the member and its volume, if you cannot repair the member",
    "kubectl mainstay -n NAMESPACE member replace CLUSTER MEMBER",
);
const VOLUMES: Row = (
    "the volumes and their events",
    "kubectl -n NAMESPACE describe pvc -l app.kubernetes.io/instance=CLUSTER",
);
const ADOPT: Row = (
    "continue with the data of the former cluster",
    "kubectl -n NAMESPACE patch mainstaycluster CLUSTER --type=merge -p \
     '{\"spec\":{\"bootstrap\":{\"adoptVolumes\":true}}}'",
);
const BACKUPS: Row = (
    "the available backups",
    "kubectl -n NAMESPACE get mainstaybackups",
);
const REPLACE_DATA: Row = (
    "replace all data by a backup; this asks first",
    "kubectl mainstay -n NAMESPACE restore CLUSTER --backup BACKUP --replace-data",
);
const CANCEL_REPLACE_DATA: &str =
    "kubectl -n NAMESPACE annotate msc CLUSTER mainstay.dev/replace-data-";
const DOUBLE_QUOTA: Row = (
    "double the quota, if the volumes have enough space",
    "kubectl -n NAMESPACE patch msc CLUSTER --type=merge -p '{\"spec\":{\"quota\":\"QUOTA\"}}'",
);
const SECRETS: Row = ("the Secrets", "kubectl -n NAMESPACE get secrets");
const CLASSES: Row = ("the storage classes", "kubectl get storageclasses");
const OPERATOR: Row = (
    "find the operator, then read its log",
    "kubectl get pods -A -l app.kubernetes.io/name=mainstay-operator",
);
const KEEP_VERSION: Row = (
    "go back to the version that runs; if you use image.digest, add that version's digest",
    "kubectl -n NAMESPACE patch msc CLUSTER --type=merge -p '{\"spec\":{\"version\":\"VERSION\"}}'",
);
const RECOVER: Row = (
    "or recover the cluster from one survivor; this shows what will be lost and asks first",
    "kubectl mainstay -n NAMESPACE recover CLUSTER",
);

const ADVICE: &[(Reason, &[Row])] = &[
    (
        Reason::Standby,
        &[(
            "the state of the migration; with --from-endpoints, also that of the source",
            "kubectl mainstay -n NAMESPACE migrate status CLUSTER",
        )],
    ),
    (
        Reason::DeletionRefused,
        &[
            (
                "keep the volumes of all claims that are being deleted; without this, the last command deletes their data",
                "for volume in $(kubectl -n NAMESPACE get pvc \
                 -o jsonpath='{.items[?(@.metadata.deletionTimestamp)].spec.volumeName}'); do \
                 kubectl patch pv $volume -p '{\"spec\":{\"persistentVolumeReclaimPolicy\":\"Retain\"}}'; done",
            ),
            (
                "back up the data, unless the namespace is being deleted",
                "kubectl mainstay -n NAMESPACE backup CLUSTER --claim CLAIM --wait",
            ),
            (
                "only when the data is safe, allow the deletion of the cluster",
                "kubectl -n NAMESPACE patch mainstaycluster CLUSTER --type=merge \
                 -p '{\"spec\":{\"deletionProtection\":false}}'",
            ),
        ],
    ),
    (
        Reason::Hibernated,
        &[(
            "start the cluster again",
            "kubectl mainstay -n NAMESPACE hibernate CLUSTER --wake",
        )],
    ),
    (
        Reason::Paused,
        &[(
            "let the operator work again",
            "kubectl mainstay -n NAMESPACE resume CLUSTER",
        )],
    ),
    (
        Reason::StateUnknown,
        &[
            PODS,
            (
                "network policies that may block the operator from port 2379 of the pods",
                "kubectl -n NAMESPACE describe networkpolicies",
            ),
            OPERATOR,
        ],
    ),
    (
        Reason::PodsDown,
        &[PODS, POD, ("the nodes", "kubectl get nodes")],
    ),
    (
        Reason::VolumesLost,
        &[
            BACKUPS,
            (
                "restore a backup into a new cluster",
                "kubectl mainstay -n NAMESPACE restore NEW-CLUSTER --backup BACKUP",
            ),
            REPLACE_DATA,
            RECOVER,
        ],
    ),
    (Reason::MemberUnavailable, &[POD, LOG, ZONES]),
    (Reason::MemberCrashing, &[POD, PREVIOUS_LOG, REPLACE]),
    (Reason::VolumeLost, &[VOLUMES, REPLACE]),
    (Reason::MemberStalled, &[POD, LOG]),
    (Reason::RolloutStalled, &[POD, LOG, PREVIOUS_LOG, REPLACE]),
    (
        Reason::EvictionRefused,
        &[
            (
                "the budgets, and how many evictions they allow",
                "kubectl -n NAMESPACE get poddisruptionbudgets",
            ),
            PODS,
        ],
    ),
    (
        Reason::WindowInvalid,
        &[(
            "correct the schedule, or remove the window",
            "kubectl -n NAMESPACE patch msc CLUSTER --type=merge -p '{\"spec\":{\"maintenanceWindow\":null}}'",
        )],
    ),
    (Reason::VersionRefused, &[KEEP_VERSION]),
    (
        Reason::OlderMember,
        &[
            (
                "to finish the upgrade, stop all members",
                "kubectl -n NAMESPACE patch msc CLUSTER --type=merge -p '{\"spec\":{\"hibernated\":true}}'",
            ),
            (
                "when the phase is Hibernated, start them with the new version",
                "kubectl -n NAMESPACE patch msc CLUSTER --type=merge -p '{\"spec\":{\"hibernated\":false}}'",
            ),
            KEEP_VERSION,
        ],
    ),
    (
        Reason::UnknownMember,
        &[(
            "get a certificate, so that you can list and remove members with etcdctl",
            "kubectl mainstay -n NAMESPACE certificate CLUSTER",
        )],
    ),
    (
        Reason::TooManyReplacements,
        &[
            PODS,
            VOLUMES,
            ("the nodes", "kubectl describe nodes"),
            REPLACE,
        ],
    ),
    (Reason::SpaceExhausted, &[DOUBLE_QUOTA]),
    (Reason::QuotaNear, &[DOUBLE_QUOTA]),
    (Reason::DataCorrupt, &[LOG, REPLACE]),
    (Reason::VolumesFound, &[VOLUMES, ADOPT, REPLACE_DATA]),
    (Reason::RecordLost, &[BACKUPS, OPERATOR]),
    (Reason::RecordForeign, &[ADOPT]),
    (
        Reason::ObjectForeign,
        &[(
            "find the owner of the object that already has the name",
            "kubectl -n NAMESPACE get services,secrets,poddisruptionbudgets,statefulsets,pvc --show-labels",
        )],
    ),
    (
        Reason::RecoveryRefused,
        &[(
            "request the recovery again, with the right recovery number",
            RECOVER.1,
        )],
    ),
    (Reason::SecretMissing, &[SECRETS]),
    (Reason::StorageClassUnknown, &[CLASSES]),
    (Reason::VolumePending, &[VOLUMES, CLASSES]),
    (Reason::GrowthRefused, &[CLASSES]),
    (Reason::GrowthStalled, &[VOLUMES]),
    (
        Reason::VolumeFull,
        &[
            VOLUMES,
            PREVIOUS_LOG,
            (
                "enlarge the volumes automatically, up to a limit",
                "kubectl -n NAMESPACE patch mainstaycluster CLUSTER --type=merge -p \
                 '{\"spec\":{\"storage\":{\"maxSize\":\"64Gi\"}}}'",
            ),
        ],
    ),
    (Reason::ImageUnavailable, &[POD]),
    (
        Reason::Unschedulable,
        &[
            POD,
            ("the free resources of the nodes", "kubectl describe nodes"),
        ],
    ),
    (
        Reason::PodsRefused,
        &[
            (
                "why the pods are refused",
                "kubectl -n NAMESPACE describe statefulset CLUSTER",
            ),
            ("the quotas", "kubectl -n NAMESPACE describe resourcequotas"),
        ],
    ),
    (
        Reason::BackupMissing,
        &[
            BACKUPS,
            (
                "the claims and Secrets that the restore may need",
                "kubectl -n NAMESPACE get pvc,secrets",
            ),
        ],
    ),
    (Reason::BackupsFound, &[BACKUPS]),
    (
        Reason::BackupsUnreadable,
        &[(
            "the Jobs that read the backups",
            "kubectl -n NAMESPACE describe jobs -l app.kubernetes.io/instance=CLUSTER",
        )],
    ),
    (
        Reason::RestoreFailed,
        &[
            (
                "why the snapshot could not be copied",
                "kubectl -n NAMESPACE logs CLUSTER-0 -c restore",
            ),
            BACKUPS,
            (
                "if this restore replaces data that still exists, cancel it and start the old members",
                CANCEL_REPLACE_DATA,
            ),
        ],
    ),
    (
        Reason::RestoreRefused,
        &[
            REPLACE_DATA,
            (
                "or keep the data, and withdraw the request",
                CANCEL_REPLACE_DATA,
            ),
        ],
    ),
    (Reason::ApplyFailed, &[OPERATOR]),
    (Reason::CertificatesPending, &[SECRETS, OPERATOR]),
    (Reason::CertificatesExpiring, &[SECRETS]),
    (Reason::CertificatesExpired, &[SECRETS, OPERATOR]),
    (Reason::AuthorityChanging, &[SECRETS]),
    (Reason::NamesMissing, &[SECRETS]),
    (Reason::SameNode, &[PODS, ZONES]),
    (Reason::SameZone, &[PODS, ZONES]),
];

/// A command and its purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    pub purpose: &'static str,
    pub command: String,
}

/// Whether a reason needs no action by the user. False for an unknown reason, which can come from a newer operator.
pub fn needs_no_action(reason: &str) -> bool {
    let has_name = |known: &Reason| known.to_string() == reason;
    Reason::ALL.iter().any(has_name) && !ADVICE.iter().any(|(known, _)| has_name(known))
}

/// The commands for these reasons, without duplicates.
pub fn for_reasons(
    reasons: &[String],
    cluster: &MainstayCluster,
    status: &MainstayClusterStatus,
) -> Vec<Advice> {
    let find_entry = |reason: &String| {
        let mut entries = ADVICE.iter();
        entries.find(|(known, _)| known.to_string() == *reason)
    };
    let rows = reasons
        .iter()
        .filter_map(find_entry)
        .flat_map(|(_, rows)| *rows)
        .filter(|row| **row != REPLACE || can_replace(cluster, status));
    let mut commands: Vec<Advice> = Vec::new();
    for row in rows {
        for advice in fill(row, cluster, status) {
            if !commands.iter().any(|known| known.command == advice.command) {
                commands.push(advice);
            }
        }
    }
    commands
}

/// Whether the operator would replace a member that is not ready. The other voters must be a quorum without it.
fn can_replace(cluster: &MainstayCluster, status: &MainstayClusterStatus) -> bool {
    let ready = status.members.iter().filter(|member| member.ready).count();
    let others = status.members.len().saturating_sub(1);
    ready > others / 2 && !cluster.spec.paused
}

fn fill(
    (purpose, template): &Row,
    cluster: &MainstayCluster,
    status: &MainstayClusterStatus,
) -> Vec<Advice> {
    let quota = Bytes(cluster.spec.quota_bytes().saturating_mul(2));
    let command = template
        .replace("NAMESPACE", &cluster.namespace().unwrap_or_default())
        .replace("NEW-CLUSTER", &format!("{}-restored", cluster.name_any()))
        .replace("CLUSTER", &cluster.name_any())
        .replace("VERSION", status.version.as_deref().unwrap_or_default())
        .replace("QUOTA", &quota.to_string());
    let advice = |command| Advice { purpose, command };
    if !command.contains("MEMBER") {
        return vec![advice(command)];
    }
    let not_ready = status.members.iter().filter(|member| !member.ready);
    not_ready
        .map(|member| advice(command.replace("MEMBER", &member.name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use mainstay_operator_api::MainstayClusterSpec;
    use mainstay_operator_api::status::MemberStatus;

    use super::*;

    /// Reasons for normal states, and for states that end by themselves.
    const NEEDS_NO_ACTION: &[Reason] = &[
        Reason::Opened,
        Reason::Reconciled,
        Reason::QuorumServes,
        Reason::Bootstrapping,
        Reason::Restoring,
        Reason::ScalingUp,
        Reason::ScalingDown,
        Reason::Replacing,
        Reason::RollingOut,
        Reason::Rotating,
        Reason::WindowClosed,
        Reason::Resizing,
        Reason::Hibernating,
        Reason::Waking,
        Reason::Adopting,
        Reason::Recovering,
        Reason::FreeingSpace,
        Reason::Deleting,
        Reason::WaitingForMembers,
        Reason::CertificatesValid,
        Reason::Spread,
    ];

    fn cluster() -> MainstayCluster {
        let mut cluster = MainstayCluster::new("db", MainstayClusterSpec::default());
        cluster.metadata.namespace = Some("prod".into());
        cluster
    }

    fn status() -> MainstayClusterStatus {
        let member = |name: &str, ready| MemberStatus {
            name: name.into(),
            ready,
            ..MemberStatus::default()
        };
        MainstayClusterStatus {
            version: Some("0.1.0".into()),
            members: vec![member("db-0", true), member("db-1", false)],
            ..MainstayClusterStatus::default()
        }
    }

    #[test]
    fn every_reason_that_needs_an_action_has_commands() {
        for reason in Reason::ALL {
            let advice = for_reasons(&[reason.to_string()], &cluster(), &status());
            assert_eq!(
                advice.is_empty(),
                NEEDS_NO_ACTION.contains(reason),
                "{reason}"
            );
            assert_eq!(
                advice.is_empty(),
                needs_no_action(&reason.to_string()),
                "{reason}"
            );
            for advice in advice {
                let placeholders = ["NAMESPACE", "CLUSTER", "MEMBER", "VERSION", "QUOTA"];
                let is_filled = !placeholders
                    .iter()
                    .any(|word| advice.command.contains(word));
                assert!(is_filled, "{reason}: {}", advice.command);
            }
        }
    }

    #[test]
    fn commands_are_only_for_members_that_are_not_ready_and_are_not_repeated() {
        let reasons = ["MemberCrashing", "MemberUnavailable"].map(str::to_owned);
        let advice = for_reasons(&reasons, &cluster(), &status());
        let commands: Vec<&str> = advice
            .iter()
            .map(|advice| advice.command.as_str())
            .collect();
        assert_eq!(
            commands,
            [
                "kubectl -n prod describe pod db-1",
                "kubectl -n prod logs db-1 --previous --tail=50",
                "kubectl mainstay -n prod member replace db db-1",
                "kubectl -n prod logs db-1 --tail=50",
                "kubectl get nodes -L topology.kubernetes.io/zone",
            ]
        );
    }

    #[test]
    fn a_replacement_is_only_advised_if_the_operator_would_carry_it_out() {
        let is_advised = |paused: bool, ready: &[bool]| {
            let (mut cluster, mut status) = (cluster(), status());
            cluster.spec.paused = paused;
            let member = |ready: &bool| MemberStatus {
                ready: *ready,
                ..MemberStatus::default()
            };
            status.members = ready.iter().map(member).collect();
            let advice = for_reasons(&["VolumeLost".to_owned()], &cluster, &status);
            advice
                .iter()
                .any(|it| it.command.contains("member replace"))
        };
        assert!(is_advised(false, &[true, true, false]));
        assert!(!is_advised(true, &[true, true, false]));
        assert!(!is_advised(false, &[true, false, false]));
        assert!(!is_advised(false, &[false]));
    }

    #[test]
    fn values_are_filled_in() {
        let reasons = ["VersionRefused", "SpaceExhausted"].map(str::to_owned);
        let advice = for_reasons(&reasons, &cluster(), &status());
        assert!(advice[0].command.contains(r#"{"version":"0.1.0"}"#));
        assert!(advice[1].command.contains(r#"{"quota":"4Gi"}"#));
    }
}
