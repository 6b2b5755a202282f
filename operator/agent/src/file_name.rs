//! The names of backup files. A MainstayBackup that was deleted and applied again has only its name and its spec. So the name
//! of the file is all that leads back to it.

use std::fmt;

use mainstay_bbolt::Form;
use sha2::{Digest, Sha256};

/// `<backup>-<uid>.<scope>.db.zst`. A plain file ends in `.db`, and those of older operators have no scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileName {
    /// The name of the MainstayBackup.
    pub backup: String,
    /// The start of its uid. So no backup ever overwrites the file of another.
    pub uid: String,
    /// A hash of its namespace and the name of its cluster, because several of these can share a bucket.
    pub scope: Option<String>,
    pub form: Form,
}

impl FileName {
    pub fn new(namespace: &str, cluster: &str, backup: &str, uid: &str) -> FileName {
        let hash = Sha256::digest(format!("{namespace}/{cluster}"));
        FileName {
            backup: backup.to_owned(),
            uid: uid.split('-').next().unwrap_or_default().to_owned(),
            scope: Some(hex::encode(&hash[..4])),
            form: Form::Compressed,
        }
    }

    /// `None` if the operator has not chosen this name.
    pub fn parse(text: &str) -> Option<FileName> {
        let (stem, form) = Form::split(text)?;
        let (backup, rest) = stem.rsplit_once('-')?;
        let (uid, scope) = match rest.split_once('.') {
            Some((uid, scope)) => (uid, Some(scope)),
            None => (rest, None),
        };
        let is_hash = |part: &str| part.len() == 8 && part.bytes().all(|b| b.is_ascii_hexdigit());
        (is_hash(uid) && scope.is_none_or(is_hash)).then(|| FileName {
            backup: backup.to_owned(),
            uid: uid.to_owned(),
            scope: scope.map(str::to_owned),
            form,
        })
    }

    /// Whether an earlier MainstayBackup with the same name has written the file `other`.
    pub fn follows(&self, other: &FileName) -> bool {
        other.backup == self.backup && other.uid != self.uid && self.may_share_scope(other)
    }

    /// Whether `other` is a file of the same cluster, or of an operator whose names do not tell.
    pub fn may_share_scope(&self, other: &FileName) -> bool {
        match other.scope {
            Some(_) => other.scope == self.scope,
            // People name their own snapshots after the day, such as `db-20260131.db`.
            None => !matches!(other.uid.parse(), Ok(20_000_101..=20_991_231_u32)),
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extension = self.form.extension();
        match &self.scope {
            Some(scope) => write!(f, "{}-{}.{scope}{extension}", self.backup, self.uid),
            None => write!(f, "{}-{}{extension}", self.backup, self.uid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_follows_only_files_of_its_name_namespace_and_cluster() {
        let own = FileName::new("n", "db", "v1.2-x", "0a1b2c3d-4e5f");
        assert_eq!(FileName::parse(&own.to_string()).as_ref(), Some(&own));
        let other = |namespace, cluster, name| {
            FileName::new(namespace, cluster, name, "ffffffff").to_string()
        };
        for (file, follows) in [
            (other("n", "db", "v1.2-x"), true),
            ("v1.2-x-ffffffff.db".to_owned(), true),
            (other("n", "db", "v1.2-x").replace(".zst", ""), true),
            (own.to_string(), false),
            (other("m", "db", "v1.2-x"), false),
            (other("n", "other", "v1.2-x"), false),
            (other("n", "db", "v1.2"), false),
            (other("n", "db", "v1.2-x-y"), false),
            ("v1.2-x-20260131.db".to_owned(), false),
            ("v1.2-x-ffffffff.part".to_owned(), false),
            ("v1.2-x-copy.db".to_owned(), false),
        ] {
            let parsed = FileName::parse(&file);
            assert_eq!(
                parsed.is_some_and(|file| own.follows(&file)),
                follows,
                "{file}"
            );
        }
    }
}
