//! Maintenance windows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A regular period in which the operator may restart healthy members. New versions, changed pods and the rotation of
/// CAs wait for this period. Repairs never wait, and the rotation of a CA that is about to expire does not wait
/// either. If Kubernetes restarts a pod for another reason, the pod gets the pending changes immediately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When the window opens, in UTC, as five fields of cron: minute, hour, day of month, month, day of week. For
    /// example, `0 2 * * 6` is each Saturday at 02:00.
    #[schemars(length(min = 9, max = 128), regex(pattern = r"^\S+ \S+ \S+ \S+ \S+$"))]
    pub schedule: String,
    /// How long the window stays open, in minutes: 10 to 10080 (one week). Default: 120.
    #[serde(default = "two_hours")]
    #[schemars(range(min = 10, max = 10080))]
    pub duration_minutes: u32,
}

fn two_hours() -> u32 {
    120
}
