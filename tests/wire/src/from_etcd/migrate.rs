//! Live migration: the pages of the manual, a real API server, bad input, and what a standby does to other features.
//! `mainstay-chaos migrate` has the histories with faults.

mod clients;
mod control_plane;
mod fence;
mod following;
mod hosts;
mod late;
mod pages;
mod refills;
mod refusals;
mod scene;
mod stops;

use std::path::Path;

use anyhow::Result;
use xtask::{peers, release};

use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};

/// Only the long form builds these.
const OLDER_ETCDS: [&str; 2] = ["3.5", "3.6"];

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case(
            "an API server that lists both clusters",
            control_plane::lists_both,
        ),
        case("one of three stores, with archives", hosts::there_and_back),
        case("backups of a standby", hosts::backups),
        case("wrong sources and targets", refusals::wrong_sides),
        case(
            "members of etcd that differ, are down or learn",
            refusals::odd_members,
        ),
        case("mistakes of a host", hosts::mistakes),
        case("late commands after two moves", late::after_a_chain),
        case("a source that is replaced or moves away", late::reused_name),
        case("a switch after a forced open", late::after_a_forced_open),
        case(
            "a source that is opened during step 5",
            late::source_reopened,
        ),
        case("limits of a store", refusals::limits),
        case(
            "new streams of a client with a password",
            following::streams_with_a_password,
        ),
        case(
            "a compacted last revision",
            following::compacted_last_revision,
        ),
        case(
            "a stop command that fails, hangs or is interrupted",
            stops::failures,
        ),
        case("a lost route to etcd", stops::lost_route),
        case(
            "a load balancer among the URLs of etcd",
            stops::advertised_balancer,
        ),
        case("the stop commands of the manual", stops::of_the_manual),
        case("a closed cluster holds no client", clients::closed_copy),
        case("the clients of deleted stores", clients::deleted_stores),
        case("a forced opening ends the watches", clients::forced_open),
        case("what clients will meet", clients::warnings),
        case("a cluster is filled anew", refills::cluster),
        case("a refill compares all keys", refills::hidden_difference),
        case(
            "members with different auth revisions",
            refills::auth_revisions,
        ),
        case("a store is filled anew", refills::store),
        release::with_server(
            release::PREVIOUS,
            case(
                "a standby of the previous release",
                refills::of_previous_release,
            ),
        ),
        case("a full standby", following::full),
        case("a member that was away", following::member_away),
    ];
    if flags.long {
        cases.push(case(
            "an API server behind a load balancer",
            control_plane::behind_balancer,
        ));
    }
    let older = OLDER_ETCDS.into_iter().filter(|_| flags.long).map(Some);
    for version in [None].into_iter().chain(older) {
        cases.extend([
            with_etcd(version, "the page for a cluster", pages::cluster),
            with_etcd(version, "the page for a store", pages::store),
            with_etcd(
                version,
                "a backlog with large revisions and leases",
                following::backlog,
            ),
            with_etcd(version, "auth enable at any time", fence::auth_enable),
            with_etcd(
                version,
                "changes that no revision shows",
                fence::hidden_changes,
            ),
            with_etcd(version, "writes to users", refills::users),
            with_etcd(version, "alarms during a switch", fence::alarms),
            with_etcd(version, "leases just before the stop", fence::late_leases),
            with_etcd(version, "an etcd that ends slowly", fence::slow_end),
        ]);
    }
    cases
}

/// `steps` gets the folder with `etcd` and `etcdutl`. `None` is the usual version.
fn with_etcd(
    version: Option<&'static str>,
    name: &str,
    steps: impl AsyncFnOnce(&Options, &Path) -> Result<()> + Send + 'static,
) -> Case {
    let name = version.map_or(name.to_owned(), |version| format!("etcd {version}: {name}"));
    case(name, async move |options: &Options| match version {
        Some(version) => steps(options, &peers::ensure_etcd(version)?).await,
        None => steps(options, &options.peers).await,
    })
}
