//! The chart and the operator under the real Argo CD, and upgrades of earlier releases under Argo CD and both Helms.

mod application;
mod argo_cd;
mod chart;
mod helm;
mod resources;
mod writer;

use std::thread;

use anyhow::{Result, anyhow};
use mainstay_harness::stage::{self, Stage};
use xtask::release::{self, BEFORE_PREVIOUS, PREVIOUS};

use self::argo_cd::ArgoCd;
use crate::chart::terminal::Terminal;
use crate::image;
use crate::kubectl::Kubectl;
use crate::node::{Node, Options};
use crate::operator::Programs;
use crate::operator::install::Release;

const OPERATOR_UPGRADE: &str = "upgrade the operator with its resources";
const RESOURCES_LIFE: &str = "resources: a life of commits";
const HELM_UPGRADE: &str = "helm: an upgrade in place, and fewer members";
const HELM_FULL_STOP: &str = "helm: a stuck rollout, and a full stop";
/// The second case begins with the operator that the first leaves.
const WITH_OPERATOR: &[&str] = &[OPERATOR_UPGRADE, RESOURCES_LIFE];

/// The programs of earlier releases, and the cases that run them.
const OLDER_PROGRAMS: [(&str, &str, &[&str]); 3] = [
    (
        PREVIOUS,
        "mainstay",
        &[
            chart::UPGRADE,
            OPERATOR_UPGRADE,
            RESOURCES_LIFE,
            HELM_UPGRADE,
        ],
    ),
    (PREVIOUS, "mainstay-operator", WITH_OPERATOR),
    (
        BEFORE_PREVIOUS,
        "mainstay",
        &[chart::UPGRADE, HELM_FULL_STOP],
    ),
];

/// Runs the tests on a new node and stops the node afterwards. Returns true if all cases passed. `only` is for [`stage::run`].
pub fn run(options: &Options, programs: &Programs, only: &[String]) -> Result<bool> {
    let selects_any = |names: &[&str]| names.iter().any(|name| stage::selects(only, name));
    // Their tag is the commit, because two releases can report the same version.
    let mut older_images = Vec::new();
    for (commit, name, cases) in OLDER_PROGRAMS {
        if selects_any(cases) {
            let program = release::program(commit, name)?;
            older_images.push(image::program(name, commit, &program)?.write_temporary()?);
        }
    }
    let mut options = options.clone();
    let paths = older_images.iter().map(|image| image.to_path_buf());
    options.images.extend(paths);
    let operator = Release::new(&Kubectl::new(&options.peers, &options.folder), programs);
    let peers = options.peers.clone();
    let conclusion = stage::run(only, |first| {
        let node = first.step("start the node", move |()| Node::up(&options));
        let of_chart = Vec::from_iter(chart::CASES.iter().map(|(name, _)| *name));
        if selects_any(&of_chart) || selects_any(WITH_OPERATOR) {
            let argo = node.step("start Argo CD", |node| ArgoCd::start(node));
            argo.cases(chart::CASES);
            if selects_any(WITH_OPERATOR) {
                add_with_operator(&argo, operator);
            }
            argo.finish("stop Argo CD", ArgoCd::stop);
        }
        let terminal = node.step("open a restricted namespace", move |node| {
            Terminal::open(&node.kubectl, peers)
        });
        terminal.case(HELM_UPGRADE, |it| helm::upgrade(it));
        terminal.case(HELM_FULL_STOP, |it| helm::stop_fully(it));
        node.step("no program of the node has exited", |node| node.check());
        node.finish("stop the node", Node::down);
    });
    Ok(!conclusion.has_failed())
}

fn add_with_operator(argo: &Stage<ArgoCd>, operator: Release) {
    let upgraded = argo.step(OPERATOR_UPGRADE, move |argo| {
        resources::upgrade(argo, &operator).map(|()| argo.clone())
    });
    upgraded.case(RESOURCES_LIFE, |argo| {
        with_both_applies(|options| resources::life(argo, options))
    });
}

/// Runs a case twice at the same time, because it mostly waits.
fn with_both<T: Send>(inputs: [T; 2], case: impl Fn(T) -> Result<()> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let runs = inputs.map(|input| scope.spawn(|| case(input)));
        let results = runs.map(|run| run.join().map_err(|_| anyhow!("the case has panicked"))?);
        results.into_iter().collect()
    })
}

/// The case gets the sync options of its Application.
fn with_both_applies(case: impl Fn(&[&str]) -> Result<()> + Sync) -> Result<()> {
    with_both([&[][..], &["ServerSideApply=true"]], case)
}
