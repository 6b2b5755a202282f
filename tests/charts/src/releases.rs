//! Installs the chart of an earlier release and stores its samples. Then upgrades the chart with its CRDs, and starts this operator.
//! The resources must keep their meaning, and people must be able to change and delete them.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use xtask::release::{self, RELEASES};

use crate::helm::{NAMESPACE, RELEASE};
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::manifest;
use crate::programs::expect_error;
use crate::running::{Operator, condition, is_observed};
use crate::samples::{self, SAMPLES, resource};

/// Resources in addition to the samples: `kind/name`, the spec in the spelling of the first and of later releases, and a change that stays forbidden.
const RESOURCES: &str = "
MainstayCluster/classed:
  - {storage: {class: fast}, auth: {rootSecret: orders-root}}
  - {storage: {storageClassName: fast}, auth: {rootSecret: {name: orders-root}}}
  - {storage: {class: slow, storageClassName: null}}
MainstayCluster/restored:
  - {bootstrap: {restoreFrom: {from: {path: a.db, at: {s3: {bucket: old, credentialsSecret: db-bucket}}}}}}
  - {bootstrap: {restoreFrom: {from: {path: a.db, at: {s3: {bucket: old, credentialsSecret: {name: db-bucket}}}}}}}
  - {bootstrap: {restoreFrom: {from: {at: {s3: {credentialsSecret: ../other}}}}}}
MainstayBackup/bucket:
  - {cluster: classed, destination: {s3: {bucket: old, credentialsSecret: db-bucket}}}
  - {cluster: classed, destination: {s3: {bucket: old, credentialsSecret: {name: db-bucket}}}}
  - {destination: {s3: {prefix: other}}}
MainstayBackupSchedule/resting:
  - {cluster: classed, schedule: '* * * * *', suspended: true, destination: {s3: {bucket: old, credentialsSecret: db-bucket}}}
  - {cluster: classed, schedule: '* * * * *', suspend: true, destination: {s3: {bucket: old, credentialsSecret: {name: db-bucket}}}}
  - {destination: {s3: {credentialsSecret: ../other}}}
MainstayUser/named:
  - {cluster: classed, password: {secretName: a}, certificate: {secretName: b}}
  - {cluster: classed, password: {secret: {name: a}}, certificate: {secretName: b}}
  - {password: {secretName: b, secret: null}}
MainstayKeySet/resting:
  - {cluster: classed, prefix: a/, suspended: true, unlisted: Delete, keys: [{key: a, value: b}]}
  - {cluster: classed, prefix: a/, suspend: true, prune: true, keys: [{key: a, value: b}]}
  - {keys: null}
";

/// An index into [`RELEASES`].
const LAST_OF_0_3: usize = 5;

type Resources = BTreeMap<String, [Value; 3]>;

