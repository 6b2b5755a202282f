//! Automatic repairs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the operator repairs automatically when members fail.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySpec {
    /// What to do when a member has failed for the time in `replaceAfterSeconds`. `Automatic` replaces the member and its volume,
    /// if the other members have a quorum. A member whose volume is lost is replaced immediately. Default: `Automatic`.
    #[serde(default = "automatic")]
    pub failed_member: Repair,
    /// How long a member must have failed before it is replaced, in seconds: 60 to 86400. Default: 600. A member has
    /// failed if it keeps crashing, if its node does not answer, or if no node can mount its volume.
    #[serde(default = "default_replace_after")]
    #[schemars(range(min = 60, max = 86400))]
    pub replace_after_seconds: u32,
    /// What to do when a majority of the volumes is lost. `Manual` waits for the annotation
    /// `mainstay.dev/recover-quorum`. `Automatic` forms a new cluster from the most advanced survivor. A write is lost
    /// if only the lost members had it. Default: `Manual`.
    #[serde(default = "manual")]
    pub quorum_loss: Repair,
    /// What to do when the quota is exceeded. `Automatic` erases the whole history if that frees enough space, at most every 10
    /// minutes. Default: `Automatic` with `spec.compaction`, otherwise `Manual`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Repair")]
    pub no_space: Option<Repair>,
}

/// Whether the operator repairs something itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Repair {
    /// The operator repairs it.
    Automatic,
    /// The operator only reports the problem.
    Manual,
}

fn automatic() -> Repair {
    Repair::Automatic
}

fn manual() -> Repair {
    Repair::Manual
}

fn default_replace_after() -> u32 {
    600
}

impl Default for RecoverySpec {
    fn default() -> RecoverySpec {
        RecoverySpec {
            failed_member: automatic(),
            replace_after_seconds: default_replace_after(),
            quorum_loss: manual(),
            no_space: None,
        }
    }
}
