//! Runs every example program of our client, once with etcd and once with the subject.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::watch::Watch;
use mainstay_client::{Client, EventType, TlsFiles, access::Permission, watch::WatchUpdate};
use mainstay_harness::background::Background;
use mainstay_harness::process;
use mainstay_pki::CertFiles;
use serde::Deserialize;
use xtask::paths;

use super::{Fixture, poll, wait_for};

/// The folder of the examples, and the prefix of their keys.
const SOURCES: &str = "store/client/examples";
const PREFIX: &str = "examples/";
/// The keys that the example `manager` creates for an object.
const CHILDREN: &str = "examples/seats";
const ROOT: Account = ("root", "secret");
/// A user with only the permissions that the example `client` needs.
const SHOP: Account = ("shop", "its password");

/// A user's name and password.
type Account = (&'static str, &'static str);

/// An example program that runs a controller until it is stopped. The test writes `object` and expects the
/// controller to report `status` for it.
struct ControllerExample {
    program: &'static str,
    kind: &'static str,
    object: &'static str,
    /// The expected status, as JSON.
    status: &'static str,
}

const CONTROLLERS: &[ControllerExample] = &[
    ControllerExample {
        program: "controller",
        kind: "examples/names",
        object: r#""Anna""#,
        status: r#""hello, Anna""#,
    },
    ControllerExample {
        program: "replicas",
        kind: "examples/orders",
        object: "prices: [3, 4]",
        status: "7",
    },
    ControllerExample {
        program: "manager",
        kind: "examples/teams",
        object: "[ada, bo]",
        status: "2",
    },
];

/// Runs all examples without TLS and authentication.
pub async fn all(fixture: &mut Fixture<'_>) -> Result<()> {
    let names = names(&paths::checkout()?)?;
    for ControllerExample { program, .. } in CONTROLLERS {
        let exists = names.iter().any(|name| name == program);
        ensure!(exists, "the example {program} does not exist");
    }
    all_of(fixture, &paths::checkout()?).await
}

/// Like [`all`], for the examples in these sources of the repository.
pub async fn all_of(fixture: &Fixture<'_>, sources: &Path) -> Result<()> {
    run_all(fixture, sources, &fixture.client()?, |_| None).await
}

/// Runs all examples over TLS with client certificates. Authentication is enabled, and each example logs in.
pub async fn users(fixture: &mut Fixture<'_>) -> Result<()> {
    let certificates = fixture.certificates()?;
    let CertFiles { cert, key } = certificates.client.clone();
    let files = TlsFiles {
        trusted_ca: Some(certificates.ca.clone()),
        pair: Some((cert, key)),
        skip_verify: false,
    };
    let endpoints = fixture.endpoints();
    let builder = || Client::builder().endpoints(&endpoints).tls(files.clone());
    let access = builder().build()?.access();
    for ((name, password), role) in [(ROOT, "root"), (SHOP, "greeters")] {
        access.add_user(name, password).await?;
        access.add_role(role).await?;
        access.grant_role(name, role).await?;
    }
    let greetings = Permission::read_write().prefix("examples/client/");
    access.grant_permission("greeters", greetings).await?;
    access.enable().await?;
    let root = builder().user(ROOT.0, ROOT.1).build()?;
    let account = |name: &str| Some(if name == "client" { SHOP } else { ROOT });
    run_all(fixture, &paths::checkout()?, &root, account).await?;
    let (users, roles) = (root.access().users().await?, root.access().roles().await?);
    ensure!(
        users == ["root", "shop"],
        "unexpected list of users: {users:?}"
    );
    ensure!(
        roles == ["greeters", "root"],
        "unexpected list of roles: {roles:?}"
    );
    Ok(())
}

async fn run_all(
    fixture: &Fixture<'_>,
    sources: &Path,
    client: &Client,
    account: impl Fn(&str) -> Option<Account>,
) -> Result<()> {
    for name in names(sources)? {
        let start = |log: &str| start(fixture, &name, log, account(&name));
        let mut controllers = CONTROLLERS.iter();
        match controllers.find(|controller| controller.program == name) {
            Some(controller) => check_controller(client, controller, start).await?,
            None => wait_for_success(start("only")?).await?,
        }
        let remaining_keys = client.get(PREFIX).prefix().keys_only().await?;
        let remaining_keys: Vec<_> = remaining_keys.kvs.into_iter().map(|kv| kv.key).collect();
        ensure!(
            remaining_keys.is_empty(),
            "{name} did not delete the keys {remaining_keys:?}"
        );
    }
    Ok(())
}

