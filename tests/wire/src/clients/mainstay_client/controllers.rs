use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::controller::{Action, Controller, LeaderElection};
use mainstay_client::resource::{Json, Object, Resource, Resources};
use mainstay_client::{Client, Error};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

use super::{Fixture, poll, put_with_retries, wait_for};

const FINALIZER: &str = "copies";

/// The desired state: a word, and how many copies of it must exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Words {
    word: String,
    copies: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct WordsStatus {
    copies: usize,
}

impl Resource for Words {
    const KIND: &'static str = "test/words";
    type Status = WordsStatus;
    type Format = Json;
}

/// One copy. Its name begins with the name of its owner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Copy(String);

impl Resource for Copy {
    const KIND: &'static str = "test/copies";
    type Status = ();
    type Format = Json;
}

struct ControllerContext {
    client: Client,
    words: Resources<Words>,
    copies: Resources<Copy>,
}

/// Creates missing copies and deletes extra ones.
async fn reconcile(
    object: Arc<Object<Words>>,
    context: Arc<ControllerContext>,
) -> Result<Action, Error> {
    let prefix = format!("{}/{}.", Copy::KIND, object.name);
    let existing = context.client.get(&prefix).prefix().await?.kvs;
    let names = existing.iter().map(|kv| &kv.key[Copy::KIND.len() + 1..]);
    let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
    let existing: BTreeSet<String> = names.collect();
    let count = match object.is_being_deleted() {
        true => 0,
        false => object.spec.copies,
    };
    let names = (0..count).map(|at| format!("{}.{at}", object.name));
    let expected: BTreeSet<String> = names.collect();
    if !object.is_being_deleted() {
        context.words.add_finalizer(&object, FINALIZER).await?;
    }
    for name in &expected {
        // A copy with another word is overwritten.
        let copy = context.copies.get(name).await?;
        if copy.is_none_or(|copy| copy.spec.0 != object.spec.word) {
            let copy = Copy(object.spec.word.clone());
            context.copies.put(name, &copy).await?;
        }
    }
    for name in existing.difference(&expected) {
        context.copies.delete(name).await?;
    }
    let status = WordsStatus { copies: count };
    match object.is_being_deleted() {
        true => context.words.remove_finalizer(&object, FINALIZER).await?,
        false => context.words.update_status(&object, status).await?,
    }
    Ok(Action::AwaitChange)
}

struct RunningController {
    stop: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<Result<(), Error>>,
}

impl RunningController {
    async fn stop(self) -> Result<()> {
        let sent = self.stop.send(()).ok();
        sent.context("the controller must be running")?;
        Ok(wait_for("the stop of the controller", self.task).await???)
    }
}

fn start(client: &Client, election: Option<LeaderElection>) -> RunningController {
    let context = Arc::new(ControllerContext {
        client: client.clone(),
        words: client.resources(),
        copies: client.resources(),
    });
    let (stop, stop_signal) = oneshot::channel();
    let owner = |copy: &Object<Copy>| Some(copy.name.split_once('.')?.0.to_owned());
    let controller = Controller::new(context.words.clone()).owns(&context.copies, owner);
    let controller = controller.until(async {
        let _ = stop_signal.await;
    });
    let controller = match election {
        Some(election) => controller.leader_election(election),
        None => controller,
    };
    let task = tokio::spawn(async move {
        let on_error = |_, _: &Error, _| Action::BackOff;
        controller.run(reconcile, on_error, context).await
    });
    RunningController { stop, task }
}

/// Waits until exactly `count` copies exist and all have this word.
async fn wait_for_copies(client: &Client, name: &str, word: &str, count: usize) -> Result<()> {
    let expected = format!("{word:?}");
    poll(&format!("{count} copies of {word}"), async || {
        let copies = format!("{}/{name}.", Copy::KIND);
        let found = client.get(copies).prefix().await?.kvs;
        let correct = found.iter().filter(|kv| kv.value == expected);
        Ok((found.len() == count && correct.count() == count).then_some(()))
    })
    .await
}

/// The controller creates the desired copies, repairs changes made with other clients, and deletes
/// the copies when their owner is deleted.
pub async fn lifecycle(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let words: Resources<Words> = client.resources();
    let controller = start(&client, None);
    let spec = Words {
        word: "yes".into(),
        copies: 3,
    };
    words.create("a", &spec).await?;
    let second_create = words.create("a", &spec).await;
    ensure!(matches!(second_create, Err(Error::Conflict { .. })));
    wait_for_copies(&client, "a", "yes", 3).await?;
    // Drift: a deleted, an extra and a changed copy.
    client.delete("test/copies/a.1").await?;
    client.put("test/copies/a.9", "\"no\"").await?;
    client.put("test/copies/a.2", "\"no\"").await?;
    wait_for_copies(&client, "a", "yes", 3).await?;
    let new_spec = r#"{"word":"more","copies":5}"#;
    client.put("test/words/a", new_spec).await?;
    wait_for_copies(&client, "a", "more", 5).await?;
    let object = poll("the status", async || {
        let object = words.get("a").await?.context("the object must exist")?;
        Ok(object.is_observed().then_some(object))
    });
    let object = object.await?;
    ensure!(object.status == Some(WordsStatus { copies: 5 }));
    let mut stale = object.clone();
    stale.generation -= 1;
    let stale_replace = words.replace(&stale, &spec).await;
    ensure!(matches!(stale_replace, Err(Error::Conflict { .. })));

    // An invalid object does not affect other objects. After a restart, the controller handles the objects
    // that were deleted while it was stopped.
    client.put("test/words/bad", "not JSON").await?;
    words.put("b", &spec).await?;
    wait_for_copies(&client, "b", "yes", 3).await?;
    controller.stop().await?;
    client.delete("test/words/a").await?;
    client.delete("test/words/bad").await?;
    let deleted = words.get("a").await?;
    ensure!(deleted.is_some_and(|object| object.is_being_deleted()));
    let controller = start(&client, None);
    wait_for_copies(&client, "a", "more", 0).await?;
    words.delete("b").await?;
    wait_for_copies(&client, "b", "yes", 0).await?;
    poll("the deletion of all keys", async || {
        let key_count = client.get("test/").prefix().await?.count;
        Ok((key_count == 0).then_some(()))
    })
    .await?;
    controller.stop().await
}

