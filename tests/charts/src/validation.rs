//! Invalid resources and changes. The API server must reject each with a helpful message.

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::kubernetes::Kubernetes;
use crate::samples::{self, SAMPLES, cluster, resource};
use crate::{manifest, programs};

/// A row of the tables below.
#[derive(Deserialize)]
struct InvalidCase {
    /// The kind of the resource. The default is `MainstayCluster`.
    kind: Option<String>,
    spec: Value,
    /// A merge patch for the spec.
    #[serde(default)]
    change: Value,
    /// A part of the error message.
    error: String,
}

/// The API server must reject these resources.
const RESOURCES: &str = r#"
- spec: {replicas: 0}
  error: replicas must be between 1 and 9; to stop a cluster and keep its data, set hibernated
- spec: {replicas: 10}
  error: replicas must be between 1 and 9
- spec: {version: not a tag}
  error: spec.version
- spec: {size: 8Gi}
  error: unknown field "size"
- spec: {storage: {size: lots}}
  error: spec.storage.size
- spec: {storage: {size: -1Gi}}
  error: spec.storage.size
- spec: {storage: {whenDeleted: Archive}}
  error: spec.storage.whenDeleted
- spec: {storage: {size: '10'}}
  error: A number without a unit means bytes
- spec: {quota: '4'}
  error: A number without a unit means bytes
- spec: {resources: {requests: {cpu: lots}}}
  error: spec.resources.requests.cpu
- spec: {resources: {limits: {memory: true}}}
  error: spec.resources.limits.memory
- spec: {resources: {limits: {memory: {size: 1Gi}}}}
  error: spec.resources.limits.memory
- spec: {commonLabels: {app.kubernetes.io/instance: other}}
  error: are reserved for the operator
- spec: {tls: {source: CertManager, certManager: {clientIssuer: {name: a, kind: Isuer}, peerIssuer: {name: b}}}}
  error: the kind of an issuer must be Issuer or ClusterIssuer
- spec: {server: {extraArgs: [--client-cert-auth=false]}}
  error: extraArgs must not contain a flag that the operator sets
- spec: {storage: {class: a, storageClassName: b}}
  error: class is the old name of storageClassName
- spec: {auth: {rootSecret: ../other}}
  error: spec.auth.rootSecret
- spec: {auth: {rootSecret: {name: ../other}}}
  error: spec.auth.rootSecret.name
- spec: {auth: {rootSecret: {key: a}}}
  error: spec.auth.rootSecret.name
- spec: {auth: {rootSecret: {name: a, kye: b}}}
  error: spec.auth.rootSecret
- spec: {auth: {rootSecret: 7}}
  error: spec.auth.rootSecret
- spec: {auth: {rootSecret: [a]}}
  error: spec.auth.rootSecret
- kind: MainstayBackup
  spec: {cluster: db, destination: {s3: {bucket: backups, credentialsSecret: {name: a/b}}}}
  error: spec.destination.s3.credentialsSecret.name
- kind: MainstayUser
  spec: {cluster: db, password: {generate: true}}
  error: set secret.name
- spec: {quota: 2 GB}
  error: spec.quota
- spec: {image: {digest: 'sha256:abc'}}
  error: spec.image.digest
- spec: {image: {pullPolicy: Sometimes}}
  error: spec.image.pullPolicy
- spec: {tls: {source: CertManager}}
  error: tls.certManager must be set if and only if tls.source is CertManager
- spec: {tls: {source: Secrets}}
  error: tls.secrets must be set if and only if tls.source is Secrets
- spec: {tls: {secrets: {server: a, peer: b, operator: c}}}
  error: tls.secrets must be set if and only if tls.source is Secrets
- spec: {tls: {certificateDays: 10, renewBeforeDays: 6}}
  error: tls.renewBeforeDays must be at most half of tls.certificateDays
- spec: {tls: {extraSANs: [bücher.example]}}
  error: spec.tls.extraSANs
- spec: {server: {extraArgs: [--name=x]}}
  error: extraArgs must not contain a flag that the operator sets
- spec: {server: {extraArgs: [--initial-cluster=x]}}
  error: extraArgs must not contain a flag that the operator sets
- spec: {server: {extraArgs: [--data-dir=/x]}}
  error: extraArgs must not contain a flag that the operator sets
- spec: {server: {extraArgs: [--peer-auto-tls]}}
  error: extraArgs must not contain a flag that the operator sets
- spec: {server: {extraArgs: [name]}}
  error: extraArgs must have the form --flag=value
- spec: {server: {heartbeatMillis: 100, electionMillis: 499}}
  error: server.electionMillis must be at least five times server.heartbeatMillis
- spec: {server: {heartbeatMillis: 500}}
  error: server.electionMillis must be at least five times server.heartbeatMillis
- spec: {compaction: {mode: Revision, retention: 30m}}
  error: compaction.retention is a number of revisions in mode Revision
