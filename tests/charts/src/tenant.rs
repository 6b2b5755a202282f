//! A tenant is an account that has permissions only for Mainstay's resources, and only in one namespace. The
//! tenant must not be able to use the operator for actions that need other permissions, such as reading Secrets
//! or creating pods.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::programs::expect_error;
use crate::samples::{cluster, resource};

const NAMESPACE: &str = "tenant";
const ACCOUNT: &str = "system:serviceaccount:tenant:dev";

/// The specs of resources, by their kinds.
type Specs = Vec<BTreeMap<String, Value>>;

/// Resources that need an additional permission, grouped by the verb and resource of that permission.
const RESTRICTED: &str = "
- create services:
    - MainstayCluster: {services: {client: {type: LoadBalancer}}}
    - MainstayCluster: {services: {leader: {type: NodePort}}}
    - MainstayCluster: {services: {leader: {annotations: {external-dns.alpha.kubernetes.io/hostname: orders.example.com}}}}
    - MainstayCluster: {commonLabels: {team: other}}
- create certificates.cert-manager.io:
    - MainstayCluster: {tls: {source: CertManager, extraSANs: [orders.example.com], certManager: {
        clientIssuer: {name: company, kind: ClusterIssuer}, peerIssuer: {name: peers, kind: ClusterIssuer}}}}
- get secrets:
    - MainstayKeySet: {cluster: db, prefix: a/, keys: [{key: a, from: {secret: {name: theirs, key: password}}}]}
    - MainstayKeySet: {cluster: db, prefix: a/, entries: [{secret: theirs}]}
    - MainstayKeySet: {cluster: db, prefix: a/, variables: [{name: a, from: {secret: {name: theirs, key: password}}}]}
    - MainstayKeySet: {cluster: db, prefix: a/, user: theirs, keys: [{key: a, value: b}]}
    - MainstayBackup: {cluster: db, destination: {s3: {bucket: backups, credentialsSecret: {name: theirs}}}}
    - MainstayBackup: {cluster: db, destination: {gcs: {bucket: backups, credentialsSecret: {name: theirs}}}}
    - MainstayBackup: {cluster: db, destination: {azure: {account: store, container: backups, credentialsSecret: {name: theirs}}}}
    - MainstayUser: {cluster: db, password: {secret: {name: theirs, key: password}}}
    - MainstayCluster: {auth: {rootSecret: {name: theirs, key: password}}}
    - MainstayBackup: {cluster: db, destination: {s3: {bucket: backups, credentialsSecret: theirs}}}
    - MainstayUser: {cluster: db, password: {secretName: theirs}}
    - MainstayCluster: {auth: {rootSecret: theirs}}
    - MainstayCluster: {bootstrap: {restoreFrom: {archive: {schedule: nightly, encryptionKeySecret: {name: theirs}}}}}
    - MainstayCluster: {image: {pullSecrets: [{name: theirs}]}}
    - MainstayCluster: {tls: {source: Secrets, secrets: {server: a, peer: b, operator: c}}}
- get configmaps:
    - MainstayKeySet: {cluster: db, prefix: a/, keys: [{key: a, from: {configMap: {name: theirs, key: address}}}]}
    - MainstayKeySet: {cluster: db, prefix: a/, entries: [{configMap: theirs}]}
    - MainstayKeySet: {cluster: db, prefix: a/, variables: [{name: a, from: {configMap: {name: theirs, key: address}}}]}
