//! Enabling and disabling authentication, and changes to the password of root.

use crate::Step;
use crate::observed::AuthView;
use mainstay_operator_api::cluster::AuthSpec;
use mainstay_operator_api::secret::PasswordRef;

use super::{assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;

fn auth() -> AuthSpec {
    AuthSpec::new(PasswordRef::new("root"))
}

#[test]
fn authentication_is_enabled() {
    let mut world = running_cluster(3);
    world.spec.auth = Some(auth());
    assert_steps(&mut world, &["enable authentication", "record 0 1 2"]);
    assert_eq!(world.auth, AuthView::Enabled);
    assert_ready(&world);
}

#[test]
fn the_cluster_is_not_ready_before_authentication_is_enabled() {
    let mut world = running_cluster(3);
    world.spec.auth = Some(auth());
    while world.reconcile().step != Some(Step::EnableAuth) {}
    assert_eq!(world.condition("Ready"), "False WaitingForMembers");
    world.settle();
    assert_ready(&world);
}

#[test]
fn the_password_of_root_follows_its_secret() {
    let mut world = running_cluster(3);
    world.spec.auth = Some(auth());
    world.settle();
    world.secret_password = 2;
    assert_steps(&mut world, &["set the password of root", "record 0 1 2"]);
    assert_eq!(world.root_password, 2);
    assert_steps(&mut world, &[]);
    assert_ready(&world);
}

#[test]
fn authentication_is_disabled_if_the_spec_disables_or_omits_it() {
    for is_removed in [false, true] {
        let mut world = running_cluster(3);
        world.spec.auth = Some(auth());
        world.settle();
        let off = AuthSpec {
            enabled: false,
            ..auth()
        };
        // The API server refuses to remove `auth` while it is enabled, so a user disables it first and then removes it. But the
        // operator may see only the result of both changes: a spec without `auth`.
        world.spec.auth = (!is_removed).then_some(off);
        assert_eq!(world.reconcile().step, Some(Step::DisableAuth));
        assert_eq!(world.condition("Ready"), "False WaitingForMembers");
        assert_eq!(world.auth, AuthView::Disabled);
        assert_steps(&mut world, &["record 0 1 2"]);
        assert_ready(&world);
    }
}

#[test]
fn authentication_that_others_enabled_stays_enabled() {
    let mut world = running_cluster(3);
    world.auth = AuthView::Enabled;
    assert_steps(&mut world, &[]);
    assert_eq!(world.auth, AuthView::Enabled);
    assert_ready(&world);
}
