//! Checks whether this version of the operator can read a stored resource. The CRDs prevent most such resources, but a newer
//! CRD can allow a value that this version does not know.

use kube::core::{ApiResource, DynamicObject};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayKeySet, MainstayRole,
    MainstayStore, MainstayUser,
};

/// The reason of the conditions of a resource that cannot be read.
pub const UNREADABLE: &str = "Unreadable";

/// One of our kinds of resources.
#[derive(Clone, Debug)]
pub struct Kind {
    pub name: &'static str,
    pub resource: ApiResource,
    read: fn(Value) -> serde_json::Result<()>,
}

impl Kind {
    pub fn all() -> [Kind; 7] {
        [
            Kind::of::<MainstayCluster>("MainstayCluster"),
            Kind::of::<MainstayBackup>("MainstayBackup"),
            Kind::of::<MainstayBackupSchedule>("MainstayBackupSchedule"),
            Kind::of::<MainstayUser>("MainstayUser"),
            Kind::of::<MainstayRole>("MainstayRole"),
            Kind::of::<MainstayKeySet>("MainstayKeySet"),
            Kind::of::<MainstayStore>("MainstayStore"),
        ]
    }

    fn of<K: kube::Resource<DynamicType = ()> + DeserializeOwned>(name: &'static str) -> Kind {
        Kind {
            name,
            resource: ApiResource::erase::<K>(&()),
            read: |object| serde_json::from_value::<K>(object).map(drop),
        }
    }

    /// A message for the user if the resource cannot be read.
    pub fn why_unreadable(&self, object: &DynamicObject) -> Option<String> {
        let error = serde_json::to_value(object).and_then(self.read).err()?;
        // The error can quote a value of any size.
        let error = String::from_iter(error.to_string().chars().take(300));
        Some(format!(
            "the operator cannot read this resource and ignores it: {error}. Correct the value, or install the version of the \
             operator that matches the CRDs"
        ))
    }
}