/// `release` is an index into [`RELEASES`].
pub fn check(server: &Kubernetes, release: usize) -> Result<()> {
    let version = release::version(RELEASES[release])?;
    let resources: Resources = serde_yaml::from_str(RESOURCES)?;
    let folder = tempfile::tempdir()?;
    let source = folder.path().join("source");
    release::extract(RELEASES[release], &["charts", "deploy/samples"], &source)?;
    create_restricted_namespace(server, NAMESPACE)?;
    samples::create_namespace(server)?;
    let helm = |verb, chart: &Path| {
        server.run_helm(&[verb, RELEASE, &chart.display().to_string(), "-n", NAMESPACE])
    };
    helm("install", &source.join("charts/mainstay-operator"))?;
    samples::wait_crds(server)?;
    let manifests = [read_samples(&source)?, spelled(&resources, release)].concat();
    server.apply(SAMPLES, &manifests)?;
    if release == 0 {
        store_what_is_refused_now(server)?;
    }
    if release == LAST_OF_0_3 {
        store_removed_status(server)?;
    }
    helm("upgrade", &server.helm.chart)?;
    // These clusters have no data yet, and no Job runs here that could search their destinations.
    let consent = "mainstay.dev/ignore-backups=always";
    server.kubectl(&["annotate", "msc", "--all", "-n", SAMPLES, consent])?;
    Operator::during(server, &[], |operator| {
        let probe = [samples::cluster("new", json!({"commonLabels": {"a": "b"}}))];
        operator.wait("the API server uses the new CRDs", || {
            server.validate(SAMPLES, &probe).is_ok()
        })?;
        if release <= LAST_OF_0_3 {
            update_for_restore(server, operator)?;
        }
        check_meaning(operator, &version)?;
        if release >= 2 {
            check_store(server)?;
        }
        // The old manifests are accepted for existing resources and for new ones.
        server.apply(SAMPLES, &manifests)?;
        server.validate("default", &manifests)?;
        if release == LAST_OF_0_3 {
            let recovery = &server.get(SAMPLES, "msc/classed")?["spec"]["recovery"];
            ensure!(
                recovery["noSpace"] == "Automatic",
                "a stored default is lost: {recovery}"
            );
        }
        server.patch_status(SAMPLES, "msc/classed", &json!({"clusterID": "1"}))?;
        check_forbidden_changes(server, &resources)?;
        server.apply(SAMPLES, &spelled(&resources, 1))?;
        check_forbidden_changes(server, &resources)?;
        check_meaning(operator, &version)?;
        server.apply(SAMPLES, &spelled(&resources, release))?;
        delete_all(server, operator)
    })
}

/// The resources, Secrets and ConfigMaps of all samples. Of two objects with the same name, one is left out.
fn read_samples(source: &Path) -> Result<Vec<Value>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(source.join("deploy/samples"))? {
        files.push(entry?.path());
    }
    files.sort();
    let mut objects = BTreeMap::new();
    for file in files {
        for object in manifest::objects(&std::fs::read_to_string(file)?)? {
            let kind = manifest::kind(&object);
            if kind.starts_with("Mainstay") || ["Secret", "ConfigMap"].contains(&kind) {
                objects.insert(manifest::id(&object), object);
            }
        }
    }
    Ok(objects.into_values().collect())
}

fn spelled(resources: &Resources, release: usize) -> Vec<Value> {
    let build = |(id, specs): (&String, &[Value; 3])| {
        let (kind, name) = id.split_once('/')?;
        Some(resource(kind, name, specs[release.min(1)].clone()))
    };
    resources.iter().filter_map(build).collect()
}

/// The first release had no limits for names.
fn store_what_is_refused_now(server: &Kubernetes) -> Result<()> {
    let user = json!({"cluster": "classed", "password": {"secretName": "a"}});
    let resources = [
        resource("MainstayUser", &"u".repeat(70), user),
        resource(
            "MainstayRole",
            &"r".repeat(140),
            json!({"cluster": "classed"}),
        ),
    ];
    server.apply(SAMPLES, &resources)
}

