//! Which file belongs to a backup.

use kube::ResourceExt;
use mainstay_bbolt::Form;
use mainstay_operator_agent::FileName;
use mainstay_operator_api::MainstayBackup;
use mainstay_operator_plan::is_unsupported;

use super::labels::SCHEDULE_GENERATION;

/// The file into which this resource stores a new snapshot.
pub fn own(backup: &MainstayBackup) -> FileName {
    let (namespace, uid) = (
        backup.namespace().unwrap_or_default(),
        backup.uid().unwrap_or_default(),
    );
    FileName::new(&namespace, &backup.spec.cluster, &backup.name_any(), &uid)
}

/// The file that the backup has, or that its job may have written.
pub fn stored(backup: &MainstayBackup) -> String {
    let status = backup.status.clone().unwrap_or_default();
    let mut name = own(backup);
    match status.source.map(|source| source.version) {
        // Older operators record no source, and their names have no scope.
        None => (name.scope, name.form) = (None, Form::Plain),
        Some(Some(version)) if is_unsupported(&version) => name.form = Form::Plain,
        Some(_) => {}
    }
    status.path.unwrap_or_else(|| name.to_string())
}

/// Whether an earlier resource with this name can have left a file. This is not so if a schedule has just created the backup.
pub fn may_exist(backup: &MainstayBackup) -> bool {
    !backup.annotations().contains_key(SCHEDULE_GENERATION)
}

/// The file of the backup, if another resource has written it.
pub fn inherited(backup: &MainstayBackup) -> Option<FileName> {
    FileName::parse(&stored(backup)).filter(|name| name.uid != own(backup).uid)
}

/// Whether the file may be deleted with the backup. A copy of the resource in another namespace names the same file in a
/// bucket, and the original still needs it.
pub fn may_erase(backup: &MainstayBackup) -> bool {
    inherited(backup).is_none_or(|name| name.scope.is_some() && own(backup).follows(&name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backup_erases_only_a_file_of_its_namespace() {
        let earlier = |namespace| FileName::new(namespace, "db", "a", "11111111").to_string();
        for (status, erased) in [
            (json!({}), Some("a-00000000.db".to_owned())),
            (
                json!({"source": {}}),
                Some(FileName::new("n", "db", "a", "00000000").to_string()),
            ),
            (
                json!({"source": {"version": "0.3.1"}}),
                Some(
                    earlier("n")
                        .replace("11111111", "00000000")
                        .replace(".zst", ""),
                ),
            ),
            (
                json!({"path": "a-00000000.db"}),
                Some("a-00000000.db".to_owned()),
            ),
            (json!({"path": earlier("n")}), Some(earlier("n"))),
            (json!({"path": earlier("other")}), None),
            (json!({"path": "a-11111111.db"}), None),
        ] {
            let backup: MainstayBackup = serde_json::from_value(json!({
                "metadata": {"name": "a", "namespace": "n", "uid": "00000000-1"},
                "spec": {"cluster": "db", "destination": {}}, "status": status,
            }))
            .unwrap();
            assert_eq!(
                may_erase(&backup).then(|| stored(&backup)),
                erased,
                "{status}"
            );
        }
    }
}
