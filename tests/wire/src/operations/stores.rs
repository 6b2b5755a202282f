//! Many stores in one cluster: each behaves like etcd, and none sees or disturbs another.

mod backups;
mod commands;
mod comparison;
mod control_planes;
mod disasters;
mod hidden_work;
pub(crate) mod hosting;
mod isolation;
mod limits;
pub mod neighbours;
mod rows;
pub(crate) mod search;
mod waiting;

use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case("every RPC and path", isolation::every_call),
        case("tokens and users", isolation::tokens),
        case("commands", commands::manage),
        case("bad input", commands::bad_input),
        case("quota", limits::quota),
        case("watchers, memory and retention", limits::others),
        case("limits that the host sees and ends", limits::visible),
        case("costly requests", neighbours::costly_requests),
        case("long responses of writes", neighbours::late_reads),
        case("many watches of one revision", neighbours::many_watches),
        case("costly passwords", neighbours::passwords),
        case("a tenant that is cut off", neighbours::cut_off),
        case(
            "a restored cluster keeps ids and settings",
            disasters::restored_cluster,
        ),
        case(
            "members that were restored differently",
            disasters::different_restores,
        ),
        case("work that no response shows", hidden_work::reads),
        case("events that wait for their rate", waiting::frames),
        case("short events beside long ones", waiting::short_events),
        case("watchers that do not read", waiting::paused_watchers),
        case("many calls for one leader", waiting::elections),
        case(
            "a lock at the limit of watchers",
            waiting::lock_without_a_watch,
        ),
        case(
            "a txn that fits into no member",
            hidden_work::txn_of_default_store,
        ),
        case("the hashes of all stores", disasters::hashes),
        case("backup of one store", backups::one_store),
        case("backup of the cluster", backups::cluster),
        case("continuous backup", backups::archive),
        case("three API servers", control_planes::run),
    ];
    cases.extend(flags.seeds().map(|seed| {
        let run = async move |options: &Options| comparison::run(options, seed).await;
        case(format!("comparison with etcd, seed {seed}"), run)
    }));
    let seed = flags.seeds().start;
    cases.push(case(
        format!("search for costly requests, seed {seed}"),
        async move |options: &Options| search::run(options, seed).await,
    ));
    cases
}