- spec: {compaction: {mode: Periodic, retention: '30'}}
  error: a time such as 30m in mode Periodic
- spec: {services: {client: {type: ExternalName}}}
  error: spec.services.client.type
- spec: {podTemplate: {labels: {mainstay.dev/role: leader}}}
  error: are reserved for the operator
- spec: {podTemplate: {labels: {team: data platform}}}
  error: spec.podTemplate.labels
- spec: {podTemplate: {annotations: {mainstay.dev/refresh: '1'}}}
  error: annotations under mainstay.dev/ are reserved for the operator
- spec: {podTemplate: {env: [{name: ETCD_NAME, value: x}]}}
  error: env must not set POD_NAME, ETCD_* or MAINSTAY_*
- spec: {podTemplate: {env: [{name: A}, {name: A}]}}
  error: duplicate entries
- spec: {storage: {labels: {app.kubernetes.io/name: x}}}
  error: are reserved for the operator
- spec: {services: {client: {loadBalancerClass: example.com/lb}}}
  error: loadBalancerClass and loadBalancerSourceRanges need type LoadBalancer
- spec: {services: {client: {type: LoadBalancer, loadBalancerSourceRanges: [everybody]}}}
  error: loadBalancerSourceRanges
- spec: {maintenanceWindow: {schedule: at night}}
  error: spec.maintenanceWindow.schedule
- spec: {tls: {source: Secrets, secrets: {server: bad-server-tls, peer: b, operator: c}}}
  error: tls.secrets must not name a Secret that the operator writes
- spec: {tls: {source: Secrets, secrets: {server: a, peer: b, operator: bad-ca}}}
  error: tls.secrets must not name a Secret that the operator writes
- spec: {bootstrap: {restoreFrom: {}}}
  error: set exactly one of restoreFrom.backup and restoreFrom.from
- spec: {storage: {maxSize: 1Gi}}
  error: storage.maxSize must not be below storage.size
- spec: {recovery: {replaceAfterSeconds: 5}}
  error: spec.recovery.replaceAfterSeconds
- spec: {image: {pullSecrets: [{name: My_Registry}]}}
  error: must be the name of a Kubernetes object
- kind: MainstayUser
  spec: {cluster: db, certificate: {secretName: ../../neighbour/secrets/ca}}
  error: must be the name of a Kubernetes object
- kind: MainstayKeySet
  spec: {cluster: db, prefix: a/, keys: [{key: a, from: {secret: {name: theirs/data, key: a}}}]}
  error: must be the name of a Kubernetes object
- kind: MainstayBackup
  spec: {cluster: db, destination: {}}
  error: a destination needs exactly one of volume, s3, gcs and azure
- kind: MainstayBackup
  spec: {cluster: db, destination: {volume: {claimName: backups}, s3: {bucket: backups}}}
  error: a destination needs exactly one of volume, s3, gcs and azure
- kind: MainstayBackup
  spec: {cluster: db, destination: {s3: {bucket: backups}, gcs: {bucket: backups}}}
  error: a destination needs exactly one of volume, s3, gcs and azure
- kind: MainstayBackup
  spec: {cluster: db, destination: {serviceAccountName: backup}}
  error: a destination needs exactly one of volume, s3, gcs and azure
- kind: MainstayBackup
  spec: {cluster: db, destination: {s3: {bucket: b}}}
  error: spec.destination.s3.bucket
- kind: MainstayBackup
  spec: {cluster: db, destination: {azure: {account: My-Store, container: backups}}}
  error: spec.destination.azure.account
- kind: MainstayBackup
  spec: {cluster: db, destination: {gcs: {bucket: backups, credentialsSecret: name}}}
  error: spec.destination.gcs.credentialsSecret
- kind: MainstayBackupSchedule
  spec: {cluster: db, destination: {volume: {claimName: backups}}, schedule: at noon}
  error: spec.schedule
- kind: MainstayBackupSchedule
  spec: {cluster: db, destination: {volume: {claimName: backups}}, schedule: '@daily', keep: 0}
  error: spec.keep
- kind: MainstayBackupSchedule
  spec: {cluster: db, destination: {volume: {claimName: backups}}, schedule: '@daily', restoreDrill: {schedule: monthly}}
  error: spec.restoreDrill.schedule
"#;

/// The API server must accept clusters with these specs.
const VALID: &str = "
- {resources: {requests: {cpu: 0.5, memory: 1.5Gi}, limits: {cpu: 2, memory: 2e9}}}
- {podTemplate: {labels: {app.kubernetes.io/part-of: shop}}, storage: {labels: {app.kubernetes.io/component: store}}}
- {server: {extraArgs: [--client-threads=2, --initial-election-tick-advance=false]}}
- {tls: {source: CertManager, certManager: {peerIssuer: {name: peers},
    clientIssuer: {name: clients, kind: AWSPCAClusterIssuer, group: awspca.cert-manager.io}}}}
- {storage: {size: '10737418240'}}
";

