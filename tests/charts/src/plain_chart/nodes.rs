//! No pod of the chart waits for a lost node, or for volumes that cannot be on one node.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::changes::claim;
use super::user::User;
use super::{ALL, chart, template};
use crate::helm::Helm;
use crate::kubernetes::Kubernetes;
use crate::manifest;

pub fn check_pods(helm: &Helm) -> Result<()> {
    let objects = template(helm, "db", ALL)?;
    let backup = &manifest::find(&objects, "CronJob plain/db-mainstay-backup")?["spec"];
    ensure!(backup["concurrencyPolicy"] == "Allow", "{backup}");
    let waits = |object: &&Value| object.to_string().contains("podFailurePolicy");
    let waiting = objects.iter().find(waits).map(manifest::id);
    ensure!(waiting.is_none(), "{waiting:?} waits until its pod ends");
    let archiver = &manifest::only(&objects, "Deployment")?["spec"]["template"];
    let annotations = &archiver["metadata"]["annotations"];
    let evictable = &annotations["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"];
    let volumes = manifest::list(&archiver["spec"], "volumes")?.iter();
    let local = volumes.filter(|volume| volume["emptyDir"].is_object());
    ensure!(
        local.map(|volume| &volume["name"]).eq([evictable]) && annotations["note"].is_string(),
        "{archiver}"
    );
    check_shared_volume(helm)?;
    check_files_job(helm)
}

/// A restore in another release starts on the node to which a backup has attached the volume.
fn check_shared_volume(helm: &Helm) -> Result<()> {
    let objects = template(helm, "db", &["backup.enabled=true"])?;
    let backup = manifest::find(&objects, "CronJob plain/db-mainstay-backup")?;
    let labels = &backup["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["labels"];
    for (claim, expected) in [("db-mainstay-backups", true), ("other", false)] {
        let values = format!("restore.file=a.db,restore.existingClaim={claim}");
        let objects = template(helm, "trial", &[&values])?;
        let pod = &manifest::only(&objects, "Job")?["spec"]["template"]["spec"];
        let term =
            &pod["affinity"]["podAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"][0];
        let wanted = term["podAffinityTerm"]["labelSelector"]["matchLabels"].as_object();
        let mut wanted = wanted.context("the restore prefers no pod")?.iter();
        let follows = wanted.all(|(key, value)| labels[key] == *value);
        ensure!(follows == expected, "{claim}: {term}");
    }
    Ok(())
}

/// The recovery of a lost majority needs that Job whenever it asks for the backups.
fn check_files_job(helm: &Helm) -> Result<()> {
    for (values, expected) in [
        ("backup.enabled=false", false),
        ("backup.enabled=true", true),
        ("bucket.url=s3://b/p,continuousBackup.enabled=true", true),
    ] {
        let objects = template(helm, "db", &[values])?;
        let config = &manifest::find(&objects, "ConfigMap plain/db-mainstay-pod")?["data"];
        let config: Value = serde_json::from_str(manifest::text(config, "config.json")?)?;
        let has_files = manifest::find(&objects, "CronJob plain/db-mainstay-files").is_ok();
        ensure!(
            config["hasBackups"] == expected && has_files == expected,
            "{values}"
        );
    }
    Ok(())
}

/// A restore from the claim `old` also looks for backups in the release's own claim.
pub fn check_volumes(server: &Kubernetes) -> Result<()> {
    let user = User::with_helm_3(server, "volumes")?;
    let bind = |name: &str, node: Option<&str>| {
        let mut claim = claim(name);
        claim["metadata"]["annotations"] = match node {
            Some(node) => json!({"volume.kubernetes.io/selected-node": node}),
            None => json!({}),
        };
        server.apply(user.namespace, &[claim])?;
        let status = json!({"phase": "Bound"});
        server.patch_status(user.namespace, &format!("pvc/{name}"), &status)
    };
    let expect = |more: &str, claims: usize, is_checked: bool| {
        let values = [
            "backup.enabled=true,restore.existingClaim=old,restore.file=a.db",
            more,
        ];
        let text = user.helm("template db --dry-run=server", &chart()?, &values)?;
        let objects = manifest::objects(&text)?;
        let is_init = |object: &&Value| manifest::name(object).contains("-init-");
        let job = objects.iter().find(is_init).context("no Job")?.to_string();
        ensure!(
            job.matches("claimName").count() == claims
                && job.contains("--unless-backups-in") == is_checked,
            "{job}"
        );
        Ok(())
    };
    let (own, careful) = ("db-mainstay-backups", "init.ignoreBackups=false");
    bind("old", Some("a"))?;
    expect(careful, 2, true).context("a new claim follows the pod")?;
    for (node, claims) in [(Some("a"), 2), (Some("b"), 1), (None, 1)] {
        bind(own, node)?;
        expect(careful, claims, true).with_context(|| format!("placed for {node:?}"))?;
    }
    expect("init.ignoreBackups=true", 1, false)
}
