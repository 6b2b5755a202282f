//! Tests of the resources MainstayUser, MainstayRole, MainstayKeySet and MainstayStore, on a cluster with one
//! member and authentication enabled.

mod drift;
mod keys;
mod outages;
mod resource;
mod restore;
mod stores;
mod users;

use mainstay_harness::stage::Stage;
use serde_json::json;

use super::cluster::Cluster;
use super::times;
use crate::kubectl::Kubectl;

/// Adds all test cases, which run in a new cluster. The last case deletes this cluster.
pub fn add_cases(installed: &Stage<Kubectl>) {
    let created = installed.step("create a cluster and enable authentication", |kubectl| {
        let cluster = Cluster::new(kubectl, "guarded");
        let took = cluster.apply_and_wait(1, &json!({}))?;
        times::record(
            "from the creation of a cluster until its member is ready",
            took,
        );
        // Users can be created before authentication is enabled.
        users::create_user_before_auth(&cluster)?;
        cluster.set_password("guarded-root", "root's own")?;
        let auth = json!({"rootSecret": {"name": "guarded-root"}});
        let took = cluster.apply_and_wait(1, &json!({"auth": auth}))?;
        times::record(
            "from enabling authentication until the member is ready",
            took,
        );
        users::check_user_after_auth(&cluster)?;
        Ok(cluster)
    });
    users::add_cases(&created);
    keys::add_cases(&created);
    installed.case("a restore keeps today's access rules", |kubectl| {
        restore::run(kubectl)
    });
    created.case("a namespace gets a store", |cluster| stores::run(cluster));
    created.case(
        "delete a cluster that has authentication enabled",
        |cluster| {
            cluster.delete()?;
            cluster.kubectl.run("delete secret guarded-root")
        },
    );
}
