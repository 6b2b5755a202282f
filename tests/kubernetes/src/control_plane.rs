//! The command lines of the datastore, API server, controller manager, scheduler and name server.

use anyhow::Result;

use crate::addresses::API_PORT;
use crate::kubeadm::CERTIFICATES;
use crate::node_config::{NodeConfig, Program};

// The node has its own network namespace, so the default ports are free.
const DATASTORE: &str = "https://127.0.0.1:2379";
const DATASTORE_PEERS: &str = "https://127.0.0.1:2380";

/// The command line of the datastore, which is etcd or Mainstay. Both accept these flags.
pub fn datastore(node: &NodeConfig) -> Program {
    let folder = &node.folder;
    let pair = mainstay_pki::CertFiles {
        cert: folder.join("pki/datastore.crt"),
        key: folder.join("pki/datastore.key"),
    };
    let tls = mainstay_pki::member_flags(&folder.join("pki/ca.crt"), &pair);
    let flags = format!(
        "--name=datastore
        // A tmpfs of the node. The datastore must not wait for a disk that other suites keep busy.
        --data-dir=/run/datastore
        --listen-client-urls={DATASTORE}
        --advertise-client-urls={DATASTORE}
        --listen-peer-urls={DATASTORE_PEERS}
        --initial-advertise-peer-urls={DATASTORE_PEERS}
        --initial-cluster=datastore={DATASTORE_PEERS}"
    );
    let program = Program::new("datastore", &node.datastore);
    program.arguments(&flags).arguments(&tls.join("\n"))
}

pub fn api_server(node: &NodeConfig) -> Program {
    let pki = node.folder.path_string("pki");
    let address = node.ip_families.node();
    let services = node.ip_families.list(|family| family.services);
    let (etcd_ca, etcd_client) = match node.has_static_datastore {
        true => (
            format!("{CERTIFICATES}/etcd/ca"),
            format!("{CERTIFICATES}/apiserver-etcd-client"),
        ),
        false => (format!("{pki}/ca"), format!("{pki}/datastore")),
    };
    node.peer("kube-apiserver").arguments(&format!(
        "--etcd-servers={DATASTORE}
        --etcd-cafile={etcd_ca}.crt
        --etcd-certfile={etcd_client}.crt
        --etcd-keyfile={etcd_client}.key
        --bind-address={address}
        --advertise-address={address}
        --secure-port={API_PORT}
        --cert-dir={pki}/generated
        --tls-cert-file={pki}/server.crt
        --tls-private-key-file={pki}/server.key
        --client-ca-file={pki}/ca.crt
        --kubelet-certificate-authority={pki}/ca.crt
        --kubelet-client-certificate={pki}/kubelet-client.crt
        --kubelet-client-key={pki}/kubelet-client.key
        // The host name of the node does not resolve, so `kubectl exec` and `kubectl logs` use the node's address.
        --kubelet-preferred-address-types=InternalIP
        --service-cluster-ip-range={services}
        --service-account-issuer=https://kubernetes.default.svc.cluster.local
        --service-account-key-file={pki}/service-accounts.crt
        --service-account-signing-key-file={pki}/service-accounts.key
        --authorization-mode=Node,RBAC
        // OpenShift enables the second plugin too. That plugin checks who may change the owners of an object.
        --enable-admission-plugins=NodeRestriction,OwnerReferencesPermissionEnforcement
        // The test for OpenShift assigns user ids with a MutatingAdmissionPolicy, which is a beta feature.
        --feature-gates=MutatingAdmissionPolicy=true
        --runtime-config=admissionregistration.k8s.io/v1beta1=true
        --allow-privileged=true"
    ))
}

pub fn controller_manager(node: &NodeConfig) -> Program {
    let pki = node.folder.path_string("pki");
    node.peer("kube-controller-manager").arguments(&format!(
        "--kubeconfig={pki}/controller-manager.kubeconfig
        --authentication-kubeconfig={pki}/controller-manager.kubeconfig
        --authorization-kubeconfig={pki}/controller-manager.kubeconfig
        --service-account-private-key-file={pki}/service-accounts.key
        --root-ca-file={pki}/ca.crt
        --use-service-account-credentials=true
        --bind-address=127.0.0.1
        --cert-dir={pki}/generated
        // With the default limits the start takes three seconds longer.
        --kube-api-qps=200
        --kube-api-burst=400
        // There is only one instance, so it need not wait for a leader election.
        --leader-elect=false"
    ))
}

pub fn scheduler(node: &NodeConfig) -> Program {
    let pki = node.folder.path_string("pki");
    node.peer("kube-scheduler").arguments(&format!(
        "--kubeconfig={pki}/scheduler.kubeconfig
        --authentication-kubeconfig={pki}/scheduler.kubeconfig
        --authorization-kubeconfig={pki}/scheduler.kubeconfig
        --bind-address=127.0.0.1
        --cert-dir={pki}/generated
        --leader-elect=false
        // The scheduler can retry a pod before the scheduler's cache shows that the pod's claim is bound.
        // By default, the next attempt then comes only after five minutes:
        // https://github.com/kubernetes/kubernetes/issues/93552
        --pod-max-in-unschedulable-pods-duration=5s"
    ))
}

/// CoreDNS. It resolves the DNS names inside the Kubernetes cluster, and answers NXDOMAIN for all other names.
pub fn name_server(node: &NodeConfig) -> Result<Program> {
    let kubeconfig = node.folder.kubeconfig();
    let address = node.ip_families.node();
    let (ttl, cache) = if node.caches_names {
        (30, "cache 30")
    } else {
        (5, "")
    };
    // The Corefile has two server blocks. In a single block, the plugin `template` would answer before the
    // plugin `kubernetes`.
    let corefile = format!(
        "cluster.local in-addr.arpa {{
            bind {address}
            errors
            {cache}
            kubernetes cluster.local in-addr.arpa {{
                kubeconfig {kubeconfig}
                pods insecure
                ttl {ttl}
            }}
        }}
        . {{
            bind {address}
            template ANY ANY {{
                rcode NXDOMAIN
            }}
        }}
        ",
        kubeconfig = kubeconfig.display()
    );
    let path = node.folder.join("etc/Corefile");
    mainstay_pki::write_atomically(&path, &corefile)?;
    let flag = format!("-conf={}", path.display());
    Ok(node.peer("coredns").arguments(&flag))
}
