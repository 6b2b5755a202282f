//! Refuses to start without data in a container that was defined for Bitnami's image.
//!
//! The scripts of that image choose the data directory, so its definitions set none. The member would be healthy, ignore its
//! volume, and lose its data with the container.

use std::path::Path;

use super::check::data_dir;
use super::error::FlagError;
use super::name;
use super::values::Values;
use crate::data_dir::{foreign_data, is_mount_point, is_on_volume, parent};

/// Variables that only the scripts of that image read.
const VARIABLES: [&str; 10] = [
    "ALLOW_NONE_AUTHENTICATION",
    "BITNAMI_APP_NAME",
    "BITNAMI_DEBUG",
    "ETCD_CLUSTER_DOMAIN",
    "ETCD_DISASTER_RECOVERY",
    "ETCD_INIT_SNAPSHOT_FILENAME",
    "ETCD_ON_K8S",
    PASSWORD,
    "ETCD_START_FROM_SNAPSHOT",
    "ETCD_VOLUME_DIR",
];

const VOLUME: &str = "/bitnami";
const DATA_DIR: &str = "/bitnami/etcd/data";
const PASSWORD: &str = "ETCD_ROOT_PASSWORD";
const GUIDES: &str = "Mainstay does not run Bitnami's scripts; see docs/etcd-image.md, and for Bitnami's chart docs/kubernetes/migrate.md#move-from-bitnamis-etcd-chart";

pub fn check(values: &Values, environment: &[(String, String)]) -> Result<(), FlagError> {
    let dir = data_dir(values);
    if foreign_data::has_member(&dir) {
        return Ok(());
    }
    if let Some(sign) =
        sign_of_other_place(&dir, values.text(name::DATA_DIR).is_empty(), environment)
    {
        return Err(FlagError::new(format!(
            "the data directory {} has no data, but {sign} belongs to Bitnami's image, which keeps its data in {DATA_DIR}. Set the flags \
             that its scripts set: --data-dir={DATA_DIR} --listen-client-urls=http://0.0.0.0:2379 \
             --advertise-client-urls=http://127.0.0.1:2379. Their ETCD_* variables work too, unless there is a config file. {GUIDES}",
            dir.display()
        )));
    }
    let wants_password = environment
        .iter()
        .any(|(name, value)| name == PASSWORD && !value.is_empty());
    if wants_password
        && dir.starts_with(VOLUME)
        && values.text(name::INITIAL_CLUSTER_STATE) != "existing"
    {
        return Err(FlagError::new(format!(
            "{PASSWORD} has no effect, so the new cluster would be open to everybody. Remove the variable, and turn on authentication \
             after the start. {GUIDES}"
        )));
    }
    Ok(())
}

/// What shows that the data does not belong in `dir`. The scripts ignore even a data directory that is set.
fn sign_of_other_place(
    dir: &Path,
    is_default: bool,
    environment: &[(String, String)],
) -> Option<String> {
    let theirs = Path::new(DATA_DIR);
    if !is_default {
        let ignores_volume =
            is_on_volume(theirs) && foreign_data::has_member(theirs) && !is_on_volume(dir);
        return ignores_volume.then(|| format!("the member below {VOLUME}"));
    }
    if is_on_volume(theirs) || parent(theirs).is_dir() {
        return Some(format!("the directory {VOLUME}"));
    }
    let has_own_volume = is_mount_point(Path::new(".")) || is_mount_point(dir);
    let mut names = environment.iter().map(|(name, _)| name.as_str());
    let variable = names.find(|name| VARIABLES.contains(name) && !has_own_volume)?;
    Some(format!("the variable {variable}"))
}
