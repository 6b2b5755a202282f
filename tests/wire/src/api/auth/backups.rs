use std::path::Path;

use anyhow::{Context, Result, ensure};
use mainstay_proto::authpb::permission::Type;
use tokio::process::Command;

use super::error_texts::describe_body;
use super::fixture::{self, Fixture};
use super::rpc;
use crate::operations::snapshot::Product;
use crate::operations::snapshot::tools::Tools;
use crate::support::cluster::Cluster;
use crate::support::command;
use crate::support::options::Options;

/// A backup contains the users. The subject restores a backup of etcd, and etcd restores a backup of the
/// subject. In both cases the users can log in with their passwords.
pub async fn run(options: &Options) -> Result<()> {
    for (from, to) in [
        (Product::Etcd, Product::Mainstay),
        (Product::Mainstay, Product::Etcd),
    ] {
        save_and_restore(options, from, to)
            .await
            .with_context(|| format!("{from:?} to {to:?}"))?;
    }
    import(options).await.context("import")?;
    argon_warning(options).await.context("argon2id")
}

async fn add_users(fixture: &Fixture) -> Result<()> {
    let permissions = [(Type::Readwrite, "a", "c"), (Type::Read, "c", "\0")];
    fixture.add_user("alice", &permissions).await?;
    fixture.call_as_root(&fixture::role_add("root")).await?;
    // This user has no password, so it can log in only with a certificate.
    let add_user = fixture::user_without_password("certificate");
    fixture.call_as_root(&add_user).await?;
    fixture.call_as_root(&rpc::put("b")).await?;
    Ok(())
}

async fn save_and_restore(options: &Options, from: Product, to: Product) -> Result<()> {
    let first = Fixture::open(&fixture::plan(options, from, &[])).await?;
    add_users(&first).await?;
    let file = first.cluster.dir().join("backup.db");
    save(options, &first, &file).await?;
    let tools = Tools::new(options)?;
    let plan = fixture::plan(options, to, &[]);
    let second =
        Cluster::start_prepared(&plan, async |member| tools.restore(to, &file, member).await)
            .await?;
    compare_users(&first, second).await
}

/// The database file of a running etcd is older than its log. So `mainstay import` must also apply
/// the log entries that change users.
async fn import(options: &Options) -> Result<()> {
    let rare_commits = [
        "--backend-batch-interval=1h",
        "--backend-batch-limit=1000000",
    ];
    let mut first = Fixture::open(&fixture::plan(options, Product::Etcd, &rare_commits)).await?;
    add_users(&first).await?;
    let alice = first.log_in("alice").await?;
    first.expect_success(Some(&alice), &rpc::put("a")).await?;
    // etcd refuses this write only when it applies the entry. So the log contains the entry of a refused write.
    let result = first.call(Some(&alice), &rpc::put("x")).await?.result;
    ensure!(result.is_auth_error(), "{result:?}");
    let old_dir = first.cluster.data_dir(0);
    first.cluster.kill_all()?;
    let tools = Tools::new(options)?;
    let plan = fixture::plan(options, Product::Mainstay, &[]);
    let second =
        Cluster::start_prepared(&plan, async |member| tools.import(&old_dir, member).await).await?;
    first.cluster.members[0].start()?;
    first.cluster.wait_ready().await?;
    first = Fixture::connect(first.cluster).await?;
    first.log_in_as_root().await?;
    compare_users(&first, second).await
}

/// Checks that users can log in to the second cluster and have the same permissions as in the
/// first.
async fn compare_users(first: &Fixture, second: Cluster) -> Result<()> {
    let mut second = Fixture::connect(second).await?;
    second.log_in_as_root().await?;
    let tokens = [first.log_in("alice").await?, second.log_in("alice").await?];
    for call in [
        rpc::put("a"),
        rpc::put("c"),
        rpc::put("x"),
        rpc::range("a", "\0"),
        rpc::range("\0", "\0"),
        fixture::user_get("alice"),
        fixture::user_list(),
        rpc::authenticate("certificate", ""),
    ] {
        let results = [
            first.call(Some(&tokens[0]), &call).await?.result,
            second.call(Some(&tokens[1]), &call).await?.result,
        ];
        ensure!(results[0] == results[1], "{}: {results:?}", call.path);
    }
    for call in [
        fixture::user_get("alice"),
        fixture::role_get("alice"),
        fixture::role_get("root"),
    ] {
        let before = describe_body(&call.path, first.call_as_root(&call).await?)?;
        let after = describe_body(&call.path, second.call_as_root(&call).await?)?;
        let path = &call.path;
        ensure!(before == after, "{path}: {before} before, {after} after");
    }
    Ok(())
}

/// Taking a backup prints a warning for password hashes that etcd cannot verify.
async fn argon_warning(options: &Options) -> Result<()> {
    let plan = fixture::plan(options, Product::Mainstay, &["--password-hash=argon2id"]);
    let fixture = Fixture::open(&plan).await?;
    fixture.add_user("alice", &[]).await?;
    let file = fixture.cluster.dir().join("argon.db");
    let output = save(options, &fixture, &file).await?;
    ensure!(
        output.contains("alice") && output.contains("root") && output.contains("warning"),
        "{output}"
    );
    Ok(())
}

/// Saves a snapshot as root, with `mainstay` for a Mainstay cluster and with `etcdctl` for etcd. Returns the
/// standard error output of the command.
async fn save(options: &Options, fixture: &Fixture, file: &Path) -> Result<String> {
    let binary = match fixture.cluster.label {
        "mainstay" => options.subject.clone(),
        _ => options.program("etcdctl")?,
    };
    let mut command = Command::new(binary);
    command
        .args(["snapshot", "save"])
        .arg(file)
        .args(fixture.cluster.command_flags())
        .arg(format!("--user=root:{}", fixture::ROOT_PASSWORD));
    let finished = command::run(&mut command, "", command::LIMIT).await?;
    ensure!(finished.success(), "{}", finished.stderr);
    Ok(finished.stderr)
}
