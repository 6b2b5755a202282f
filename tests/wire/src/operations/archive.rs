//! `mainstay archive` with real clusters of both servers.

pub(crate) mod bucket;
mod damage;
mod faults;
pub(crate) mod fixture;
mod forks;
mod hosts;
mod kubernetes;
mod lost_base;
mod places;
mod sources;
mod tenants;

use anyhow::{Result, ensure};
use xtask::release;

use crate::operations::snapshot::Product;
use crate::support::case::{Case, case};
use crate::support::network::Network;
use crate::support::options::{Flags, Options};
use fixture::Fixture;

pub fn cases(flags: &Flags) -> Vec<Case> {
    let (rounds, restores, times) = if flags.long { (24, 50, 30) } else { (6, 10, 4) };
    let mut cases = vec![
        case(
            "random revisions after faults",
            async move |options: &Options| faults::run(options, rounds, restores).await,
        ),
        case(
            "random times of 50 stores after faults",
            async move |options: &Options| hosts::run(options, rounds, times).await,
        ),
        case("a bucket whose keys change", places::bucket),
        case("a place that is swapped", places::swapped),
        case("a stop without the bucket", async |options: &Options| {
            places::stop_without_bucket(options, false).await
        }),
        case("a start without the bucket", async |options: &Options| {
            places::stop_without_bucket(options, true).await
        }),
        case("a segment that is replaced", places::overwritten),
        case("a rehearsal on a copied volume", forks::copied_volume),
        case("an idle copy of an idle cluster", forks::idle_copy),
        case("a time that only a disk clone has", forks::time_of_clone),
        case("a rehearsal beside production", forks::rehearsal),
        case("two etcd with the same last write", forks::same_last_write),
        case("a gap", forks::gap),
        case("a lost host", forks::lost_host),
        case("an archiver that wakes up late", forks::late_rival),
        case("a deleted namespace", kubernetes::undo_namespace_deletion),
        case("damaged and foreign files", damage::files),
        case("a lost first base of a store", lost_base::run),
        case("a store that is created again", tenants::name_used_again),
        case("an archive of format 1 goes on", tenants::after_format_1),
        release::with_server(
            release::PREVIOUS,
            case(
                "an archive of the previous release goes on",
                sources::upgrade,
            ),
        ),
        release::with_server(
            release::PREVIOUS,
            case("the previous release takes over", sources::downgrade),
        ),
        case(
            "a tenant at its limits, and a new key",
            tenants::limits_and_keys,
        ),
        case("a member that does not answer", sources::silent_member),
        case("a member that is behind", sources::slow_member).needs("root", Network::is_possible()),
        case("a changed password in etcd", sources::changed_password),
        case("a long way behind etcd", sources::catch_up),
    ];
    // Not with `needs`: the short form would report a skip, which `--no-skip` forbids.
    if flags.long {
        cases.push(case("etcd 3.4", sources::oldest_etcd));
    }
    for (name, product) in [("Mainstay", Product::Mainstay), ("etcd", Product::Etcd)] {
        cases.extend([
            case(
                format!("a deleted key in {name}"),
                async move |options: &Options| undo_delete(options, product).await,
            ),
            case(
                format!("an older volume of {name}"),
                async move |options: &Options| forks::older_volume(options, product).await,
            ),
            case(
                format!("the last users and leases of {name}"),
                async move |options: &Options| sources::last_second(options, product).await,
            ),
        ]);
    }
    cases
}

/// With encryption: reads a deleted key, and restores the time before its deletion twice.
async fn undo_delete(options: &Options, product: Product) -> Result<()> {
    let mut fixture = Fixture::start(options, product, 1).await?;
    fixture.encrypt("key")?;
    let client = &fixture.client;
    let old = client.put("old", "from before the base").await?.revision;
    client.put("other", "").await?;
    let _archiver = fixture.archiver().await?;
    let value = fixture
        .output(&["get", "old", &format!("--revision={old}")])
        .await?;
    ensure!(value == "from before the base", "{value}");
    let revision = client.put("orders/1", "a secret value").await?.revision;
    fixture.wait_archived(revision).await?;
    let before = fixture.wait_marked(revision).await?;
    let deleted = client.delete("orders/").prefix().await?.revision;
    fixture.wait_archived(deleted).await?;

    let history = fixture.output(&["history", "--prefix", "orders"]).await?;
    ensure!(
        history.contains("put 14 bytes") && history.contains("delete"),
        "{history}"
    );
    fixture
        .expect_error(
            &["get", "orders/1"],
            &format!("revision {revision} has its last value"),
        )
        .await?;
    let value = fixture
        .output(&["get", "orders/1", &format!("--revision={revision}")])
        .await?;
    ensure!(value == "a secret value", "{value}");
    fixture
        .expect_error(&["get", "orders/1", "--time=2026-03-01T14:30:00"], "--time")
        .await?;

    let mut issued = deleted;
    for _ in 0..2 {
        let (_cluster, restored) = fixture
            .restore(product, &[&format!("--time={before}")])
            .await?;
        let found = restored.get("orders/").prefix().await?;
        ensure!(
            found.count == 1 && found.revision > issued,
            "after revision {issued}: {found:?}"
        );
        ensure!(
            restored.get("orders/1").at_revision(issued).await.is_err(),
            "an old revision can be read"
        );
        issued = restored.put("new", "").await?.revision;
    }
    fixture.expect_key_needed().await
}
