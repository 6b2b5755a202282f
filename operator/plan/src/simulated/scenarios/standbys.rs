//! Clusters that are standbys of a live migration.

use mainstay_intent::Intent;
use mainstay_operator_api::cluster::AuthSpec;
use mainstay_operator_api::secret::PasswordRef;

use super::{assert_ready, assert_steps};
use crate::observed::{AuthView, MemberView, Standby};
use crate::simulated::driver::{fill_store, running_cluster};
use crate::simulated::people::Object;
use crate::simulated::world::World;
use crate::{Step, plan};

const FOLLOWING: Option<Standby> = Some(Standby {
    revision: 7,
    lag_seconds: Some(3),
});

fn ask_for_standby(world: &mut World) {
    let bootstrap = world.spec.bootstrap.as_mut().unwrap();
    bootstrap.restore_from.as_mut().unwrap().standby = true;
}

fn new_standby() -> World {
    let mut world = World::for_people(3);
    world.restore_from("etcd");
    ask_for_standby(&mut world);
    world.standby = FOLLOWING;
    world
}

fn opened() -> World {
    let mut world = new_standby();
    world.settle();
    world.standby = None;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Standby"), "False Opened");
    world
}

fn first_intent(world: &World) -> Intent {
    let intents = world.record().unwrap().intents(&world.cluster);
    Intent::parse(&serde_json::to_string(&intents[&0]).unwrap()).unwrap()
}

#[test]
fn only_the_first_restore_asks_for_a_standby() {
    let mut world = new_standby();
    world.unschedulable.insert(0);
    world.settle();
    let intent = first_intent(&world);
    assert_eq!((intent.standby, intent.bump_revision), (true, None));
    assert_eq!(world.condition("Standby"), "Unknown Standby");
    world.unschedulable.clear();
    world.settle();
    world.lose_volume(0);
    world.settle();
    assert_eq!(world.condition("Ready"), "False Standby");
    assert!(!first_intent(&world).standby);
    assert!(world.message("Standby").ends_with("revision 7, lag 3 s"));
}

#[test]
fn the_condition_follows_the_leader_and_unknown_is_not_open() {
    let mut world = running_cluster(3);
    assert_eq!(world.status.as_ref().unwrap().standby(), None);
    world.standby = FOLLOWING;
    world.settle();
    assert_eq!(world.condition("Standby"), "True Standby");

    world.spec.auth = Some(AuthSpec::new(PasswordRef::new("root")));
    world.standby = None;
    let mut observed = world.observe(&world);
    let MemberView::Known(members) = &mut observed.members else {
        panic!("no members")
    };
    let leader = members.status.values().next().unwrap().leader;
    members.status.get_mut(&leader).unwrap().release = None;
    let plan = plan(&observed);
    assert_eq!(plan.step, None);
    assert_eq!(plan.status.standby().unwrap().status, "Unknown");
    assert!(plan.status.is_standby());
}

#[test]
fn authentication_waits_until_the_standby_opens() {
    for (of_source, step) in [
        (AuthView::Disabled, Step::EnableAuth),
        (AuthView::Enabled, Step::SetRootPassword),
    ] {
        let mut world = new_standby();
        world.settle();
        (world.auth, world.secret_password) = (of_source, 2);
        world.spec.auth = Some(AuthSpec::new(PasswordRef::new("root")));
        world.spec.replicas = 5;
        world.settle();
        assert_eq!(world.active_members().len(), 5);
        assert_eq!(world.condition("Ready"), "False Standby");
        world.standby = None;
        assert_eq!(world.reconcile().step, Some(step));
    }
}

#[test]
fn a_full_standby_is_not_compacted() {
    let mut world = running_cluster(3);
    world.standby = FOLLOWING;
    fill_store(&mut world, 1);
    assert_steps(&mut world, &[]);
    assert!(world.message("Degraded").contains("a standby keeps"));
}

#[test]
fn a_restore_in_place_neither_opens_nor_closes_a_cluster() {
    let (mut standby, mut open) = (new_standby(), opened());
    standby.settle();
    standby.replace_data("nightly");
    open.replace_data("nightly");
    ask_for_standby(&mut open);
    for world in [&mut standby, &mut open] {
        assert_steps(world, &[]);
        assert_eq!(world.condition("Degraded"), "True RestoreRefused");
    }
    open.replace_data("nightly");
    open.settle();
    assert_ready(&open);
    assert!(!open.record().unwrap().bootstrap.standby);
}

#[test]
fn the_old_manifest_adopts_an_opened_cluster_without_a_restore() {
    let mut world = opened();
    world.delete(Object::Cluster);
    world.settle();
    assert_ready(&world);
    assert_eq!(world.clusters_formed, 1);
    assert!(!world.record().unwrap().bootstrap.standby);
}