/// Writes a condition and a field that this operator does not know, as the operator of [`LAST_OF_0_3`] does.
fn store_removed_status(server: &Kubernetes) -> Result<()> {
    let condition = json!({
        "type": "Progressing", "status": "False", "reason": "AsAsked", "message": "", "lastTransitionTime": "2026-01-02T03:04:05Z",
    });
    let archive = json!({"path": "a", "timeline": "1", "reason": "new", "revision": 1, "olderImage": "operator:0.1.0"});
    for (kind, name, status) in [
        (
            "MainstayCluster",
            "classed",
            json!({"conditions": [condition]}),
        ),
        (
            "MainstayBackupSchedule",
            "resting",
            json!({"archive": archive}),
        ),
    ] {
        let object = json!({"apiVersion": "mainstay.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "status": status});
        let apply = "apply --server-side --subresource=status --field-manager=mainstay-operator-status -f -";
        let arguments = Vec::from_iter(apply.split(' ').chain(["-n", SAMPLES]));
        server.kubectl_with(&arguments, &object.to_string())?;
    }
    Ok(())
}

/// Members of the stored version would not raise the revision.
fn update_for_restore(server: &Kubernetes, operator: &mut Operator<'_>) -> Result<()> {
    let is_refused = |object: &Value| condition(object, "Stalled")["reason"] == "RestoreRefused";
    operator.wait_object((SAMPLES, "msc/restored"), "is refused", is_refused)?;
    let members = server.get(SAMPLES, "statefulset/restored");
    ensure!(members.is_err(), "the restore has begun");
    let update = json!({"spec": {"version": env!("CARGO_PKG_VERSION")}});
    server.patch(SAMPLES, "msc/restored", &update, &[])
}

fn check_meaning(operator: &mut Operator<'_>, version: &str) -> Result<()> {
    let has_conditions = |object: &Value| object["status"]["conditions"].is_array();
    operator.wait_object((SAMPLES, "mainstay"), "all have a status", |list| {
        list["items"]
            .as_array()
            .is_some_and(|all| all.len() > 12 && all.iter().all(has_conditions))
    })?;
    operator.wait_metric("resource_unreadable{", false)?;
    let set = operator.wait_object((SAMPLES, "statefulset/classed"), "exists", |_| true)?;
    let claim = &set["spec"]["volumeClaimTemplates"][0]["spec"];
    ensure!(
        claim["storageClassName"] == "fast",
        "the claims have {claim}"
    );
    // The default of `version` has changed, but a stored cluster must not upgrade by itself.
    let image = &set["spec"]["template"]["spec"]["containers"][0]["image"];
    ensure!(
        image
            .as_str()
            .is_some_and(|image| image.ends_with(&format!(":{version}"))),
        "the members have the image {image}"
    );
    let set = operator.wait_object((SAMPLES, "statefulset/restored"), "exists", |_| true)?;
    let volumes = set["spec"]["template"]["spec"]["volumes"].to_string();
    ensure!(volumes.contains("db-bucket"), "the pods have {volumes}");
    for name in ["mbs/resting", "mks/resting"] {
        let is_suspended = |object: &Value| {
            is_observed(object) && condition(object, "Ready")["reason"] == "Suspended"
        };
        operator.wait_object((SAMPLES, name), "is suspended", is_suspended)?;
    }
    let is_new = |object: &Value| condition(object, "Reconciling").is_object();
    let cluster = operator.wait_object((SAMPLES, "msc/classed"), "has a new status", is_new)?;
    let removed = condition(&cluster, "Progressing");
    ensure!(removed.is_null(), "the cluster still has {removed}");
    Ok(())
}

/// No member runs here, so the store only waits for its cluster.
fn check_store(server: &Kubernetes) -> Result<()> {
    let store = server.get(SAMPLES, "mainstaystore/control-plane")?;
    let secret = &store["spec"]["certificate"]["secretName"];
    ensure!(
        secret == "control-plane-etcd" && is_observed(&store),
        "the store is {store}"
    );
    Ok(())
}

fn check_forbidden_changes(server: &Kubernetes, resources: &Resources) -> Result<()> {
    for (name, [_, _, change]) in resources {
        let result = server.patch(SAMPLES, name, &json!({"spec": change}), &[]);
        expect_error(result, &["is invalid"]).with_context(|| name.clone())?;
    }
    Ok(())
}

fn delete_all(server: &Kubernetes, operator: &mut Operator<'_>) -> Result<()> {
    let clusters = server.kubectl(&["get", "msc", "-n", SAMPLES, "-o", "name"])?;
    let change = json!({"spec": {"deletionProtection": false, "replicas": 1}});
    for name in clusters.lines() {
        server.patch(SAMPLES, name, &change, &[])?;
    }
    server.kubectl(&["delete", "mainstay", "--all", "-n", SAMPLES, "--wait=false"])?;
    let mut left = String::new();
    let result = operator.wait("all resources are deleted", || {
        // The operator would wait for the controller of StatefulSets, which does not run here.
        let sets = server.kubectl(&[
            "delete",
            "statefulsets",
            "--all",
            "-n",
            SAMPLES,
            "--wait=false",
        ]);
        let names =
            sets.and_then(|_| server.kubectl(&["get", "mainstay", "-n", SAMPLES, "-o", "name"]));
        left = names.unwrap_or_else(|error| error.to_string());
        left.is_empty()
    });
    result.context(left)
}
