//! The membership intent: a small JSON file in which an operator says what a member must do.
//!
//! ```json
//! {"mode": "join", "clusterID": "cdf818194e3a8c32", "incarnation": 2}
//! ```
//!
//! The operator writes the file and the member reads it, both with [`Intent`]. Operator and member may have different
//! versions, and a member refuses fields that it does not know. So the operator leaves out every field that has no value.
//! `docs/internals/member.md#the-intent-file` explains the fields.

mod decision;
pub mod newest;
pub mod reason;
mod revision;

use std::path::{Path, PathBuf};

use mainstay_ids::ClusterId;
use serde::{Deserialize, Serialize};

pub use decision::{Decision, SavedData};
pub use revision::{revision_after_restore, revision_of_clock};

/// What a member must do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Intent {
    pub mode: Mode,
    #[serde(rename = "clusterID", with = "hexadecimal")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    pub incarnation: u64,
    /// The initial members, in the format of `--initial-cluster`. With `Join`, these are the members of the running cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_cluster: Option<String>,
    /// The backup that a new cluster starts with. Set if and only if `mode` is `Restore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<PathBuf>,
    /// The restored store raises its revision by at least this number. Only with `Restore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bump_revision: Option<u64>,
    /// The restored store is a standby. Only with `Restore`, and without `bump_revision`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Mode {
    Bootstrap,
    Restore,
    Join,
    /// Continue as the only member of the cluster, as with `--force-new-cluster`.
    ForceNew,
    /// Do not run.
    #[default]
    Hold,
}

impl Intent {
    /// Parses the content of the file. If that fails, the member reports the error as the reason why it is not ready.
    pub fn parse(text: &str) -> Result<Intent, String> {
        let intent: Intent = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let is_absolute = intent.snapshot.as_deref().map(Path::is_absolute);
        let reason = match (intent.mode, is_absolute, intent.bump_revision) {
            (mode, _, bump)
                if intent.standby
                    && (mode != Mode::Restore || bump.is_some_and(|bump| bump > 0)) =>
            {
                "standby needs the mode restore, without bumpRevision"
            }
            // A revision is an i64.
            (Mode::Restore, Some(true), Some(bump)) if bump > i64::MAX as u64 => {
                "bumpRevision is too large"
            }
            (Mode::Restore, Some(true), _) => return Ok(intent),
            (Mode::Restore, _, _) => "with the mode restore, snapshot must be an absolute path",
            (_, None, None) => return Ok(intent),
            _ => "snapshot and bumpRevision need the mode restore",
        };
        Err(reason.to_owned())
    }
}

/// A cluster id as hexadecimal text.
mod hexadecimal {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::ClusterId;

    pub fn serialize<S: Serializer>(id: &Option<ClusterId>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&id.unwrap_or_default())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<ClusterId>, D::Error> {
        let id = u64::from_str_radix(&String::deserialize(from)?, 16);
        id.map(|id| Some(ClusterId(id)))
            .map_err(|_| D::Error::custom("clusterID must be hexadecimal"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intents_are_parsed_and_written_without_empty_fields() {
        for text in [
            r#"{"mode":"hold","incarnation":0}"#,
            r#"{"mode":"join","clusterID":"c7","incarnation":2,"initialCluster":"a=http://h:1"}"#,
            r#"{"mode":"restore","incarnation":1,"snapshot":"/a.db","bumpRevision":5}"#,
        ] {
            let intent = Intent::parse(text).unwrap();
            assert_eq!(serde_json::to_string(&intent).unwrap(), text);
        }
        let expected = Intent {
            mode: Mode::ForceNew,
            cluster_id: Some(ClusterId(0xc7)),
            incarnation: 2,
            ..Intent::default()
        };
        let text = r#"{"mode": "forceNew", "clusterID": "C7", "incarnation": 2}"#;
        assert_eq!(Intent::parse(text), Ok(expected));
    }

    #[test]
    fn the_error_says_what_is_wrong() {
        let error = Intent::parse(r#"{"mode":"join"}"#).unwrap_err();
        assert!(error.contains("missing field `incarnation`"), "{error}");
        for (mode, fields, reason) in [
            ("go", "", "expected one of `bootstrap`"),
            ("join", r#""incarnation":-1,"#, "integer `-1`"),
            ("join", r#""x":1,"#, "unknown field `x`"),
            ("join", r#""clusterID":7,"#, "integer `7`"),
            ("join", r#""clusterID":"x","#, "clusterID must be"),
            ("restore", "", "an absolute path"),
            ("restore", r#""snapshot":"a","#, "an absolute path"),
            ("join", r#""snapshot":"/a","#, "need the mode restore"),
            ("hold", r#""bumpRevision":1,"#, "need the mode restore"),
        ] {
            let text = format!(r#"{{"mode":"{mode}",{fields}"incarnation":1}}"#);
            let error = Intent::parse(&text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