/// The API server must reject these changes.
const CHANGES: &str = r#"
- spec: {auth: {rootSecret: {name: root}}}
  change: {auth: null}
  error: set auth.enabled to false
- spec: {services: {client: {type: LoadBalancer}}}
  change: {services: {client: {loadBalancerClass: example.com/lb}}}
  error: Kubernetes cannot change the class of a load balancer
- spec: {}
  change: {replicas: 0}
  error: set hibernated
- kind: MainstayBackup
  spec: {cluster: db, destination: {volume: {claimName: a}}}
  change: {cluster: other}
  error: 'a backup is taken once: its spec cannot be changed'
- kind: MainstayBackupSchedule
  spec: {cluster: db, destination: {volume: {claimName: a}}, schedule: '@daily'}
  change: {cluster: other}
  error: 'cluster cannot be changed: create another schedule'
"#;

impl InvalidCase {
    fn resource(&self, name: &str) -> Value {
        let kind = self.kind.as_deref().unwrap_or("MainstayCluster");
        resource(kind, name, self.spec.clone())
    }
}

pub fn check_creations(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    let expect_rejected = |object: Value, error: &str| {
        let result = server.validate(SAMPLES, std::slice::from_ref(&object));
        programs::expect_error(result, &[error]).with_context(|| object.to_string())
    };
    for row in serde_yaml::from_str::<Vec<InvalidCase>>(RESOURCES)? {
        expect_rejected(row.resource("bad"), &row.error)?;
    }
    for spec in serde_yaml::from_str::<Vec<Value>>(VALID)? {
        server.validate(SAMPLES, &[cluster("good", spec)])?;
    }
    for name in ["a".repeat(41), "1db".to_owned(), "a.b".to_owned()] {
        expect_rejected(cluster(&name, json!({})), "becomes part of DNS names")?;
    }
    Ok(())
}

pub fn check_changes(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    for row in serde_yaml::from_str::<Vec<InvalidCase>>(CHANGES)? {
        let resource = row.resource("changed");
        let name = format!("{}/changed", manifest::kind(&resource).to_lowercase());
        server.apply(SAMPLES, &[resource])?;
        expect_change_rejected(server, &name, &row.change, &row.error)?;
        server.kubectl(&["delete", &name, "-n", SAMPLES])?;
    }
    check_storage_class_changes(server)?;
    check_size_changes(server)?;
    // Valid changes must work: a rule that rejects everything would pass all tests above.
    let grown = cluster("grown", json!({"storage": {"size": "8Gi"}}));
    server.apply(SAMPLES, &[grown])?;
    let spec =
        json!({"storage": {"size": "16Gi"}, "replicas": 5, "hibernated": true, "version": "0.5.0"});
    let result = server.apply(SAMPLES, &[cluster("grown", spec)]);
    result.context("a valid change was rejected")?;
    server.kubectl(&["delete", "msc/grown", "-n", SAMPLES])?;
    Ok(())
}

/// The storage class can be changed until the cluster has formed, for example to correct a typing error. For
/// the CEL rule, a cluster has formed when its status has a `clusterID`.
fn check_storage_class_changes(server: &Kubernetes) -> Result<()> {
    for name in ["fsat", "fast"] {
        let spec = json!({"storage": {"storageClassName": name}});
        server.apply(SAMPLES, &[cluster("changed", spec)])?;
    }
    let status = json!({"clusterID": "1"});
    server.patch_status(SAMPLES, "msc/changed", &status)?;
    for name in [json!("slow"), Value::Null] {
        let change = json!({"storage": {"storageClassName": name}});
        let error = "storage.storageClassName cannot be changed once the cluster has formed";
        expect_change_rejected(server, "msc/changed", &change, error)?;
    }
    server.kubectl(&["delete", "msc/changed", "-n", SAMPLES])?;
    Ok(())
}

/// A size can be taken back until the volumes have reached it.
fn check_size_changes(server: &Kubernetes) -> Result<()> {
    let size = |size: &str| json!({"storage": {"size": size}});
    for text in ["8Ti", "8Gi"] {
        server.apply(SAMPLES, &[cluster("changed", size(text))])?;
    }
    server.patch_status(SAMPLES, "msc/changed", &json!({"storageSize": "8Gi"}))?;
    for text in ["16Ti", "8Gi"] {
        server.apply(SAMPLES, &[cluster("changed", size(text))])?;
        for smaller in ["7Gi", "8G"] {
            expect_change_rejected(
                server,
                "msc/changed",
                &size(smaller),
                "storage.size cannot shrink",
            )?;
        }
    }
    server.kubectl(&["delete", "msc/changed", "-n", SAMPLES])?;
    Ok(())
}

fn expect_change_rejected(
    server: &Kubernetes,
    name: &str,
    change: &Value,
    error: &str,
) -> Result<()> {
    let result = server.patch(SAMPLES, name, &json!({"spec": change}), &[]);
    programs::expect_error(result, &[error]).with_context(|| format!("{name} {change}"))
}
