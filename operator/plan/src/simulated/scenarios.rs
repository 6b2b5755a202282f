//! Each scenario changes something, then compares the steps of the operator with an expected transcript.
//!
//! A comment that begins with `<owner>/<repository>#<number>` describes a problem of another project, which must not happen here.

mod adoption;
mod alarms;
mod auth;
mod client_ca;
mod deletion;
mod evictions;
mod failures;
mod full_stop;
mod health;
mod hibernation;
mod kubernetes_nodes;
mod large_data;
mod life;
mod maintenance;
mod members;
mod moved_volumes;
mod node_failures;
mod node_upgrades;
mod obstacles;
mod out_of_space;
mod own_backups;
mod pods;
mod quorum;
mod refused_objects;
mod replaced_data;
mod restores;
mod restores_on_nodes;
mod security;
mod standbys;
mod stuck_members;
mod volumes;
mod way_back;
mod wrong_sizes;

use crate::simulated::world::World;

/// Reconciles until there is nothing left to do, and expects exactly these steps. `record 0 1 2` means that the operator writes
/// its record, in which the members 0, 1 and 2 are voters. Such a line does not show all fields, so two equal lines can stand
/// for different records.
fn assert_steps(world: &mut World, expected: &[&str]) {
    let steps = world.settle();
    assert_eq!(
        steps,
        expected,
        "\n{steps:#?}\n{}",
        world.message("Reconciling")
    );
}

/// Reconciles until there is nothing left to do. Then the cluster must be ready.
fn assert_becomes_ready(world: &mut World) {
    world.settle();
    assert_ready(world);
}

/// The incarnation of each member. It is 1 until the member is replaced.
fn incarnations(world: &World) -> Vec<u64> {
    let members = world.record().unwrap().members.values();
    members.map(|member| member.incarnation).collect()
}

fn assert_ready(world: &World) {
    assert_eq!(
        world.condition("Ready"),
        "True Reconciled",
        "{}",
        world.message("Ready")
    );
}
