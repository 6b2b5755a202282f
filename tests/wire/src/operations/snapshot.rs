//! etcd restores backups of Mainstay, and Mainstay restores backups of etcd. The restored cluster
//! must have the same contents.

pub mod compressed;
pub mod contents;
pub mod corruption;
pub mod fill;
pub mod inspect;
pub mod refusals;
pub mod restore_intent;
pub mod round_trip;
pub mod size;
pub mod stream;
pub mod tools;
pub mod versions;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcd_client::{Client, ConnectOptions};
use mainstay_network::name_server::PrivateNameServer;

use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, NewMember, Plan};
use crate::support::options::{Flags, Options};
use contents::Contents;
use corruption::Difference;
use tools::Tools;

/// Number of keys for the round trip; with `--long` ten times as many.
const MANY_KEYS: usize = 20_000;

/// All cases, each with its own clusters.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let keys = match flags.long {
        true => 10 * MANY_KEYS,
        false => MANY_KEYS,
    };
    let restore_case = |name, from, to, members| {
        with_tools(name, async move |tools| {
            restore_and_compare(tools, from, to, members).await
        })
    };
    let stop_case = |name, leads, difference| {
        with_tools(name, async move |tools| {
            corruption::stops_one_member(tools, leads, difference).await
        })
    };
    vec![
        with_tools("stream", stream::run),
        restore_case("to-etcd", Product::Mainstay, Product::Etcd, 1),
        restore_case("from-etcd", Product::Etcd, Product::Mainstay, 1),
        restore_case("three-members", Product::Etcd, Product::Mainstay, 3),
        with_tools("restore-by-intent", restore_intent::run),
        with_tools("restore-on-small-volume", restore_intent::on_small_volume)
            .needs("root", PrivateNameServer::is_available()),
        with_tools("import", import),
        with_tools("newer-etcd", versions::run),
        with_tools("compressed-from-mainstay", async |tools| {
            compressed::round_trip(tools, Product::Mainstay).await
        }),
        with_tools("compressed-from-etcd", async |tools| {
            compressed::round_trip(tools, Product::Etcd).await
        }),
        with_tools("compressed-rewritten", compressed::rewritten),
        with_tools("compressed-damaged", compressed::damaged),
        with_tools("compressed-full-cluster", compressed::full_cluster),
        with_tools("compressed-on-small-volume", compressed::small_volume)
            .needs("root", PrivateNameServer::is_available()),
        with_tools("round-trip", async move |tools| {
            round_trip::run(tools, keys).await
        }),
        with_tools("index-limit", size::index_limit),
        with_tools("usage", size::usage),
        with_tools("refusals", refusals::run),
        with_tools("inspect", inspect::run),
        stop_case("corruption-stops-a-follower", false, Difference::Key),
        stop_case("corruption-stops-a-leader", true, Difference::Key),
        stop_case(
            "corruption-stops-a-leader-that-lacks-a-write",
            true,
            Difference::Missing,
        ),
        stop_case(
            "corruption-stops-a-follower-with-more-writes",
            false,
            Difference::Extra,
        ),
        with_tools(
            "corruption-without-a-majority",
            corruption::without_a_majority,
        ),
        with_tools(
            "corruption-found-periodically",
            corruption::found_periodically,
        ),
        with_tools(
            "corruption-found-after-compaction",
            corruption::found_after_compaction,
        ),
        with_tools(
            "corruption-found-without-kept-hashes",
            corruption::found_without_kept_hashes,
        ),
    ]
}

fn with_tools(name: &str, steps: impl AsyncFnOnce(&Tools) -> Result<()> + Send + 'static) -> Case {
    case(name, async move |options: &Options| {
        steps(&Tools::new(options)?).await
    })
}

/// One of the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Etcd,
    Mainstay,
}

impl Product {
    pub fn plan(self, tools: &Tools, size: usize) -> Plan {
        match self {
            Product::Etcd => Plan::new(&tools.etcd, "etcd", size),
            Product::Mainstay => Plan::new(&tools.mainstay, "mainstay", size),
        }
    }
}

/// Connects to the first member.
async fn connect(
    cluster: &Cluster,
    user: Option<(&str, &str)>,
) -> Result<Client, etcd_client::Error> {
    let options = user.map(|(name, password)| ConnectOptions::new().with_user(name, password));
    Client::connect([cluster.members[0].client_url()], options).await
}

/// Starts one member, writes all kinds of data, and saves a backup.
async fn start_with_backup(tools: &Tools, product: Product) -> Result<(Cluster, PathBuf)> {
    let cluster = Cluster::start(&product.plan(tools, 1)).await?;
    fill::write_all_kinds(&cluster).await?;
    let file = cluster.dir().join("backup.db");
    tools.save(&cluster, &file).await?;
    Ok((cluster, file))
}

/// Kills all members and starts them again.
async fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.kill_all()?;
    cluster.start_all().await
}

/// Restores a backup and compares the contents: after the restore, after further writes and after a
/// crash.
async fn restore_and_compare(
    tools: &Tools,
    from: Product,
    to: Product,
    members: usize,
) -> Result<()> {
    let (source, file) = start_with_backup(tools, from).await?;
    let expected = Contents::read(&source).await?;
    tools.compare_status(&file, &expected).await?;
    let mut restored = start_restored(tools, to, members, &file).await?;
    expected.compare_with(&restored, "restored").await?;
    // The restored cluster must accept the same writes.
    fill::write_more(&source).await?;
    fill::write_more(&restored).await?;
    let latest = Contents::read(&source).await?;
    latest.compare_with(&restored, "after more writes").await?;
    restart(&mut restored).await?;
    latest.compare_with(&restored, "after a crash").await
}

/// Starts a cluster whose members are all restored from the backup.
async fn start_restored(
    tools: &Tools,
    product: Product,
    members: usize,
    file: &Path,
) -> Result<Cluster> {
    let restore = async |member: &NewMember| tools.restore(product, file, member).await;
    Cluster::start_prepared(&product.plan(tools, members), restore).await
}

/// Imports the data of a killed etcd member whose database is older than its log. Nothing may be
/// lost.
async fn import(tools: &Tools) -> Result<()> {
    // With these flags etcd does not commit to its database after the start.
    let etcd_plan = Product::Etcd.plan(tools, 1);
    let etcd_plan = etcd_plan.flag("--backend-batch-interval=1h");
    let mut source = Cluster::start(&etcd_plan.flag("--backend-batch-limit=1000000")).await?;
    let old_dir = source.data_dir(0);
    let plan = Product::Mainstay.plan(tools, 1);
    let refusal = tools.expect_import_to_fail(&old_dir, source.dir()).await?;
    ensure!(refusal.contains("stop etcd first"), "{refusal}");
    fill::write_all_kinds(&source).await?;
    let before = Contents::read(&source).await?;
    fill::write_more(&source).await?;
    let after = Contents::read(&source).await?;
    ensure!(after.revision > before.revision, "no new revision");
    source.kill_all()?;
    let import = async |member: &NewMember| tools.import(&old_dir, member).await;
    let imported = Cluster::start_prepared(&plan, import).await?;
    after.compare_with(&imported, "imported").await
}