/// Only one of several replicas reconciles. When the active replica stops or dies, another one takes over.
/// A replica that loses its lease stops.
pub async fn replicas(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    // The TTL is longer than a Raft election, even on a busy machine.
    let ttl = Duration::from_secs(10);
    let election = |name: &str| LeaderElection::new(&client, "test/post", name, ttl);
    let wait_for_leader = async |name: &str| {
        poll(&format!("{name} to lead"), async || {
            let leader = client.election("test/post").leader().await?;
            Ok(leader.filter(|leader| leader.value == name))
        })
        .await
    };
    let first = start(&client, Some(election("first")));
    wait_for_leader("first").await?;
    let second = start(&client, Some(election("second")));
    put_with_retries(&client, "test/words/a", r#"{"word":"one","copies":2}"#).await?;
    wait_for_copies(&client, "a", "one", 2).await?;
    // The first replica ends without revoking its lease.
    first.task.abort();
    wait_for_leader("second").await?;
    put_with_retries(&client, "test/words/a", r#"{"word":"two","copies":2}"#).await?;
    wait_for_copies(&client, "a", "two", 2).await?;
    let third = start(&client, Some(election("third")));
    fixture.restart_each_member().await?;
    put_with_retries(&client, "test/words/a", r#"{"word":"three","copies":2}"#).await?;
    wait_for_copies(&client, "a", "three", 2).await?;
    second.stop().await?;
    let leader = wait_for_leader("third").await?;
    put_with_retries(&client, "test/words/a", r#"{"word":"four","copies":2}"#).await?;
    wait_for_copies(&client, "a", "four", 2).await?;
    // A controller that loses its lease stops.
    let lease = format!("{:x}", leader.lease);
    fixture.etcdctl(&["lease", "revoke", &lease]).await?;
    let result = wait_for("the stop of the replica that lost its lease", third.task).await??;
    ensure!(matches!(result, Err(Error::LeaseLost { .. })), "{result:?}");
    lease_lost_during_shutdown(fixture, &client, election("fourth")).await
}

/// At shutdown, a replica waits for its running reconcile. If it loses its lease during this wait, it cancels
/// the reconcile.
async fn lease_lost_during_shutdown(
    fixture: &Fixture<'_>,
    client: &Client,
    election: LeaderElection,
) -> Result<()> {
    let started = Arc::new(Notify::new());
    let context = started.clone();
    let (stop, stop_signal) = oneshot::channel::<()>();
    let controller = Controller::new(client.resources::<Words>()).until(async {
        let _ = stop_signal.await;
    });
    let controller = controller.leader_election(election);
    let task = tokio::spawn(async move {
        let on_error = |_, _: &Error, _| Action::BackOff;
        controller.run(never_finish, on_error, context).await
    });
    wait_for("a reconcile", started.notified()).await?;
    let sent = stop.send(()).ok();
    sent.context("the controller must be running")?;
    let leader = client.election("test/post").leader().await?;
    let lease = format!("{:x}", leader.context("there must be a leader")?.lease);
    fixture.etcdctl(&["lease", "revoke", &lease]).await?;
    let result = wait_for("the stop of the replica that lost its lease", task).await??;
    ensure!(matches!(result, Err(Error::LeaseLost { .. })), "{result:?}");
    Ok(())
}

/// A reconcile that reports its start and never ends.
async fn never_finish(_: Arc<Object<Words>>, started: Arc<Notify>) -> Result<Action, Error> {
    started.notify_one();
    std::future::pending().await
}

/// If a child gets another owner, the controller also reconciles the previous owner.
pub async fn changed_owner(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let (words, copies): (Resources<Words>, Resources<Copy>) =
        (client.resources(), client.resources());
    let spec = Words {
        word: "word".into(),
        copies: 0,
    };
    words.create("first", &spec).await?;
    copies.put("child", &Copy("first".into())).await?;
    // In this test, the value of a child is the name of its owner.
    let owner = |child: &Object<Copy>| Some(child.spec.0.clone());
    let controller = Controller::new(words.clone()).owns(&copies, owner);
    // Writes into the status whether the object owns the child.
    let count_children = move |object: Arc<Object<Words>>, _: Arc<()>| {
        let (words, copies) = (words.clone(), copies.clone());
        async move {
            let child = copies.get("child").await?;
            let copies = usize::from(child.is_some_and(|child| child.spec.0 == object.name));
            words.update_status(&object, WordsStatus { copies }).await?;
            Ok(Action::AwaitChange)
        }
    };
    let on_error = |_, _: &Error, _| Action::BackOff;
    let wait_for_status = async |copies| {
        poll(
            &format!("the status reports {copies} children"),
            async || {
                let object = client.resources::<Words>().get("first").await?;
                let status = object.and_then(|object| object.status);
                Ok((status == Some(WordsStatus { copies })).then_some(()))
            },
        )
        .await
    };
    let change_owner = async {
        wait_for_status(1).await?;
        client.put("test/copies/child", "\"second\"").await?;
        wait_for_status(0).await
    };
    tokio::select! {
        result = controller.run(count_children, on_error, Arc::new(())) => bail!("the controller has stopped: {result:?}"),
        result = change_owner => result,
    }
}
