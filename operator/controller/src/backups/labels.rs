//! The metadata that ties a backup to its schedule.

/// The label of backups that a schedule has created. Its value is the name of the schedule.
pub const SCHEDULE: &str = "mainstay.dev/schedule";
/// An annotation of backups that a schedule has created: the generation of the schedule at that time.
pub const SCHEDULE_GENERATION: &str = "mainstay.dev/schedule-generation";
