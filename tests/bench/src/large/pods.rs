//! Objects that are shaped like the pods in an API server's store. Each has text that all pods share, text of its
//! deployment, and ids of its own. Random or repeated bytes would make the size on disk meaningless.

use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;

pub const PREFIX: &str = "/registry/pods/";
pub const PREFIX_END: &str = "/registry/pods0";
const OBJECT_BYTES: usize = 4096;
/// A key ends with the id of its pod, in this many hexadecimal digits.
const ID_DIGITS: usize = 16;
const DEPLOYMENTS: u64 = 2000;
const DEPLOYMENTS_PER_NAMESPACE: u64 = 10;

/// In these texts, `@` is a random digit that the pods of a deployment share, and `#` one of the pod itself.
const HEAD: &str = r#"k8s v1 Pod name:app-@@@@@@-@@@@@@@@@@-##### generateName:app-@@@@@@-@@@@@@@@@@- namespace:team-@@@@
uid:########-####-####-####-############ creationTimestamp:17######## labels:app.kubernetes.io/name=app-@@@@@@
app.kubernetes.io/instance=@@@@@@@@ app.kubernetes.io/version=1.@@.@ pod-template-hash=@@@@@@@@@@
annotations:checksum/config=@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@ prometheus.io/scrape=true
cni.projectcalico.org/containerID=################################################################
cni.projectcalico.org/podIP=10.##.##.##/32 ownerReferences:apps/v1 ReplicaSet uid:@@@@@@@@-@@@@-@@@@-@@@@-@@@@@@@@@@@@
managedFields:kube-controller-manager Update v1 17######## FieldsV1 {"f:metadata":{"f:annotations":{".":{},"f:checksum/config":{}},
"f:generateName":{},"f:labels":{".":{},"f:app.kubernetes.io/instance":{},"f:app.kubernetes.io/name":{},"f:pod-template-hash":{}},
"f:ownerReferences":{}},"f:spec":{"f:containers":{"k:{\"name\":\"main\"}":{".":{},"f:env":{},"f:image":{},"f:imagePullPolicy":{},
"f:livenessProbe":{".":{},"f:failureThreshold":{},"f:httpGet":{".":{},"f:path":{},"f:port":{},"f:scheme":{}},"f:periodSeconds":{}},
"f:name":{},"f:ports":{},"f:resources":{".":{},"f:limits":{".":{},"f:memory":{}},"f:requests":{".":{},"f:cpu":{},"f:memory":{}}},
"f:terminationMessagePath":{},"f:terminationMessagePolicy":{}}},"f:dnsPolicy":{},"f:enableServiceLinks":{},"f:restartPolicy":{},
"f:schedulerName":{},"f:securityContext":{},"f:terminationGracePeriodSeconds":{}}} kubelet Update v1 17######## FieldsV1 {"f:status":
{"f:conditions":{"k:{\"type\":\"ContainersReady\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}},
"k:{\"type\":\"Initialized\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}},"k:{\"type\":\"Ready\"}":
{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}}},"f:containerStatuses":{},"f:hostIP":{},"f:phase":{},
"f:podIP":{},"f:podIPs":{".":{},"k:{\"ip\":\"10.##.##.##\"}":{".":{},"f:ip":{}}},"f:startTime":{}}} status
volumes:kube-api-access-##### projected serviceAccountToken 3607 token kube-root-ca.crt ca.crt downwardAPI metadata.namespace
containers:main registry.example/team-@@@@/app-@@@@@@:1.@@.@ ports:http 80@@ TCP limits:memory @@@Mi requests:cpu @@0m memory @@@Mi
volumeMounts:kube-api-access-##### /var/run/secrets/kubernetes.io/serviceaccount livenessProbe:/healthz HTTP /dev/termination-log
IfNotPresent File Always ClusterFirst default nodeName:node-########-#### default-scheduler PreemptLowerPriority
tolerations:node.kubernetes.io/not-ready Exists NoExecute 300 node.kubernetes.io/unreachable Exists NoExecute 300
status:Running PodReadyToStartContainers True 17######## Initialized True 17######## Ready True 17########
ContainersReady True 17######## PodScheduled True 17######## hostIP:10.#.##.## podIP:10.##.##.## startTime:17######## Burstable
imageID:sha256:@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@
containerID:containerd://################################################################ env:"#;
/// Environment variables fill the rest.
const VARIABLE: &str =
    "SETTING_@@@@@@_URL=https://service-@@@@@@.team-@@@@.svc.cluster.local:80@@/api ";

/// What identifies a pod in its key.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PodId(u64);

impl PodId {
    pub fn of_key(key: &[u8]) -> Result<PodId> {
        let digits = key
            .last_chunk::<ID_DIGITS>()
            .context("a key is too short for a pod")?;
        Ok(PodId(u64::from_str_radix(str::from_utf8(digits)?, 16)?))
    }
}

#[derive(Clone)]
pub struct Pods {
    pub count: u64,
    deployments: Arc<Vec<Vec<u8>>>,
    /// Where an object has digits of its own.
    own_digits: Arc<Vec<usize>>,
}

impl Pods {
    pub fn new(gigabytes: f64) -> Pods {
        Pods::with_count((gigabytes * 1e9) as u64 / OBJECT_BYTES as u64)
    }

    pub fn with_count(count: u64) -> Pods {
        let text = HEAD.bytes().chain(VARIABLE.bytes().cycle());
        let template: Vec<u8> = text.take(OBJECT_BYTES).collect();
        let places = |mark| Vec::from_iter((0..OBJECT_BYTES).filter(|at| template[*at] == mark));
        let shared_digits = places(b'@');
        let deployments = (0..DEPLOYMENTS).map(|number| fill(&template, &shared_digits, number));
        Pods {
            count,
            deployments: Arc::new(deployments.collect()),
            own_digits: Arc::new(places(b'#')),
        }
    }

    /// Successive numbers are far apart in the order of keys.
    pub fn key(&self, number: u64) -> Bytes {
        let (deployment, pod) = (mix(number) % DEPLOYMENTS, mix(number));
        let namespace = namespace(deployment / DEPLOYMENTS_PER_NAMESPACE);
        format!("{namespace}/app-{deployment:04}-{pod:0ID_DIGITS$x}").into()
    }

    /// The first key and the end of the range of each namespace.
    pub fn namespaces() -> impl Iterator<Item = (Bytes, Bytes)> {
        (0..DEPLOYMENTS / DEPLOYMENTS_PER_NAMESPACE).map(|number| {
            let name = namespace(number);
            (format!("{name}/").into(), format!("{name}0").into())
        })
    }

    pub fn value(&self, number: u64, version: u64) -> Bytes {
        self.value_of(PodId(mix(number)), version)
    }

    pub fn value_of(&self, PodId(id): PodId, version: u64) -> Bytes {
        let deployment = &self.deployments[(id % DEPLOYMENTS) as usize];
        fill(deployment, &self.own_digits, id ^ version).into()
    }
}

/// The beginning of the keys of a namespace.
fn namespace(number: u64) -> String {
    format!("{PREFIX}team-{number:03}")
}

fn fill(template: &[u8], places: &[usize], mut seed: u64) -> Vec<u8> {
    let mut object = template.to_vec();
    for group in places.chunks(16) {
        seed = mix(seed);
        let mut digits = seed;
        for place in group {
            object[*place] = b"0123456789abcdef"[(digits & 15) as usize];
            digits >>= 4;
        }
    }
    object
}

/// SplitMix64: different numbers give different results, which look random.
pub fn mix(number: u64) -> u64 {
    let mut value = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    value = (value ^ (value >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    value ^ (value >> 31)
}
