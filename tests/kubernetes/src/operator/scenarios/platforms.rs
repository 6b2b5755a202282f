//! The operator and its clusters on special platforms. Each platform needs its own node.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail, ensure};
use mainstay_harness::api_server::OPENSHIFT;
use mainstay_harness::command;
use mainstay_harness::stage::{Case, Stage};
use serde_json::{Value, json};

use super::{add_case_under_load, backup_pods, check_clients, create_with_load, members};
use crate::IpFamilies;
use crate::kubectl::{Kubectl, wait_output};
use crate::objects::{core_object, restricted_pod};
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::install::Metrics;

/// The first user id in the range that [`OPENSHIFT`] allows.
const ASSIGNED_USER: &str = "1000680000";

/// Like OpenShift, this policy sets `runAsUser` and `fsGroup` in each pod that does not set them.
const ASSIGN_USERS: &str = "
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: {name: assign-users}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >
          Object{spec: Object.spec{securityContext: Object.spec.securityContext{
            runAsUser: object.spec.?securityContext.?runAsUser.orValue(1000680000),
            fsGroup: object.spec.?securityContext.?fsGroup.orValue(1000680000)}}}
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: {name: assign-users}
spec: {policyName: assign-users}
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Platform {
    /// Pods and Services have only IPv6 addresses
    Ipv6,
    /// Pods and Services can have IPv4 and IPv6 addresses
    DualStack,
    /// The platform assigns the user ids of pods, like OpenShift
    Openshift,
    /// A rolling update replaces the members with members for arm64, which run in QEMU
    Arm64,
}

impl Platform {
    pub(crate) fn ip_families(self) -> IpFamilies {
        match self {
            Self::Ipv6 => IpFamilies::Ipv6,
            Self::DualStack => IpFamilies::DualStack,
            Self::Openshift | Self::Arm64 => IpFamilies::Ipv4,
        }
    }

    /// Configures Kubernetes before the operator is installed.
    pub(crate) fn prepare(self, kubectl: &Kubectl) -> Result<()> {
        match self {
            Self::Openshift => imitate_openshift(kubectl),
            _ => Ok(()),
        }
    }

    pub(crate) fn add_cases(self, cluster: &Stage<Cluster>) {
        let loaded = create_with_load(cluster);
        let created = loaded.map(|(cluster, _)| cluster.clone());
        let platform_case: (_, Case<Cluster>) = match self {
            Self::Ipv6 => ("pods have only IPv6 addresses", check_ipv6_only),
            Self::DualStack => ("a Service has both IP families", check_both_families),
            Self::Openshift => ("pods have the assigned user", check_users),
            Self::Arm64 => ("rolling update to arm64", members::rolling_update),
        };
        for case in [platform_case, ("leader's pod killed", members::kill_leader)] {
            add_case_under_load(&loaded, case);
        }
        loaded.finish("the client history is linearizable", |(_, load)| {
            check_clients(load)
        });
        created.case("a backup is verified", |cluster| {
            backup_pods::back_up(cluster)
        });
        created.case("the operator serves metrics", |cluster| {
            let metrics = Metrics::read(&Metrics::url(&cluster.kubectl)?)?;
            metrics.value("mainstay_operator_leader")
        });
    }
}

/// Makes the API server assign and check the user and group ids of pods, as OpenShift does. This detects bugs
/// like cloudnative-pg/cloudnative-pg#11245: there, pods had a fixed user id, which OpenShift rejects.
fn imitate_openshift(kubectl: &Kubectl) -> Result<()> {
    let mut apply = kubectl.command("apply -f -");
    command::run(&mut apply, &format!("{OPENSHIFT}---{ASSIGN_USERS}"))?.into_stdout(&apply)?;
    kubectl.run("wait crd --all --for=condition=Established")?;
    // The API server needs a moment before it uses a new policy, so wait until it assigns and checks the ids.
    let create_pod = |group: Value| {
        let mut spec = restricted_pod(json!({"name": "probe", "image": "none"}), json!([]));
        spec["securityContext"]["fsGroup"] = group;
        let pod = core_object("Pod", "probe", "spec", spec);
        let created = kubectl.send("create --dry-run=server -o=json -f -", &pod);
        Ok(created.unwrap_or_else(|error| format!("{error:#}")))
    };
    for (what, group, expected) in [
        ("a user is assigned", Value::Null, ASSIGNED_USER),
        ("other ids are rejected", json!(65532), "not in the range"),
    ] {
        let create = || create_pod(group.clone());
        wait_output(what, kubectl.limit, create, |text| text.contains(expected))?;
    }
    Ok(())
}

fn check_users(cluster: &Cluster) -> Result<()> {
    let path = "{.items[*].spec.securityContext.runAsUser}";
    let users = cluster.kubectl.field("pods --all-namespaces", path)?;
    let users: Vec<&str> = users.split_whitespace().collect();
    // Three members and the operator.
    ensure!(users == [ASSIGNED_USER; 4], "the users are {users:?}");
    Ok(())
}

fn check_ipv6_only(cluster: &Cluster) -> Result<()> {
    let found = addresses(
        cluster,
        "pods --all-namespaces",
        "{.items[*].status.podIPs[*].ip}",
    )?;
    let are_ipv6 = found.len() == 4 && found.iter().all(IpAddr::is_ipv6);
    ensure!(are_ipv6, "the pods have the addresses {found:?}");
    Ok(())
}

/// After a change of the spec, clients can use the Service with IPv4 and with IPv6.
fn check_both_families(cluster: &Cluster) -> Result<()> {
    cluster.patch(&json!({"services": {"client": {"ipFamilyPolicy": "PreferDualStack"}}}))?;
    let (service, path) = (
        format!("service {}-client", cluster.name),
        "{.spec.clusterIPs[*]}",
    );
    cluster
        .kubectl
        .wait_field(&service, path, |found| found.contains(' '))?;
    let found = addresses(cluster, &service, path)?;
    let [IpAddr::V4(_), IpAddr::V6(_)] = found[..] else {
        bail!("the Service has the addresses {found:?}");
    };
    for address in found {
        let address = SocketAddr::new(address, 2379);
        let etcdctl = Etcdctl::for_address(cluster, &cluster.administrator_secret(), address)?;
        // kube-proxy adds its rules a moment after the Service has got the address.
        let what = format!("a member responds at {address}");
        let list = || etcdctl.run(&["member", "list"]);
        wait_output(&what, cluster.kubectl.limit, list, |members| {
            members.lines().count() == 3
        })?;
    }
    Ok(())
}

fn addresses(cluster: &Cluster, objects: &str, path: &str) -> Result<Vec<IpAddr>> {
    let text = cluster.kubectl.field(objects, path)?;
    let addresses = text.split_whitespace().map(|address| Ok(address.parse()?));
    addresses.collect()
}
