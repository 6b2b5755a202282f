//! A size that no volume can have, and its correction.

use super::assert_ready;
use crate::simulated::people::Typo;
use crate::simulated::world::World;

fn running() -> World {
    let mut world = World::for_people(3);
    world.settle();
    world
}

fn take_back(world: &mut World) {
    world.edit(|spec| (spec.storage.size, spec.quota) = ("1Gi".to_owned(), None));
    world.run_for(900);
    assert_ready(world);
    assert_eq!(world.workload.as_ref().unwrap().storage_request, 1 << 30);
}

/// cloudnative-pg/cloudnative-pg#2829: a size that was far too large could not be corrected.
#[test]
fn a_size_that_no_volume_has_reached_can_be_taken_back() {
    for typo in [Typo::Size, Typo::SizeAndQuota] {
        for (no_expansion, reason) in [(false, "GrowthStalled"), (true, "GrowthRefused")] {
            let mut world = running();
            let pods =
                |world: &World| Vec::from_iter(world.pods.values().map(|pod| pod.uid.clone()));
            let before = pods(&world);
            world.no_expansion = no_expansion;
            world.edit(|spec| typo.edit(spec));
            world.run_for(60);
            assert!(world.condition("Ready").starts_with("False"));
            world.run_for(700);
            assert_eq!(world.condition("Degraded"), format!("True {reason}"));
            take_back(&mut world);
            assert!(
                world
                    .volumes
                    .values()
                    .all(|volume| volume.request < 2 << 30)
            );
            assert_eq!(
                pods(&world),
                before,
                "the members were restarted with another quota"
            );
        }
    }
}

#[test]
fn a_wrong_correction_can_be_taken_back_after_any_step() {
    for seconds in 0..8 {
        let mut world = running();
        world.edit(|spec| Typo::SizeAndQuota.edit(spec));
        world.run_for(60);
        world.edit(|spec| Typo::Size.edit(spec));
        world.run_for(seconds);
        take_back(&mut world);
        let mut requests = world.volumes.values().map(|volume| volume.request);
        assert!(requests.all(|bytes| bytes < 2 << 30), "{seconds}");
    }
}

#[test]
fn a_wrong_size_below_the_limit_for_automatic_growth_can_be_taken_back() {
    let mut world = running();
    world.edit(|spec| spec.storage.max_size = Some("8Ti".to_owned()));
    world.settle();
    world.edit(|spec| Typo::Size.edit(spec));
    world.run_for(60);
    take_back(&mut world);
}

#[test]
fn a_new_cluster_and_a_new_member_get_the_corrected_size() {
    let mut new = World::for_people(3);
    new.edit(|spec| Typo::Size.edit(spec));
    let mut scaled = running();
    scaled.edit(|spec| {
        (spec.storage.size, spec.quota, spec.replicas) =
            ("2Ti".to_owned(), Some("512Mi".to_owned()), 4)
    });
    for mut world in [new, scaled] {
        world.run_for(120);
        assert!(world.volumes.values().any(|volume| !world.is_bound(volume)));
        take_back(&mut world);
    }
}

#[test]
fn the_quota_follows_when_the_volumes_have_grown() {
    let mut world = running();
    world.other_rollout = Some("prod/other".to_owned());
    world.edit(|spec| spec.storage.size = "3Gi".to_owned());
    let steps = world.settle();
    let position = |step: &str| steps.iter().position(|known| known == step).unwrap();
    assert!(
        position("grow volume 2") < position("apply the StatefulSet"),
        "{steps:#?}"
    );
    assert_eq!(world.workload.as_ref().unwrap().quota, Some(3 << 29));
    assert_ready(&world);
}
