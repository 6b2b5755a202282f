//! A real API server keeps running while the cluster moves between two regions. It lists all six members, because the
//! test has no DNS name to switch. Only the links between members are delayed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mainstay_network::distances::Distances;

use super::scene::Scene;
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::load::{self, Load};
use crate::operations::histories::calls::eventually;
use crate::support::case::{Case, SharedCases, start, step};
use crate::support::cluster::Plan;
use crate::support::options::{Flags, Options};

const REGION_SIZE: usize = 3;
const HOME: [&str; REGION_SIZE] = ["m0", "m1", "m2"];
const FAR: [&str; REGION_SIZE] = ["m3", "m4", "m5"];
const ROUND_TRIP: Duration = Duration::from_millis(80);
const PAUSE_LIMIT: Duration = Duration::from_secs(2);
const LOST_OBJECTS: usize = 20;

struct Fixture {
    plane: ControlPlane,
    scene: Scene,
}

pub fn cases(_: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(start(start_regions));
    cases.add("a switch under writes loses nothing", step(switch));
    cases.add_dependent("lists equal the store after a failover", step(fail_over));
    cases.into_cases()
}

async fn start_regions(options: &Options) -> Result<Fixture> {
    let distances = Distances::new(|from, to| match from / REGION_SIZE == to / REGION_SIZE {
        true => Duration::ZERO,
        false => ROUND_TRIP,
    });
    let plan = Plan::new(options.subject(), "subject", 2 * REGION_SIZE);
    let mut scene = Scene::start_apart(options, &plan, REGION_SIZE, Some(distances)).await?;
    for _ in FAR {
        scene.add_replica().await?;
    }
    let plane = ControlPlane::start(options, &scene.cluster).await?;
    Ok(Fixture { plane, scene })
}

async fn switch(options: &Options, Fixture { plane, scene }: &mut Fixture) -> Result<()> {
    let load = Load::start(plane, usize::MAX).await?;
    load.wait_for_progress().await?;
    for voters in [FAR, HOME] {
        let line = format!("mainstay replica switch --to {}", voters.join(","));
        let began = Instant::now();
        scene.output(0, &line).await?;
        println!("`{line}` took {:.2?}", began.elapsed());
        load.wait_for_progress().await?;
        let pause = load.longest_pause_since(began);
        let what = "the longest pause of writes";
        options.flags.check_time(what, pause, PAUSE_LIMIT)?;
        scene.expect_voters(0, &voters).await?;
    }
    let acknowledged = load.stop().await?;
    let listed = load::list(plane).await?;
    let counts = (acknowledged.len(), listed.len());
    ensure!(listed == acknowledged, "acknowledged, listed: {counts:?}");
    load::check_lists(plane, &scene.cluster.members[0]).await?;
    println!("all {} objects exist", listed.len());
    Ok(())
}

/// The API server has objects in its watch cache that the replicas have never received.
async fn fail_over(_: &Options, Fixture { plane, scene }: &mut Fixture) -> Result<()> {
    scene.cluster.wait_ready().await?;
    let kept = load::list(plane).await?.len();
    for replica in &mut scene.cluster.members[REGION_SIZE..] {
        replica.kill()?;
    }
    for number in 0..LOST_OBJECTS {
        load::create(plane.port, &format!("lost-{number}"), "value").await?;
    }
    let lists_equal = async |scene: &Scene, at: usize| {
        eventually(async || load::check_lists(plane, &scene.cluster.members[at]).await).await
    };
    ensure!(lists_equal(scene, 0).await? == kept + LOST_OBJECTS);

    scene.cluster.kill_all()?;
    let began = Instant::now();
    scene.cluster.members[REGION_SIZE].set_flags(["--force-as=failover".to_owned()]);
    scene.start_member(REGION_SIZE)?;
    // More than were lost, so that the old revisions would all be used again.
    let new_objects = 2 * LOST_OBJECTS;
    for number in 0..new_objects {
        load::create(plane.port, &format!("new-{number}"), "value").await?;
    }
    let (stored, expected) = (lists_equal(scene, REGION_SIZE).await?, kept + new_objects);
    ensure!(stored == expected, "{stored} objects, not {expected}");
    println!("the lists were right after {:.2?}", began.elapsed());
    Ok(())
}
