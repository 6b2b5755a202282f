//! The command lines of containerd, kubelet and kube-proxy. Each function also writes the
//! configuration files of its program.

use anyhow::Result;
use mainstay_pki::write_atomically;
use serde_json::{Value, json};

use crate::folder::Folder;
use crate::network::BRIDGE;
use crate::node_config::{NodeConfig, Program};
use crate::{NAME, kubeadm, tools};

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
root = "{data}/root"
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
        socket = folder.containerd_socket().display(),
        conf = folder.path_string("cni/conf"),
    )
}

/// The CNI configuration: it connects pods to the node's bridge. `hairpinMode` allows a pod to
/// reach itself through its own Service.
fn network_config(node: &NodeConfig) -> Value {
    let (mut ranges, mut routes) = (Vec::new(), Vec::new());
    for family in node.ip_families.all() {
        ranges.push(json!([{
            "subnet": family.subnet,
            "gateway": family.node,
            "rangeStart": family.pods.0,
            "rangeEnd": family.pods.1,
        }]));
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
    Ok(node.peer("kubelet").arguments(&format!(
        "--config={config}
        --kubeconfig={folder}/pki/kubelet.kubeconfig
        --root-dir={folder}/kubelet
        --cert-dir={folder}/pki/generated
        --hostname-override={NAME}
        --node-ip={addresses}",
        addresses = node.ip_families.list(|family| family.node),
        config = config.display(),
        folder = folder.path().display(),
    )))
}

fn kubelet_config(node: &NodeConfig) -> Value {
    let (folder, address) = (&node.folder, node.ip_families.node());
    let pki = |name: &str| folder.join(&format!("pki/{name}"));
    let socket = format!("unix://{}", folder.containerd_socket().display());
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "authentication": {
            "anonymous": {"enabled": false},
            "webhook": {"enabled": true},
            "x509": {"clientCAFile": pki("ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": pki("kubelet.crt"),
        "tlsPrivateKeyFile": pki("kubelet.key"),
        "containerRuntimeEndpoint": socket,
        "staticPodPath": node.has_static_datastore.then_some(kubeadm::MANIFESTS),
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": format!("/{NAME}"),
        "clusterDNS": [address],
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
        // A changed Secret appears in the volumes of pods within this time.
        "syncFrequency": "5s",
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
        "hostnameOverride": NAME,
        "clientConnection": {"kubeconfig": folder.join("pki/proxy.kubeconfig")},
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
