//! Each error that etcd does not have carries a code in its gRPC metadata. Programs decide by the code, so a text can change.

/// The key in the metadata.
pub const KEY: &str = "mainstay-error";

pub const BACKUP_UNCONFIRMED: &str = "BackupUnconfirmed";
pub const MEMBER_SILENT: &str = "MemberSilent";
pub const MEMBER_TOO_OLD: &str = "MemberTooOld";
pub const STANDBY_DIVERGED: &str = "StandbyDiverged";
pub const STORE_CHANGED: &str = "StoreChanged";
pub const STORE_MEMORY_EXCEEDED: &str = "StoreMemoryExceeded";
pub const STORE_NOT_FOUND: &str = "StoreNotFound";
