//! Argo CD lets no chart read existing objects. So before each sync, the chart's hook does what the templates do with `lookup`
//! under Helm: it creates the missing Secrets, and records what earlier revisions have done. It also protects the claims.

mod api;
mod secrets;

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use serde_json::{Value, json};

use self::api::{Api, Kind};
use super::config::from_variable;
use super::request::Earlier;

const MEMBERS_MAX: usize = 7;
const EARLIER_KEY: &str = "earlier";

/// What the chart asks for.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Release {
    /// The name of the StatefulSet, with which all other names begin.
    name: String,
    replicas: usize,
    /// Keep Argo CD from deleting an object, and from reporting it as out of sync.
    kept_annotations: Value,
    /// The claim of a member, without its name. `None` if the members have no volumes.
    claim: Option<Value>,
    /// The labels and annotations of the other objects.
    metadata: Value,
    has_password: bool,
    /// The host names in the generated certificates. `None` if that certificate is not generated.
    peer_hosts: Option<Vec<String>>,
    server_hosts: Option<Vec<String>>,
}

/// Does nothing unless the chart asks for it, which it does only under Argo CD. Returns false if the volumes have no data.
pub async fn prepare() -> Result<bool> {
    let Some(release) = from_variable::<Release>("MAINSTAY_SYNC")? else {
        return Ok(true);
    };
    let api = Api::in_pod()?;
    let (mut missing, mut has_claim) = (Vec::new(), false);
    for ordinal in 0..MEMBERS_MAX {
        let name = format!("member-{}-{ordinal}", release.name);
        match release.keep(&api, Kind::Claim, &name).await? {
            Some(_) => has_claim = true,
            None if ordinal < release.replicas => missing.push(name),
            None => {}
        }
    }
    let set = api.get(Kind::StatefulSet, &release.name).await?;
    let earlier = observe(&api, &release.name, set.as_ref(), has_claim).await?;
    // A cluster that a person has started is recorded only when a sync sees its StatefulSet.
    let may_have_data = has_claim && (earlier.finished.is_some() || set.is_none());
    let password = format!("{}-root", release.name);
    if release.has_password && may_have_data && api.get(Kind::Secret, &password).await?.is_none() {
        bail!(
            "the Secret {password} is missing, and a new password would not fit the data on the volumes. Create the Secret \
             with the key `password`, or delete the claims if you do not need their data"
        );
    }
    secrets::ensure(&api, &release).await?;
    let (name, data) = (record_name(&release.name), record_data(&earlier)?);
    if api
        .patch(Kind::ConfigMap, &name, &json!({"data": data}))
        .await?
        .is_none()
    {
        let record = json!({"metadata": release.metadata, "data": data});
        api.create(Kind::ConfigMap, &name, record).await?;
    }
    // The StatefulSet would create them without the annotations, and Kubernetes lets nobody change its template of claims.
    for name in missing {
        if let Some(claim) = &release.claim {
            api.create(Kind::Claim, &name, claim.clone()).await?;
        }
    }
    Ok(may_have_data)
}

impl Release {
    async fn keep(&self, api: &Api, kind: Kind, name: &str) -> Result<Option<Value>> {
        let patch = json!({"metadata": {"annotations": self.kept_annotations}});
        api.patch(kind, name, &patch).await
    }
}

/// The ConfigMap from which the first Job gets [`Earlier`].
fn record_name(release: &str) -> String {
    format!("{release}-earlier")
}

fn record_data(earlier: &Earlier) -> Result<Value> {
    Ok(json!({EARLIER_KEY: serde_json::to_string(earlier)?}))
}

/// Argo CD creates a deleted Job again without running the hook. So the Job itself records that its request is finished.
pub async fn record_finished(release: &str, restore: &str) -> Result<()> {
    let earlier = Earlier {
        restore: restore.to_owned(),
        finished: Some(restore.to_owned()),
    };
    let (api, patch) = (Api::in_pod()?, json!({"data": record_data(&earlier)?}));
    let patched = api
        .patch(Kind::ConfigMap, &record_name(release), &patch)
        .await?;
    patched.map(drop).context("the hook has not run")
}

async fn observe(api: &Api, name: &str, set: Option<&Value>, has_claim: bool) -> Result<Earlier> {
    let record = api.get(Kind::ConfigMap, &record_name(name)).await?;
    let known = match record
        .as_ref()
        .and_then(|it| it["data"][EARLIER_KEY].as_str())
    {
        Some(text) => serde_json::from_str(text)?,
        // The hook writes the record before it creates claims. So others have made these, and may have run a cluster on them.
        None => Earlier {
            finished: has_claim.then(String::new),
            ..Earlier::default()
        },
    };
    let Some(set) = set else {
        return Ok(if has_claim { known } else { Earlier::default() });
    };
    let config = api.get(Kind::ConfigMap, &format!("{name}-pod")).await?;
    // Older charts have these annotations on the StatefulSet.
    let annotation = |key: &str| {
        let mut objects = config.iter().chain([set]);
        let found = objects.find_map(|it| it["metadata"]["annotations"][key].as_str());
        found.unwrap_or_default()
    };
    let job = match annotation("mainstay.dev/init-job") {
        "" => None,
        job => api.get(Kind::Job, job).await?,
    };
    let count = |object: &Value, field: &str| object["status"][field].as_u64().unwrap_or(0);
    let seen = Seen {
        restore: annotation("mainstay.dev/restore").to_owned(),
        is_ready: count(set, "readyReplicas") > 0,
        has_succeeded: job.as_ref().is_some_and(|job| count(job, "succeeded") > 0),
        has_failed: job.as_ref().is_some_and(|job| count(job, "failed") > 0),
    };
    Ok(seen.after(known))
}

/// The state of the last sync. A missing Job says nothing: people delete a Job so that Argo CD repeats it.
struct Seen {
    restore: String,
    is_ready: bool,
    has_succeeded: bool,
    has_failed: bool,
}

impl Seen {
    fn after(self, known: Earlier) -> Earlier {
        let has_run = self.is_ready || known.finished.is_some();
        let is_finished = match self.restore.is_empty() {
            true => self.has_succeeded || has_run,
            // A restore fails on members that have data. It is still wanted when their volumes are deleted.
            false => self.has_succeeded || self.is_ready && !self.has_failed,
        };
        Earlier {
            finished: match is_finished {
                true => Some(self.restore.clone()),
                false => known.finished.or(has_run.then(String::new)),
            },
            restore: self.restore,
        }
    }
}

#[test]
fn a_sync_remembers_that_a_cluster_has_run() {
    for (known, restore, state, expected) in [
        (None, "", "", None),
        (None, "", "failed", None),
        (None, "", "succeeded", Some("")),
        (None, "", "ready failed", Some("")),
        (Some(""), "", "", Some("")),
        (None, "a", "failed", None),
        (None, "a", "ready", Some("a")),
        (None, "a", "ready failed", Some("")),
        (Some(""), "a", "", Some("")),
        (Some(""), "a", "failed succeeded", Some("a")),
        (Some("a"), "a", "", Some("a")),
        (Some("a"), "", "", Some("")),
    ] {
        let seen = Seen {
            restore: restore.to_owned(),
            is_ready: state.contains("ready"),
            has_succeeded: state.contains("succeeded"),
            has_failed: state.contains("failed"),
        };
        let earlier = seen.after(Earlier {
            finished: known.map(str::to_owned),
            ..Earlier::default()
        });
        let found = earlier.finished.as_deref();
        assert_eq!(found, expected, "{known:?}, {restore:?}, {state}");
    }
}
