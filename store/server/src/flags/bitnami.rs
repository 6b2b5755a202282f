//! Refuses to start without data in a container that was defined for Bitnami's image.
//!
//! The scripts of that image choose the data directory, so its definitions set none. The member would be healthy, ignore its
//! volume, and lose its data with the container.

use std::path::Path;

use super::check::data_dir;
use super::error::FlagError;
use super::values::Values;
use crate::data_dir::{foreign_data, is_mount_point};

/// Variables that only the scripts of that image read.
const VARIABLES: [&str; 10] = [
    "ALLOW_NONE_AUTHENTICATION",
    "BITNAMI_APP_NAME",
    "BITNAMI_DEBUG",
    "ETCD_CLUSTER_DOMAIN",
    "ETCD_DISASTER_RECOVERY",
    "ETCD_INIT_SNAPSHOT_FILENAME",
    "ETCD_ON_K8S",
    "ETCD_ROOT_PASSWORD",
    "ETCD_START_FROM_SNAPSHOT",
    "ETCD_VOLUME_DIR",
];

pub fn check(values: &Values, environment: &[(String, String)]) -> Result<(), FlagError> {
    let default = data_dir(values);
    if !values.text("data-dir").is_empty() || foreign_data::has_member(&default) {
        return Ok(());
    }
    let mut names = environment.iter().map(|(name, _)| name.as_str());
    let has_own_volume = is_mount_point(Path::new(".")) || is_mount_point(&default);
    let sign = match names.find(|name| VARIABLES.contains(name)) {
        _ if Path::new("/bitnami/etcd").is_dir() => "the directory /bitnami/etcd".to_owned(),
        _ if is_mount_point(Path::new("/bitnami")) => "the volume /bitnami".to_owned(),
        Some(name) if !has_own_volume => format!("the variable {name}"),
        _ => return Ok(()),
    };
    Err(FlagError::new(format!(
        "--data-dir is not set and {} has no data, but {sign} belongs to Bitnami's image, which keeps its data in \
         /bitnami/etcd/data. Set --data-dir or ETCD_DATA_DIR to the directory on your volume. Mainstay does not run Bitnami's \
         scripts; see docs/etcd-image.md, and for Bitnami's chart docs/kubernetes/from-bitnami.md",
        default.display()
    )))
}