- create pods:
    # Pod settings that could give additional permissions, or affect the pods of others.
    - MainstayCluster: {podTemplate: {labels: {app: payments}}}
    - MainstayCluster: {podTemplate: {annotations: {example.com/inject: 'true'}}}
    - MainstayCluster: {podTemplate: {serviceAccountName: theirs}}
    - MainstayCluster: {podTemplate: {automountServiceAccountToken: true}}
    - MainstayCluster: {podTemplate: {runtimeClassName: theirs}}
    - MainstayCluster: {podTemplate: {securityContext: {runAsUser: 0}}}
    - MainstayCluster: {podTemplate: {containerSecurityContext: {privileged: true}}}
    - MainstayCluster: {podTemplate: {env: [{name: A, valueFrom: {secretKeyRef: {name: theirs, key: password}}}]}}
    - MainstayCluster: {scheduling: {affinity: {podAntiAffinity: {}}}}
    - MainstayCluster: {scheduling: {tolerations: [{operator: Exists}]}}
    - MainstayCluster: {scheduling: {priorityClassName: system-cluster-critical}}
    # Without a Secret, the pod uses its own cloud identity.
    - MainstayBackup: {cluster: db, destination: {gcs: {bucket: backups}}}
    - MainstayBackup: {cluster: db, destination: {gcs: {bucket: backups, credentialsSecret: null}}}
    - MainstayBackup: {cluster: db, destination: {s3: {bucket: backups}, serviceAccountName: theirs}}
    - MainstayCluster: {bootstrap: {restoreFrom: {from: {at: {s3: {bucket: backups}, serviceAccountName: theirs}, path: a.db}}}}
    - MainstayCluster: {image: {repository: example.com/mine}}
    - MainstayCluster: {server: {extraArgs: [--max-concurrent-streams=100]}}
    - MainstayCluster: {bootstrap: {restoreFrom: {from: {at: {volume: {claimName: theirs}}, path: a.db}}}}
    - MainstayCluster: {bootstrap: {adoptVolumes: true}}
    - MainstayBackupSchedule: {cluster: db, schedule: '0 3 * * *', destination: {volume: {claimName: theirs}}}
";

/// Resources that need no additional permission.
const UNRESTRICTED: &str = "
- MainstayCluster: {bootstrap: {adoptVolumes: false}}
- MainstayCluster: {replicas: 3, server: {logLevel: info}, scheduling: {nodeSelector: {disk: ssd}}}
- MainstayKeySet: {cluster: db, prefix: a/, keys: [{key: a, value: b}]}
- MainstayCluster: {services: {client: {type: ClusterIP}}, tls: {extraSANs: [db.example.com]}}
";

/// The API server rejects each resource until the account has the necessary permission.
pub fn check_permissions(server: &Kubernetes) -> Result<()> {
    create_restricted_namespace(server, NAMESPACE)?;
    allow(server, "*.mainstay.dev")?;
    let unrestricted: Specs = serde_yaml::from_str(UNRESTRICTED)?;
    create_all(server, &unrestricted)?;
    let restricted: Vec<BTreeMap<String, Specs>> = serde_yaml::from_str(RESTRICTED)?;
    for (permission, resources) in restricted.iter().flatten() {
        let error = format!("permission to {permission}");
        for (kind, spec) in resources.iter().flatten() {
            expect_error(create(server, kind, spec), &[&error])?;
        }
    }
    check_change_of_other_fields(server)?;
    check_key_set_with_user(server)?;
    check_replacement(server)?;
    for (permission, resources) in restricted.iter().flatten() {
        let (_verb, name) = permission
            .split_once(' ')
            .context("the permission has no verb")?;
        allow(server, name)?;
        create_all(server, resources)?;
    }
    // Delete the resources that the administrator has created. Otherwise the operator of a later case would reconcile them.
    server.kubectl(&["delete", "msc,mks", "--all", "-n", NAMESPACE])?;
    Ok(())
}

/// The operator would delete the volumes of the cluster, also those that a former cluster has left.
fn check_replacement(server: &Kubernetes) -> Result<()> {
    server.apply(NAMESPACE, &[cluster("replaced", json!({}))])?;
    let request = "mainstay.dev/replace-data=text";
    let annotate = || {
        server.kubectl(&[
            "annotate",
            "msc/replaced",
            request,
            "-n",
            NAMESPACE,
            "--as",
            ACCOUNT,
        ])
    };
    expect_error(annotate(), &["permission to delete persistentvolumeclaims"])?;
    allow(server, "persistentvolumeclaims")?;
    annotate().map(drop)
}

