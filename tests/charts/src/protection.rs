//! No deletion reaches the volumes of a protected cluster, or the volume of its backups.

use anyhow::{Result, ensure};
use mainstay_harness::process;
use serde_json::{Value, json};

use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::programs::expect_error;
use crate::running::Operator;
use crate::samples::{cluster, resource};

const NAMESPACE: &str = "protected";
const REFUSAL: &str = "the MainstayCluster db has deletion protection";
/// The claims of a member, of a former member, of a backup and of a schedule.
const PROTECTED: [&str; 4] = ["pvc/data-db-0", "pvc/data-db-4", "pvc/once", "pvc/nightly"];

pub fn check(server: &Kubernetes) -> Result<()> {
    create_objects(server)?;
    let delete =
        |object: &str| server.kubectl(&["delete", object, "-n", NAMESPACE, "--dry-run=server"]);
    // The API server needs up to thirty seconds to learn a new CRD for its policies.
    let limit = std::time::Duration::from_secs(90);
    for object in ["namespace/protected", "pvc/data-db-0"] {
        process::wait_until(
            &format!("{object} is protected without an operator"),
            limit,
            || Ok(expect_error(delete(object), &[REFUSAL]).is_ok()),
        )?;
    }
    Operator::during(server, &[], |operator| {
        for claim in PROTECTED {
            operator.wait_object((NAMESPACE, claim), "has the finalizer", is_marked)?;
            expect_error(delete(claim), &[REFUSAL])?;
        }
        // The controller of namespaces deletes all claims with one request.
        let all = "/api/v1/namespaces/protected/persistentvolumeclaims?dryRun=All";
        expect_error(server.kubectl(&["delete", "--raw", all]), &[REFUSAL])?;
        // The files of a backup can stay after its resource is deleted.
        server.kubectl(&["delete", "mbk/once", "-n", NAMESPACE, "--timeout=60s"])?;
        expect_error(delete("pvc/once"), &[REFUSAL])?;
        delete("pvc/foreign")?;
        create_restricted_namespace(server, "unprotected")?;
        delete("namespace/unprotected")?;

        let change = json!({"spec": {"deletionProtection": false}});
        server.patch(NAMESPACE, "msc/db", &change, &[])?;
        server.kubectl(&["delete", "msc/db", "-n", NAMESPACE, "--timeout=60s"])?;
        for claim in PROTECTED {
            ensure!(
                !is_marked(&server.get(NAMESPACE, claim)?),
                "{claim} is still protected"
            );
        }
        operator.wait("the namespace can be deleted", || {
            delete("namespace/protected").is_ok()
        })
    })
}

fn create_objects(server: &Kubernetes) -> Result<()> {
    create_restricted_namespace(server, NAMESPACE)?;
    let of_member = json!({
        "app.kubernetes.io/name": "mainstay", "app.kubernetes.io/instance": "db",
        "app.kubernetes.io/managed-by": "mainstay-operator",
    });
    let claim = |name: &str| {
        let labels = if name.starts_with("data-") {
            of_member.clone()
        } else {
            json!({})
        };
        json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "labels": labels},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        })
    };
    let claims = ["data-db-0", "data-db-4", "once", "nightly", "foreign"].map(claim);
    server.apply(NAMESPACE, &claims)?;
    let to = |claim: &str| json!({"volume": {"claimName": claim}});
    let schedule = json!({"cluster": "db", "schedule": "@daily", "destination": to("nightly")});
    let resources = [
        cluster(
            "db",
            json!({"deletionProtection": true, "hibernated": true}),
        ),
        resource(
            "MainstayBackup",
            "once",
            json!({"cluster": "db", "destination": to("once")}),
        ),
        resource("MainstayBackupSchedule", "nightly", schedule),
    ];
    server.apply(NAMESPACE, &resources)
}

fn is_marked(claim: &Value) -> bool {
    let finalizers = claim["metadata"]["finalizers"].to_string();
    finalizers.contains("protection.mainstay.dev/db")
}
