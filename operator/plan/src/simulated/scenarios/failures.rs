//! Lost pods, lost volumes, corrupt data, lost nodes, full stores.

use crate::Step;
use crate::observed::{Alarm, AlarmKind, Member};
use crate::simulated::PATCHED;
use mainstay_ids::MemberId;
use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::{fill_store, running_cluster};
use crate::simulated::world::World;

#[test]
fn a_lost_pod_needs_no_repair() {
    let mut world = running_cluster(3);
    world.pods.remove(&0);
    world.elect();
    world.reconcile();
    assert_eq!(world.condition("Degraded"), "True MemberUnavailable");
    assert_eq!(world.condition("Available"), "True QuorumServes");
    assert_steps(&mut world, &[]);
    assert_ready(&world);
}

#[test]
fn a_member_without_its_volume_is_replaced() {
    let mut world = running_cluster(3);
    world.lose_volume(1);
    assert_steps(
        &mut world,
        &[
            "record 0 1:Replacing 2",
            "remove the member",
            "record 0 1:Adding 2",
            // The pod still has the intent of the old incarnation. The operator records the uid of this pod, then deletes it.
            "record 0 1:Adding 2",
            "delete pod db-1",
            "add learner db-1",
            "record 0 1:Joining 2",
            "promote db-1",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
    assert_eq!(world.status.clone().unwrap().members[1].incarnation, 2);
}

/// Kubernetes creates the next pod a moment after the old one has stopped.
#[test]
fn the_next_pod_of_a_replaced_member_is_not_deleted() {
    let mut world = running_cluster(3);
    world.lose_volume(1);
    loop {
        match world.reconcile().step {
            Some(Step::DeletePod { .. }) => break,
            Some(_) => {}
            None => world.tick(),
        }
    }
    world.pods.remove(&1);
    world.tick();
    let next_pod = world.pods[&1].uid.clone();
    let steps = world.settle();
    assert_eq!(steps[0], "add learner db-1", "{steps:#?}");
    assert_eq!(world.pods[&1].uid, next_pod);
    assert_ready(&world);
}

#[test]
fn a_member_whose_directory_was_emptied_is_replaced() {
    let mut world = running_cluster(3);
    world.volumes.get_mut(&2).unwrap().data = None;
    world.pods.remove(&2);
    world.elect();
    assert_steps(
        &mut world,
        &[
            "record 0 1 2:Replacing",
            "remove the member",
            "delete volume 2",
            "delete pod db-2",
            // The operator writes the new intent while the old pod is still stopping. So the next pod starts with that intent.
            "record 0 1 2:Adding",
            "record 0 1 2:Adding",
            "add learner db-2",
            "record 0 1 2:Joining",
            "promote db-2",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
}

/// Kubernetes keeps the claim until its pod stops, so the member still serves.
#[test]
fn a_member_whose_claim_was_deleted_is_replaced() {
    let mut world = running_cluster(3);
    world.volumes.get_mut(&1).unwrap().deleting = true;
    world.spec.hibernated = true;
    let steps = world.settle();
    assert_eq!(steps[0], "record 0 1:Replacing 2", "{steps:#?}");
    assert_eq!(world.condition("Ready"), "True Hibernated");
    assert_eq!(world.volumes.len(), 3);
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
}

/// `kubectl delete pvc -l` deletes all claims, but the members still serve.
#[test]
fn members_whose_claims_were_deleted_are_replaced_one_after_another() {
    for replicas in [3, 5] {
        let mut world = running_cluster(replicas);
        let member_count = world.raft.as_ref().unwrap().list.len();
        for volume in world.volumes.values_mut() {
            volume.deleting = true;
        }
        let end = world.later(2 * 3600);
        while world.now < end {
            world.reconcile();
            world.assert_no_violations(&[]);
            let list = &world.raft.as_ref().unwrap().list;
            let voters = list.iter().filter(|member| !member.learner).count();
            assert!(
                voters + 1 >= member_count,
                "only {voters} of {member_count} members are voters"
            );
            world.tick();
        }
        assert_ready(&world);
        assert!(world.volumes.values().all(|volume| !volume.deleting));
    }
}

#[test]
fn a_member_that_still_serves_is_replaced_after_those_that_do_not() {
    let mut world = running_cluster(5);
    world.volumes.get_mut(&0).unwrap().deleting = true;
    world.lose_volume(3);
    world.lose_volume(4);
    let steps = world.settle();
    // Member 0 still serves, so it is replaced last: all others are voters again.
    let expected_step = "record 0:Replacing 1 2 3 4".to_owned();
    assert!(steps.contains(&expected_step), "{steps:#?}");
    assert_ready(&world);
}

#[test]
fn the_only_member_is_not_stopped_after_its_claim_was_deleted() {
    let mut world = running_cluster(1);
    world.volumes.get_mut(&0).unwrap().deleting = true;
    world.spec.version = PATCHED.to_owned();
    assert_steps(&mut world, &["record 0", "apply the StatefulSet"]);
    assert_eq!(world.condition("Degraded"), "True VolumeLost");
    world.spec.hibernated = true;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False VolumeLost");
    assert!(world.has_quorum());
    // The status advises to add members, which get a copy of the data.
    world.spec.replicas = 3;
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
    assert!(world.volumes.values().all(|volume| !volume.deleting));
}

/// Like `etcdctl member remove`, which etcd's documentation advises for an unhealthy member.
fn remove_member(world: &mut World, id: MemberId) {
    let raft = world.raft.as_mut().unwrap();
    raft.list.retain(|member| member.id != id);
}

#[test]
fn a_member_that_somebody_has_removed_is_added_again() {
    let mut world = running_cluster(3);
    let id = world.active_member(2).unwrap();
    remove_member(&mut world, id);
    let steps = world.settle();
    assert_eq!(steps[0], "record 0 1 2:Replacing", "{steps:#?}");
    assert_ready(&world);
    assert_eq!(world.status.clone().unwrap().members[2].incarnation, 2);
}

/// Somebody has tried to add the member again, as etcd's documentation advises. Now an unknown member uses the peer URL.
#[test]
fn a_removed_member_waits_until_its_url_is_free() {
    let mut world = running_cluster(3);
    let id = world.active_member(2).unwrap();
    remove_member(&mut world, id);
    let added = Member {
        id: MemberId(0x77),
        peer_urls: vec![world.cluster.peer_url(2)],
        ..Member::default()
    };
    world.raft.as_mut().unwrap().list.push(added);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True UnknownMember");
    remove_member(&mut world, MemberId(0x77));
    assert_becomes_ready(&mut world);
}

#[test]
fn a_cluster_of_one_reports_its_lost_volume() {
    let mut world = running_cluster(1);
    world.lose_volume(0);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
    assert!(world.message("QuorumLost").contains("Restore a backup"));
}

#[test]
fn a_leader_with_corrupt_data_is_replaced() {
    let mut world = running_cluster(3);
    let id = world.active_member(0).unwrap();
    world.raft.as_mut().unwrap().alarms.insert(Alarm {
        member: id,
        kind: AlarmKind::Corrupt,
    });
    // The alarm makes the pods of all members unready.
    world.tick();
    assert!(world.pods.values().all(|pod| !pod.ready));
    let steps = world.settle();
    assert_eq!(
        steps[..5],
        [
            "record 0:Replacing 1 2",
            "remove the member",
            "disarm",
            "delete volume 0",
            "delete pod db-0"
        ],
        "{steps:#?}"
    );
    assert_ready(&world);
}

#[test]
fn with_manual_repair_the_status_says_how_to_replace_a_member() {
    let mut world = running_cluster(3);
    world.spec.recovery.failed_member = Repair::Manual;
    let id = world.active_member(1).unwrap();
    world.raft.as_mut().unwrap().alarms.insert(Alarm {
        member: id,
        kind: AlarmKind::Corrupt,
    });
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True DataCorrupt");
    assert!(
        world
            .message("Degraded")
            .contains("mainstay.dev/replace-member: \"1:1\"")
    );
    world.annotate(annotation::REPLACE_MEMBER, "1:1");
    assert_becomes_ready(&mut world);
    assert_eq!(
        world.stored_record.clone().unwrap().record.members[&1].incarnation,
        2
    );
}

#[test]
fn a_crashing_member_is_replaced_but_only_a_few_times_per_hour() {
    let mut world = running_cluster(3);
    world.pods.get_mut(&1).unwrap().crashing = true;
    assert_eq!(world.run_for(500), Vec::<String>::new());
    assert_eq!(world.condition("Degraded"), "True MemberCrashing");
    let steps = world.run_for(300);
    assert_eq!(steps[0], "record 0 1:Replacing 2", "{steps:#?}");
    assert_ready(&world);
    // Requests do not count for the limit of three in an hour.
    for incarnation in 2..4 {
        world.annotate(annotation::REPLACE_MEMBER, &format!("1:{incarnation}"));
        assert_becomes_ready(&mut world);
    }
    for _ in 0..2 {
        world.lose_volume(1);
        assert_becomes_ready(&mut world);
    }
    world.lose_volume(1);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False TooManyReplacements");
    // The limit does not block the command that the status advises.
    assert!(
        world
            .message("Reconciling")
            .ends_with("member replace db db-1")
    );
    world.annotate(annotation::REPLACE_MEMBER, "1:6");
    assert_becomes_ready(&mut world);
    world.lose_volume(1);
    assert_steps(&mut world, &[]);
    world.run_for(3600);
    assert_ready(&world);
}

/// The pod of the member starts on another node, with the same volume.
#[test]
fn a_member_of_a_deleted_node_starts_elsewhere() {
    let mut world = running_cluster(3);
    world.lose_node(2);
    assert_steps(&mut world, &[]);
    assert_ready(&world);
}

/// bitnami/charts#5360: a pod whose volume was on a lost node waited forever for that node.
#[test]
fn a_member_whose_disk_was_lost_with_its_node_is_replaced() {
    let mut world = running_cluster(3);
    world.lose_node(2);
    world.volumes.get_mut(&2).unwrap().node_gone = true;
    assert_eq!(world.run_for(500), Vec::<String>::new());
    assert_eq!(world.condition("Degraded"), "True MemberUnavailable");
    let steps = world.run_for(900);
    assert_eq!(steps[0], "record 0 1 2:Replacing", "{steps:#?}");
    assert!(steps.contains(&"delete volume 2".to_owned()), "{steps:#?}");
    assert_ready(&world);
}

#[test]
fn disks_that_were_lost_with_their_nodes_count_as_lost_volumes() {
    let mut world = running_cluster(3);
    for ordinal in [0, 1] {
        world.lose_node(ordinal);
        world.volumes.get_mut(&ordinal).unwrap().node_gone = true;
    }
    assert_eq!(world.run_for(900), Vec::<String>::new());
    assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
    world.annotate(annotation::RECOVER_QUORUM, "0");
    assert_becomes_ready(&mut world);
}

/// strimzi/strimzi-kafka-operator#13101: Kubernetes cannot know whether a silent node is off, so its pods never finish stopping.
#[test]
fn the_status_says_what_to_do_about_a_silent_node() {
    let mut world = running_cluster(3);
    let pod = world.pods.get_mut(&2).unwrap();
    (pod.silent, pod.running, pod.ready) = (true, false, false);
    pod.stopping = Some(1);
    world.elect();
    assert_steps(&mut world, &[]);
    assert!(
        world
            .message("Degraded")
            .contains("kubectl delete node far")
    );
    // A removed member does no harm if it still runs, so a replacement does not wait for the node.
    world.annotate(annotation::REPLACE_MEMBER, "2:1");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_full_store_is_compacted_and_the_alarm_disarmed() {
    let mut world = running_cluster(3);
    fill_store(&mut world, 1);
    assert_steps(&mut world, &["record 0 1 2", "compact", "disarm"]);
    assert_ready(&world);
}

#[test]
fn a_store_that_stays_full_is_reported() {
    let mut world = running_cluster(3);
    fill_store(&mut world, 3);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True SpaceExhausted");
    assert!(world.message("Degraded").contains("would free too little"));
    assert_eq!(world.run_for(900), Vec::<String>::new());
}