/// The API server rejects the deletion of a protected cluster, even by an administrator.
pub fn check_deletion_protection(server: &Kubernetes) -> Result<()> {
    create_restricted_namespace(server, NAMESPACE)?;
    let set_protection = |is_protected: bool| {
        let spec = json!({"deletionProtection": is_protected});
        server.apply(NAMESPACE, &[cluster("protected", spec)])
    };
    let delete = || server.kubectl(&["delete", "msc/protected", "-n", NAMESPACE]);
    set_protection(true)?;
    expect_error(delete(), &["set spec.deletionProtection to false"])?;
    set_protection(false)?;
    delete().map(drop)
}

/// An administrator has set fields that the tenant has no permission to set. The tenant can still change other fields.
fn check_change_of_other_fields(server: &Kubernetes) -> Result<()> {
    let client = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]});
    let spec = json!({"image": {"repository": "example.com/mine"}, "services": {"client": client}});
    server.apply(NAMESPACE, &[cluster("named", spec)])?;
    let change = |spec: Value| change_as_tenant(server, "msc/named", spec);
    change(json!({"replicas": 5}))?;
    let result = change(json!({"image": {"repository": "example.com/other"}}));
    expect_error(result, &["permission to create pods"])?;
    // Without ranges, the load balancer accepts all clients.
    let result = change(json!({"services": {"client": {"loadBalancerSourceRanges": null}}}));
    expect_error(result, &["permission to create services"])
}

/// An administrator has created a key set that sets `spec.user`. The tenant must not be able to change other
/// keys as this user by editing the key set.
fn check_key_set_with_user(server: &Kubernetes) -> Result<()> {
    let keys = json!([{"key": "a", "value": "b"}]);
    let spec = json!({"cluster": "db", "prefix": "a/", "user": "theirs", "keys": keys});
    server.apply(NAMESPACE, &[resource("MainstayKeySet", "named", spec)])?;
    let result = change_as_tenant(server, "mks/named", json!({"prune": true}));
    expect_error(result, &["permission to get secrets"])
}

fn change_as_tenant(server: &Kubernetes, name: &str, spec: Value) -> Result<()> {
    server.patch(NAMESPACE, name, &json!({"spec": spec}), &["--as", ACCOUNT])
}

/// Gives the tenant all permissions for a resource. `resource` has the form `<resource>` or `<resource>.<group>`.
fn allow(server: &Kubernetes, resource: &str) -> Result<()> {
    let name = resource.replace('*', "all");
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    let rules = json!([{"apiGroups": [group], "resources": [resource], "verbs": ["*"]}]);
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
        "metadata": {"name": name}, "rules": rules,
    });
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": "dev", "namespace": NAMESPACE}],
    });
    server.apply(NAMESPACE, &[role, binding])
}

fn create_all(server: &Kubernetes, resources: &[BTreeMap<String, Value>]) -> Result<()> {
    let mut resources = resources.iter().flatten();
    resources.try_for_each(|(kind, spec)| create(server, kind, spec))
}

/// Sends the tenant's request to create a resource. The request is a dry run.
fn create(server: &Kubernetes, kind: &str, spec: &Value) -> Result<()> {
    let resource = resource(kind, "mine", spec.clone()).to_string();
    // `--validate=false`: to validate, kubectl would read the CRDs, and the account has no permission for that.
    let create = ["create", "--dry-run=server", "--validate=false", "-f", "-"];
    let arguments = [&create[..], &["-n", NAMESPACE, "--as", ACCOUNT]].concat();
    let result = server.kubectl_with(&arguments, &resource);
    result.map(drop).context(resource)
}
