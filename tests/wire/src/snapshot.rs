//! etcd restores backups of Mainstay, and Mainstay restores backups of etcd. The restored cluster
//! must have the same contents.

pub mod contents;
pub mod corruption;
pub mod fill;
pub mod inspect;
pub mod refusals;
pub mod restore_intent;
pub mod round_trip;
pub mod stream;
pub mod tools;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcd_client::{Client, ConnectOptions};

use crate::case::{Case, block_on, case};
use crate::cluster::{Cluster, NewMember, Plan};
use crate::name_server::NameServer;
use crate::options::{Flags, Options};
use contents::Contents;
use tools::Tools;

/// Number of keys for the round trip; with `--long` ten times as many.
const MANY_KEYS: usize = 20_000;
/// By how much some restores increase the revision, and the flags for this.
const REVISION_BUMP: i64 = 1_000_000;
const BUMP_FLAGS: [&str; 2] = ["--bump-revision=1000000", "--mark-compacted"];

/// All cases, each with its own clusters.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let keys = match flags.long {
        true => 10 * MANY_KEYS,
        false => MANY_KEYS,
    };
    let restored = |name, from, to, members| {
        with_tools(name, async move |tools| {
            restore_and_compare(tools, from, to, members).await
        })
    };
    vec![
        with_tools("stream", stream::run),
        restored("to-etcd", Product::Mainstay, Product::Etcd, 1),
        restored("from-etcd", Product::Etcd, Product::Mainstay, 1),
        restored("three-members", Product::Etcd, Product::Mainstay, 3),
        with_tools("bumped-revision", bumped_revision),
        with_tools("restore-by-intent", restore_intent::run),
        with_tools("restore-on-small-volume", restore_intent::on_small_volume)
            .needs("root", block_on(NameServer::can_run())),
        with_tools("import", import),
        with_tools("round-trip", async move |tools| {
            round_trip::run(tools, keys).await
        }),
        with_tools("refusals", refusals::run),
        with_tools("inspect", inspect::run),
        with_tools(
            "corruption-found-periodically",
            corruption::found_periodically,
        ),
        with_tools(
            "corruption-found-after-compaction",
            corruption::found_after_compaction,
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
    fn plan(self, tools: &Tools, size: usize) -> Plan {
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
    let (first, file) = start_with_backup(tools, from).await?;
    let expected = Contents::read(&first).await?;
    tools.compare_status(&file, &expected).await?;
    let mut second = start_restored(tools, to, members, &file, &[]).await?;
    expected.compare_with(&second, "restored").await?;
    // The restored cluster must accept the same writes.
    fill::write_more(&first).await?;
    fill::write_more(&second).await?;
    let latest = Contents::read(&first).await?;
    latest.compare_with(&second, "after further writes").await?;
    restart(&mut second).await?;
    latest.compare_with(&second, "after a crash").await
}

/// Starts a cluster whose members are all restored from the backup.
async fn start_restored(
    tools: &Tools,
    product: Product,
    members: usize,
    file: &Path,
    flags: &[&str],
) -> Result<Cluster> {
    let restore = async |member: &NewMember| tools.restore(product, file, member, flags).await;
    Cluster::start_prepared(&product.plan(tools, members), restore).await
}

/// After a restore with an increased revision, both servers must have the same revision and
/// contents.
async fn bumped_revision(tools: &Tools) -> Result<()> {
    let (_first, file) = start_with_backup(tools, Product::Etcd).await?;
    let etcd = start_restored(tools, Product::Etcd, 1, &file, &BUMP_FLAGS).await?;
    let mainstay = start_restored(tools, Product::Mainstay, 1, &file, &BUMP_FLAGS).await?;
    let expected = Contents::read(&etcd).await?;
    let revision = expected.revision;
    ensure!(revision > REVISION_BUMP, "revision {revision}");
    expected.compare_with(&mainstay, "restored").await?;
    fill::write_more(&etcd).await?;
    fill::write_more(&mainstay).await?;
    let expected = Contents::read(&etcd).await?;
    expected.compare_with(&mainstay, "after writes").await
}

/// Imports the data of a killed etcd member whose database is older than its log. Nothing may be
/// lost.
async fn import(tools: &Tools) -> Result<()> {
    // With these flags etcd does not commit to its database after the start.
    let lagging = Product::Etcd.plan(tools, 1);
    let lagging = lagging.flag("--backend-batch-interval=1h");
    let mut first = Cluster::start(&lagging.flag("--backend-batch-limit=1000000")).await?;
    let old_dir = first.data_dir(0);
    let plan = Product::Mainstay.plan(tools, 1);
    let refusal = tools.refused_import(&old_dir, first.dir()).await?;
    ensure!(refusal.contains("stop etcd first"), "{refusal}");
    fill::write_all_kinds(&first).await?;
    let before = Contents::read(&first).await?;
    fill::write_more(&first).await?;
    let after = Contents::read(&first).await?;
    ensure!(after.revision > before.revision, "nothing was added");
    first.kill_all()?;
    let import = async |member: &NewMember| tools.import(&old_dir, member).await;
    let second = Cluster::start_prepared(&plan, import).await?;
    after.compare_with(&second, "imported").await
}
