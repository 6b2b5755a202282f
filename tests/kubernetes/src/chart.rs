//! End-to-end tests of the chart without the operator. They run the commands of its pages in the manual, while clients
//! write and read.

mod bucket;
mod disasters;
mod gitops;
mod migration;
pub(crate) mod terminal;
mod under_load;

use anyhow::Result;
use mainstay_harness::stage;

use self::terminal::Terminal;
use crate::node::{Node, Options};
use crate::operator::load::Load;
use crate::operator::{s3, times};

const BUCKET: &str = "a bucket survives drills and brings the data back";

/// Runs the tests on a new node and stops the node afterwards. Returns true if all cases passed. `only` is for [`stage::run`].
pub fn run(options: &Options, is_long: bool, only: &[String]) -> Result<bool> {
    let s3_server = stage::selects(only, BUCKET)
        .then(|| s3::write_archive(&options.peers.join("versitygw")))
        .transpose()?;
    let mut options = options.clone();
    options
        .images
        .extend(s3_server.iter().map(|it| it.to_path_buf()));
    let peers = options.peers.clone();
    let conclusion = stage::run(only, |first| {
        let node = first.step("start the node", move |()| Node::up(&options));
        let terminal = node.step("open a restricted namespace", move |node| {
            Terminal::open(&node.kubectl, peers)
        });
        let shop = terminal.step("install as a subchart", |terminal| {
            under_load::install(terminal).map(|()| terminal.clone())
        });
        let loaded = shop.step("start the clients", |terminal| {
            let load = Load::start_at(&terminal.cluster, terminal.cluster.name)?;
            load.wait_write()?;
            Ok((terminal.clone(), load))
        });
        for (name, scenario) in under_load::SCENARIOS {
            loaded.case(name, move |(terminal, load)| {
                load.during(name, || scenario(terminal))?;
                load.wait_write()
            });
        }
        loaded.case("rollouts fail no request", move |(terminal, load)| {
            let levels = ["warn", "error", "warn"].into_iter();
            let mut levels = levels.take(if is_long { 3 } else { 1 });
            load.without_failures("rollouts", || {
                levels.try_for_each(|level| under_load::upgrade(terminal, level))
            })
        });
        loaded.finish("no acknowledged write is lost", |(_, load)| {
            load.finish().map(drop)
        });
        shop.case("a backup is restored", |it| disasters::restore(it));
        terminal.case(BUCKET, move |it| bucket::run(it, is_long));
        if is_long {
            terminal.cases(gitops::CASES);
            shop.case("a rollback", |it| disasters::roll_back(it));
            shop.case("an upgrade without a member", |it| {
                disasters::upgrade_without_a_member(it)
            });
            shop.case("two lost volumes", |it| disasters::lose_majority(it));
            shop.case("an old survivor", |it| disasters::refuse_old_survivor(it));
            shop.case("all volumes lost", |it| disasters::lose_all(it));
            shop.case("old volumes", |it| disasters::reinstall(it));
            shop.case("more members", |it| disasters::grow(it));
            shop.case("a silent survivor", |it| disasters::miss_survivor(it));
            shop.case("fewer members", |it| disasters::shrink(it));
            terminal.case("the data of etcd moves in", |it| migration::move_data(it));
        }
        node.step("no program of the node has exited", |node| node.check());
        node.finish("stop the node", Node::down);
    });
    times::print();
    Ok(!conclusion.has_failed())
}
