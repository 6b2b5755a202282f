//! The command lines of containerd, kubelet, kube-proxy and the CSI plugin. Each function also writes the
//! configuration files of its program.

use std::path::PathBuf;

use anyhow::Result;
use mainstay_pki::write_atomically;
use serde_json::{Value, json};

use crate::folder::Folder;
use crate::network::BRIDGE;
use crate::node_config::{NodeConfig, Program, Role};
use crate::workers::name::ZONE_LABEL;
use crate::{NAME, identity, kubeadm, provisioner, tools};

/// The image of the process that keeps a pod's namespaces open; `image.rs` creates it.
pub const PAUSE: &str = "mainstay.invalid/pause:1";

pub fn containerd(node: &NodeConfig) -> Result<Program> {
    let folder = &node.folder;
    let config = folder.join("etc/containerd.toml");
    write_atomically(&config, &containerd_config(folder))?;
    let network = folder.join("cni/conf/10-bridge.conflist");
    write_atomically(&network, &network_config(node).to_string())?;
    let flag = format!("--config={}", config.display());
    Ok(Program::new("containerd", "containerd".as_ref()).arguments(&flag))
}

fn containerd_config(folder: &Folder) -> String {
    let (data, plugins) = (folder.path_string("containerd"), tools::CNI_PLUGINS);
    format!(
        r#"version = 2
root = "{root}"
state = "{data}/state"
[grpc]
address = "{socket}"
[plugins."io.containerd.internal.v1.opt"]
path = "{data}/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
# Lowering an OOM score needs a capability that root does not have in every container.
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{plugins}"
conf_dir = "{conf}"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
Root = "{data}/runc"
"#,
        root = folder.containerd_root().display(),
        socket = folder.containerd_socket().display(),
        conf = folder.path_string("cni/conf"),
    )
}

/// The CNI configuration: it connects pods to the node's bridge. `hairpinMode` allows a pod to
/// reach itself through its own Service.
fn network_config(node: &NodeConfig) -> Value {
    let (mut ranges, mut routes) = (Vec::new(), Vec::new());
    for family in node.ip_families.all() {
        ranges.push(match node.worker() {
            Some(name) => json!([{"subnet": name.pod_subnet()}]),
            None => json!([{
                "subnet": family.subnet,
                "gateway": family.node,
                "rangeStart": family.pods.0,
                "rangeEnd": family.pods.1,
            }]),
        });
        routes.push(json!({"dst": family.everywhere}));
    }
    json!({
        "cniVersion": "0.4.0",
        "name": NAME,
        "plugins": [{
            "type": "bridge",
            "bridge": BRIDGE,
            "isGateway": true,
            "hairpinMode": true,
            "ipam": {
                "type": "host-local",
                "dataDir": node.folder.join("cni/addresses"),
                "ranges": ranges,
                "routes": routes,
            },
        }],
    })
}

pub fn kubelet(node: &NodeConfig) -> Result<Program> {
    let folder = &node.folder;
    let config = folder.join("etc/kubelet.json");
    write_atomically(&config, &format!("{:#}", kubelet_config(node)))?;
    let (addresses, labels) = match node.worker() {
        Some(name) => (
            name.address().to_string(),
            format!("{ZONE_LABEL}={}", name.zone),
        ),
        None => (node.ip_families.list(|family| family.node), String::new()),
    };
    Ok(node.peer("kubelet").arguments(&format!(
        "--config={config}
        --kubeconfig={kubeconfig}
        --root-dir={folder}/kubelet
        --cert-dir={folder}/pki/generated
        --hostname-override={name}
        --node-labels={labels}
        --node-ip={addresses}",
        config = config.display(),
        kubeconfig = kubelet_file(node, "kubeconfig").display(),
        folder = folder.path().display(),
        name = node.name(),
    )))
}

fn kubelet_file(node: &NodeConfig, extension: &str) -> PathBuf {
    let file = identity::kubelet_file(&node.name());
    node.cluster().join(&format!("pki/{file}.{extension}"))
}

fn kubelet_config(node: &NodeConfig) -> Value {
    let folder = &node.folder;
    let taints = matches!(node.role, Role::ControlPlane)
        .then(|| json!([{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]));
    let socket = format!("unix://{}", folder.containerd_socket().display());
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": node.address(),
        "registerWithTaints": taints,
        "authentication": {
            "anonymous": {"enabled": false},
            "webhook": {"enabled": true},
            "x509": {"clientCAFile": node.cluster().join("pki/ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": kubelet_file(node, "crt"),
        "tlsPrivateKeyFile": kubelet_file(node, "key"),
        "containerRuntimeEndpoint": socket,
        "staticPodPath": node.has_static_datastore.then_some(kubeadm::MANIFESTS),
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": node.group().path_in_hierarchy(),
        "clusterDNS": [node.ip_families.node()],
        "clusterDomain": "cluster.local",
        // Pods do not inherit the DNS search domains of this machine.
        "resolvConf": "",
        "failSwapOn": false,
        // Since Kubernetes 1.35, the kubelet by default refuses a machine with version 1 of control groups.
        "failCgroupV1": false,
        "healthzPort": 0,
        "podLogsDir": folder.join("pods"),
        "volumePluginDir": folder.join("kubelet/plugins-volume"),
        "makeIPTablesUtilChains": false,
        // A changed Secret appears in the volumes of pods within this time. Workers have the default of Kubernetes.
        "syncFrequency": if node.worker().is_some() { "1m" } else { "5s" },
        // The node shares the disk of this machine, so the kubelet must not react when the disk is nearly full.
        "imageGCHighThresholdPercent": 100,
        "imageGCLowThresholdPercent": 99,
        "evictionHard": {
            "imagefs.available": "0%",
            "imagefs.inodesFree": "0%",
            "memory.available": "100Mi",
            "nodefs.available": "0%",
            "nodefs.inodesFree": "0%",
        },
    })
}

pub fn proxy(node: &NodeConfig) -> Result<Program> {
    let folder = &node.folder;
    let config = folder.join("etc/proxy.json");
    let content = json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "iptables",
        "hostnameOverride": node.name(),
        "clientConnection": {"kubeconfig": node.cluster().join("pki/proxy.kubeconfig")},
        "healthzBindAddress": "127.0.0.1:10256",
        "metricsBindAddress": "127.0.0.1:10249",
        // Client and server pods are on one bridge. Without masquerading, responses would go
        // directly to the client, and the Service address would not be translated back.
        "iptables": {"masqueradeAll": true, "localhostNodePorts": false},
        // The conntrack settings apply to the whole machine. With 0, kube-proxy leaves them unchanged.
        "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    });
    write_atomically(&config, &format!("{content:#}"))?;
    let flag = format!("--config={}", config.display());
    Ok(node.peer("kube-proxy").arguments(&flag))
}

/// The program of `tests/peers/csi`, which mounts zonal volumes.
pub fn csi_plugin(node: &NodeConfig) -> Program {
    node.peer("csi-plugin").arguments(&format!(
        "-driver={}
        -node={}
        -socket={}
        -volumes={}",
        provisioner::CSI_DRIVER,
        node.name(),
        node.folder.path_string("kubelet/plugins_registry/csi.sock"),
        node.cluster().volumes().display(),
    ))
}
