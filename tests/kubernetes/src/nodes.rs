//! End-to-end tests of the operator and the chart on several nodes in three zones. Each story lets nodes fail or leave, and
//! judges what etcd's Go client sees.

mod backups;
mod drains;
mod outages;
mod restores;
mod site;
mod store;
mod writer;
mod zones;

use std::sync::Arc;
use std::thread;

use anyhow::{Result, anyhow};
use futures::executor::block_on;
use mainstay_harness::stage::{self, Stage};
use tokio::sync::Semaphore;

use self::site::{STABLE, Site};
use crate::node::{Node, Options};
use crate::objects::restricted_namespace;
use crate::operator::install::{self, Release};
use crate::operator::{Programs, times};

/// The name is also that of the story's namespace.
type Story = (&'static str, fn(&Site) -> Result<()>);

/// These measure time. The first two also hit the operator, and need a cluster of only three workers.
const ALONE: [Story; 3] = [
    ("power-loss", outages::lose_power),
    ("zone-cut", outages::cut_zone),
    ("kubelet-stops", outages::stop_kubelet),
];

/// These mostly wait, and each harms only workers of its own. The longest start first.
const SIDE_BY_SIDE: [Story; 9] = [
    ("backup-node-dies", backups::lose_node),
    ("upgrade-local-three", drains::replace_nodes),
    ("same-name-empty-disk", drains::return_empty),
    ("drain-zonal", drains::reboot_nodes),
    ("restore-replace-other-zone", restores::replace_zonal),
    ("restore-replace-other-node", restores::replace_local),
    ("restore-beside-archiver", restores::beside_archiver),
    ("chart-restore-other-node", restores::with_chart),
    ("production-zones", zones::place_sample),
];

/// With more stories at a time, two cores would be too busy for the members' heartbeats.
const STORIES_AT_ONCE: usize = 4;

/// Runs the tests on a new cluster and stops it afterwards. Returns true if all cases passed. `only` is for [`stage::run`].
pub fn run(options: &Options, programs: &Programs, only: &[String]) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let application = writer::build(folder.path())?;
    let options = Options {
        workers: STABLE.to_vec(),
        ..options.clone()
    };
    let programs = programs.clone();
    let conclusion = stage::run(only, |first| {
        let node = first.step("start the nodes", move |()| Node::up(&options));
        let site = node.step("helm install", move |node| {
            let namespace = restricted_namespace(install::NAMESPACE);
            node.kubectl.apply(&[namespace])?;
            Release::new(&node.kubectl, &programs).install()?;
            Site::of(node, application)
        });
        for (name, story) in ALONE {
            site.case(name, move |site| site.run(name, story));
        }
        add_side_by_side(&site);
        node.step("no program of a node has exited", |node| node.check());
        node.finish("stop the nodes", Node::down);
    });
    times::print();
    Ok(!conclusion.has_failed())
}

/// One case starts each story as soon as there is room for it, and a later one reports its result.
fn add_side_by_side(site: &Stage<Site>) {
    let room = Arc::new(Semaphore::new(STORIES_AT_ONCE));
    let started = SIDE_BY_SIDE.map(|(name, story)| {
        let room = Arc::clone(&room);
        let running = site.case(&format!("{name} starts"), move |site| {
            let permit = block_on(room.acquire_owned())?;
            let site = site.clone();
            Ok(thread::spawn(move || {
                let _permit = permit;
                site.run(name, story)
            }))
        });
        (name, running)
    });
    for (name, running) in started {
        running.finish(name, |story| {
            let result = story.join();
            result.map_err(|_| anyhow!("the story has panicked"))?
        });
    }
}