/// The names of all examples. They come from the source files, not from the built programs, so that the test
/// notices an example that was not built.
fn names(sources: &Path) -> Result<Vec<String>> {
    let folder = sources.join(SOURCES);
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path.file_stem().and_then(|name| name.to_str());
            names.push(name.context("a file without a name")?.to_owned());
        }
    }
    ensure!(!names.is_empty(), "{} has no examples", folder.display());
    names.sort();
    Ok(names)
}

/// A controller handles an object. A second controller, started later, takes over when the first stops.
async fn check_controller(
    client: &Client,
    controller: &ControllerExample,
    start: impl Fn(&str) -> Result<Background>,
) -> Result<()> {
    let first = start("first")?;
    let result = check_status(client, controller, "first").await;
    result.with_context(|| first.log_tail())?;
    let second = start("second")?;
    process::terminate(first.child.id());
    wait_for_success(first).await?;
    let result = check_status(client, controller, "second").await;
    result.with_context(|| second.log_tail())?;
    process::terminate(second.child.id());
    wait_for_success(second).await
}

/// Creates an object, checks its status, deletes the object and waits until the status is deleted.
async fn check_status(client: &Client, controller: &ControllerExample, name: &str) -> Result<()> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct StatusObject {
        observed_generation: i64,
        status: serde_json::Value,
    }
    let (kind, object) = (controller.kind, controller.object);
    let (key, status_key) = (format!("{kind}/{name}"), format!("{kind}.status/{name}"));
    let generation = client.put(&key, object).await?.revision;
    let mut watch = client.watch(&status_key).from_revision(generation).await?;
    let found = wait_for(&status_key, next_value(&mut watch)).await??;
    let found = found.context("the first event of the status is a deletion")?;
    let found: StatusObject = serde_json::from_slice(&found)?;
    let expected: serde_json::Value = serde_json::from_str(controller.status)?;
    ensure!(found.status == expected, "{status_key} is {}", found.status);
    let is_current = found.observed_generation == generation;
    ensure!(is_current, "the status is of an older generation");
    client.delete(&key).await?;
    let last_value = wait_for("the deletion of the status", next_value(&mut watch)).await??;
    ensure!(
        last_value.is_none(),
        "{status_key} of a deleted object is {last_value:?}"
    );
    poll("the deletion of the children", async || {
        let children = client.get(CHILDREN).prefix().count_only().await?;
        Ok((children.count == 0).then_some(()))
    })
    .await
}

/// The value of a key after its next event; `None` if it was deleted.
async fn next_value(watch: &mut Watch) -> Result<Option<Vec<u8>>> {
    while let Some(update) = watch.next().await.transpose()? {
        let WatchUpdate::Events { events, .. } = update else {
            continue;
        };
        let event = events.into_iter().next().context("no event")?;
        let is_put = event.r#type == EventType::Put as i32;
        let kv = event.kv.filter(|_| is_put);
        return Ok(kv.map(|kv| kv.value.to_vec()));
    }
    bail!("the watch ended")
}

/// Starts an example. Its output goes to the file `example-<name>-<log>.log`.
fn start(
    fixture: &Fixture<'_>,
    name: &str,
    log: &str,
    account: Option<Account>,
) -> Result<Background> {
    let program = fixture.options.examples.join(name);
    ensure!(program.is_file(), "{} is not built", program.display());
    let mut command = Command::new(&program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("MAINSTAY_") {
            command.env_remove(variable);
        }
    }
    command.env("MAINSTAY_ENDPOINTS", fixture.cluster.endpoints());
    if let Some(certificates) = &fixture.cluster.certificates {
        command.env("MAINSTAY_CACERT", &certificates.ca);
        command.env("MAINSTAY_CERT", &certificates.client.cert);
        command.env("MAINSTAY_KEY", &certificates.client.key);
    }
    if let Some((user, password)) = account {
        command.env("MAINSTAY_USER", user);
        command.env("MAINSTAY_PASSWORD", password);
    }
    let log = format!("example-{name}-{log}.log");
    Background::start(&mut command, &fixture.cluster.dir().join(log))
}

/// Waits until the program exits. Fails if the wait times out or if the program exits with an error.
async fn wait_for_success(mut example: Background) -> Result<()> {
    let exit = poll("the exit", async || Ok(example.child.try_wait()?)).await;
    let status = exit.with_context(|| example.log_tail())?;
    ensure!(status.success(), "{status}: {}", example.log_tail());
    Ok(())
}
