//! The scenarios, in the order in which they run. During the first scenarios, clients write and read all the time,
//! and the checkers verify the responses that the clients get. The last scenarios use separate clusters.

mod alerts;
mod auth;
mod backup_pods;
mod backup_volume;
mod cert_manager;
mod certificates;
mod copies;
mod deletion;
mod encrypted_backups;
mod evictions;
mod foreign_objects;
pub mod manual;
mod many_clusters;
mod members;
mod misconfigurations;
mod platforms;
mod protection;
mod quorum;
mod refused_template;
mod reinstall;
mod replacements;
mod role_labels;
mod samples;
mod sizes;
mod tenant;
mod true_status;
mod volumes;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_harness::stage::{Case, Stage};
use serde_json::json;

use super::cluster::Cluster;
use super::install::Release;
use super::load::Load;
use super::{TestScope, times};
use crate::kubectl::Kubectl;
use misconfigurations::{
    check_invalid_changes, check_user_secrets, correct_misconfigurations, exceed_quota,
};

pub use cert_manager::add_cases as cert_manager;
pub use certificates::rotate_authorities;
pub use platforms::Platform;

/// The longest allowed time without a successful write. It is long enough for the election of a new leader on a
/// busy machine. The limit does not apply to [`SCALE_TO_ONE`]. During that scenario, the cluster has two members
/// for a while, and a cluster of two has no quorum while one member is missing.
const GAP_LIMIT: Duration = Duration::from_secs(20);
const SCALE_TO_ONE: &str = "scale 3 to 1";

/// A cluster, and clients that write to it.
type UnderLoad = Stage<(Cluster, Load)>;

/// Adds the basic scenarios. The returned stage needs a cluster to which clients could write.
pub fn add_core(cluster: &Stage<Cluster>, scope: TestScope) -> Stage<Cluster> {
    let loaded = create_with_load(cluster);
    let created = loaded.map(|(cluster, _)| cluster.clone());
    add_under_load(loaded, scope);
    created.case("quorum lost because volumes are lost", |cluster| {
        quorum::lose_volumes(cluster)
    });
    let kubectl = created.map(|cluster| cluster.kubectl.clone());
    kubectl.cases(CORE_CASES);
    created
}

/// Adds the steps that create a cluster with three members and start the clients.
fn create_with_load(cluster: &Stage<Cluster>) -> UnderLoad {
    let created = cluster.step("create a cluster with three members", |cluster| {
        let took = cluster.apply_and_wait(3, &json!({}))?;
        times::record("create a cluster, until 3/3 are ready", took);
        members::check_one_leader(cluster)?;
        Ok(cluster.clone())
    });
    created.step("clients write through the Service", |cluster| {
        let load = Load::start(cluster)?;
        load.wait_write()?;
        Ok((cluster.clone(), load))
    })
}

fn add_under_load(loaded: UnderLoad, scope: TestScope) {
    for (name, count) in [
        ("scale 3 to 5", 5),
        ("scale 5 to 3", 3),
        (SCALE_TO_ONE, 1),
        ("scale 1 to 3", 3),
    ] {
        loaded.case(name, move |(cluster, load)| {
            load.during(name, || members::scale(cluster, count, name))
        });
    }
    let case = |name: &'static str, scenario: Case<Cluster>| {
        add_case_under_load(&loaded, (name, scenario));
    };
    case("leader's pod killed", members::kill_leader);
    if scope > TestScope::Core {
        case("volumes grow", volumes::grow);
    }
    case("volume lost", members::lose_volume);
    loaded.case("rolling update", |(cluster, load)| {
        load.without_failures("rolling update", || members::rolling_update(cluster))
    });
    if scope > TestScope::Core {
        loaded.case("two rolling restarts", |(cluster, load)| {
            load.without_failures("two rolling restarts", || {
                ["warn", "info"].into_iter().try_for_each(|level| {
                    cluster.patch(&json!({"server": {"logLevel": level}}))?;
                    cluster.wait_ready(3).map(drop)
                })
            })
        });
    }
    case("rotation of certificates", certificates::rotate_leaves);
    case("rotation of CAs", certificates::rotate_authorities);
    loaded.finish("the client history is linearizable", |(_, load)| {
        check_clients(load)
    });
}

