//! Whether the Job of the chart may start a cluster. **A request starts at most one cluster.**
//!
//! The installation is a request, and so is each new value of `restore`. The values stay in Git, and an upgrade runs the Job
//! again. If all volumes are lost by then, the Job must not put an empty cluster or an old backup in their place.

use std::fmt;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use super::config::from_variable;
use super::sync;

const REQUEST: &str = "MAINSTAY_REQUEST";
/// The revision of the last installation or upgrade. A hook writes it, so a rollback leaves it as it is.
const LAST_REVISION: &str = "/etc/mainstay/revision/last";

/// What the values of one revision ask for.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request {
    revision: Option<u64>,
    /// The backup to restore. Empty for an empty cluster.
    restore: String,
    again: bool,
    ignore_backups: bool,
    /// The name of the release, if the Job has the right to write its record.
    record_in: Option<String>,
}

/// What is known of the earlier revisions. With Helm the chart looks it up, and under Argo CD `sync.rs` does.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Earlier {
    /// The `restore` of the last revision.
    pub restore: String,
    /// The `restore` of the last request that may have started a cluster.
    pub finished: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    RolledBack,
    Repeated,
    RestoreCleared,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::RolledBack => "a rollback has brought this Job back",
            Refusal::Repeated => {
                "these values may have started a cluster before. If all volumes are empty, restore a backup, or set \
                 init.again for one upgrade"
            }
            Refusal::RestoreCleared => {
                "the last revision asked for a restore. To start without data, set init.again for one upgrade"
            }
        })
    }
}

/// `None` if this process may start a cluster. A person who runs the command has none of the variables.
pub fn refusal() -> Result<Option<Refusal>> {
    let request = from_variable(REQUEST)?.unwrap_or_default();
    let earlier = from_variable("MAINSTAY_EARLIER")?.unwrap_or_default();
    let last_revision = match Path::new(LAST_REVISION).try_exists()? {
        true => Some(read_revision().context(LAST_REVISION)?),
        false => None,
    };
    Ok(decide(&request, &earlier, last_revision))
}

/// Call it when the cluster exists.
pub async fn finish() -> Result<()> {
    let request: Request = from_variable(REQUEST)?.unwrap_or_default();
    match &request.record_in {
        Some(release) => sync::record_finished(release, &request.restore).await,
        None => Ok(()),
    }
}

fn read_revision() -> Result<u64> {
    Ok(std::fs::read_to_string(LAST_REVISION)?.parse()?)
}

fn decide(request: &Request, earlier: &Earlier, last_revision: Option<u64>) -> Option<Refusal> {
    if request
        .revision
        .is_some_and(|own| Some(own) < last_revision)
    {
        return Some(Refusal::RolledBack);
    }
    let starts_empty = request.restore.is_empty();
    match &earlier.finished {
        _ if request.again => None,
        Some(finished) if starts_empty || *finished == request.restore => Some(Refusal::Repeated),
        None if starts_empty && !earlier.restore.is_empty() && !request.ignore_backups => {
            Some(Refusal::RestoreCleared)
        }
        _ => None,
    }
}

#[test]
fn a_request_starts_at_most_one_cluster() {
    use Refusal::{Repeated, RestoreCleared, RolledBack};
    let (empty_ran, a_ran) = (r#"{"finished":""}"#, r#"{"finished":"a","restore":"a"}"#);
    for (request, earlier, expected) in [
        // The installation, and its corrections.
        ("{}", "{}", None),
        (r#"{"restore":"a"}"#, r#"{"restore":"a"}"#, None),
        ("{}", r#"{"restore":"a"}"#, Some(RestoreCleared)),
        (r#"{"ignoreBackups":true}"#, r#"{"restore":"a"}"#, None),
        // Upgrades after all volumes are lost.
        ("{}", empty_ran, Some(Repeated)),
        ("{}", a_ran, Some(Repeated)),
        (r#"{"ignoreBackups":true}"#, empty_ran, Some(Repeated)),
        (r#"{"restore":"a"}"#, a_ran, Some(Repeated)),
        (r#"{"restore":"a"}"#, empty_ran, None),
        (r#"{"restore":"b"}"#, a_ran, None),
        (
            r#"{"restore":"b"}"#,
            r#"{"finished":"a","restore":"b"}"#,
            None,
        ),
        (r#"{"again":true}"#, empty_ran, None),
        (r#"{"again":true,"restore":"a"}"#, a_ran, None),
        // The last revision is 5.
        (r#"{"revision":4,"again":true}"#, "{}", Some(RolledBack)),
        (r#"{"revision":5}"#, "{}", None),
    ] {
        let parsed = serde_json::from_str(request).unwrap();
        let found = decide(&parsed, &serde_json::from_str(earlier).unwrap(), Some(5));
        assert_eq!(found, expected, "{request} after {earlier}");
    }
}
