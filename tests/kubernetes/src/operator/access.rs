//! Tests of the resources MainstayUser, MainstayRole, MainstayKeySet and MainstayStore, on a cluster with one
//! member and authentication enabled.

mod drift;
mod keys;
mod outages;
mod resource;
mod stores;
mod users;

use serde_json::json;

use super::cluster::Cluster;
use super::times;
use crate::kubectl::Kubectl;
use crate::tally::Tally;

/// Runs all test cases in a new cluster. The last case deletes this cluster.
pub fn run(tally: &mut Tally, kubectl: &Kubectl) {
    let cluster = Cluster::new(kubectl, "guarded");
    let created = tally.step("create a cluster and enable authentication", || {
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
        users::check_user_after_auth(&cluster)
    });
    if created.is_none() {
        return;
    }
    users::run(tally, &cluster);
    keys::run(tally, &cluster);
    tally.case("a namespace gets a store", || stores::run(&cluster));
    tally.case("delete a cluster that has authentication enabled", || {
        cluster.delete()?;
        cluster.kubectl.run("delete secret guarded-root")
    });
}