/// The case runs a scenario while the clients work, then checks that they can write.
fn add_case_under_load(loaded: &UnderLoad, (name, scenario): (&'static str, Case<Cluster>)) {
    loaded.case(name, move |(cluster, load)| {
        load.during(name, || scenario(cluster))?;
        load.wait_write()
    });
}

/// Stops the clients and runs the checkers. Also returns an error if writes failed for too long.
fn check_clients(load: Load) -> Result<()> {
    for (scenario, gap) in load.finish()? {
        if gap > GAP_LIMIT && scenario != SCALE_TO_ONE {
            bail!("no write succeeded for {gap:?} during {scenario}");
        }
    }
    Ok(())
}

/// Adds more scenarios with the cluster of [`add_core`].
pub fn add_on_same_cluster(cluster: &Stage<Cluster>, release: Release, scope: TestScope) {
    let (transfers, kills) = match scope {
        TestScope::Long => (100, 5),
        _ => (50, 2),
    };
    cluster.case(
        "role labels change when leadership is transferred",
        move |cluster| role_labels::measure_transfers(cluster, transfers),
    );
    cluster.case(
        "role labels change when the leader is killed",
        move |cluster| role_labels::measure_kills(cluster, kills),
    );
    cluster.cases(CASES);
    cluster.case(
        "the operator is uninstalled and installed again",
        move |cluster| reinstall::reinstall(cluster, &release),
    );
}

/// Adds the scenarios that create their own clusters.
pub fn add_on_separate_clusters(kubectl: &Stage<Kubectl>, checkout: PathBuf, scope: TestScope) {
    if scope == TestScope::Long {
        kubectl.case("samples", move |kubectl| {
            samples::check_ready(kubectl, &checkout)
        });
    }
    let rollouts = if scope == TestScope::Long { 30 } else { 3 };
    kubectl.case(
        "rollouts beside evictions keep the quorum",
        move |kubectl| evictions::run(kubectl, rollouts),
    );
    kubectl.cases(CASES_ON_SEPARATE_CLUSTERS);
}

const CORE_CASES: &[(&str, Case<Kubectl>)] = &[
    ("foreign objects stay unchanged", foreign_objects::check),
    ("a full volume grows", volumes::fill_volume),
    ("a tenant is isolated", tenant::check_isolation),
    ("volumes are adopted", deletion::adopt_volumes),
    (
        "an application connects as in the manual",
        manual::connect_application,
    ),
];

const CASES: &[(&str, Case<Cluster>)] = &[
    ("hibernate and resume", members::hibernate),
    (
        "a PersistentVolume is deleted",
        members::delete_persistent_volume,
    ),
    ("a disk is lost with its node", members::lose_disk),
    ("invalid changes are rejected", check_invalid_changes),
    ("an image is missing", members::update_to_missing_image),
    ("quorum lost because pods are down", quorum::lose_pods),
];

const CASES_ON_SEPARATE_CLUSTERS: &[(&str, Case<Kubectl>)] = &[
    ("a copied namespace changes nothing", copies::run),
    ("a version is rejected", foreign_objects::reject_version),
    ("a backup runs with a taint and a quota", backup_pods::check),
    (
        "crashing pods can be evicted",
        evictions::evict_crashing_pods,
    ),
    ("a wrong size is taken back", sizes::take_back),
    ("hibernation raises no alert", alerts::hibernate),
    ("misconfigurations are corrected", correct_misconfigurations),
    ("certificates that the user provides", check_user_secrets),
    ("the storage quota is exceeded", exceed_quota),
    (
        "history is erased only on request",
        misconfigurations::erase_history_on_request,
    ),
    (
        "backups outlive their cluster",
        backup_volume::outlive_cluster,
    ),
    ("a key encrypts backups", encrypted_backups::run),
    ("a refused claim is named", true_status::refuse_new_member),
    ("a deleted CA holds names back", true_status::delete_ca),
    ("a removed and a corrupt member", replacements::run),
    ("a refused template", refused_template::hibernate),
    ("an old name is used again", role_labels::check_new_cluster),
    ("volumes are retained", deletion::retain_volume),
    (
        "the namespace of a protected cluster is deleted and no volume is lost",
        protection::delete_namespace,
    ),
    ("fifty clusters", many_clusters::run),
];
