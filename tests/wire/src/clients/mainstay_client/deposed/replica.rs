//! A replica of a controller on a thread of its own, which a test can freeze or end without a goodbye.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::Result;
use mainstay_client::controller::{Action, Controller, LeaderElection, Limits};
use mainstay_client::resource::Object;
use mainstay_client::{Client, Error, KeyValue};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::clients::mainstay_client::Fixture;
use crate::clients::mainstay_client::links::Links;
use crate::clients::mainstay_client::outages::Number;

pub const ELECTION: &str = "post";
/// Each of these keys has the identity of its writer, and then the number of its object.
pub const COPIES: &str = "copies/";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fence {
    Whole,
    /// The copies are written by a task that has no fence.
    Planted,
}

/// Dropping it kills it.
pub struct Replica {
    pub name: String,
    pub links: Links,
    freezes: UnboundedSender<mpsc::Receiver<()>>,
}

impl Replica {
    pub fn start(fixture: &Fixture<'_>, name: String, fence: Fence) -> Result<Replica> {
        let links = Links::start(fixture)?;
        let run = lead_again_and_again(links.endpoints.clone(), name.clone(), fence);
        let (freezes, mut orders) = unbounded_channel::<mpsc::Receiver<()>>();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.spawn(async { eprintln!("a replica has ended: {:?}", run.await) });
        std::thread::spawn(move || {
            while let Some(thaw) = runtime.block_on(orders.recv()) {
                thaw.iter().for_each(drop);
            }
        });
        Ok(Replica {
            name,
            links,
            freezes,
        })
    }

    /// Nothing of the replica runs until the result is dropped.
    pub fn freeze(&self) -> Result<mpsc::Sender<()>> {
        let (frozen, thaw) = mpsc::channel();
        anyhow::ensure!(self.freezes.send(thaw).is_ok(), "the replica has ended");
        Ok(frozen)
    }
}

async fn lead_again_and_again(
    endpoints: Vec<String>,
    name: String,
    fence: Fence,
) -> Result<(), Error> {
    let client = Client::builder()
        .endpoints(endpoints)
        .deadline(Duration::from_secs(2))
        .build()?;
    for round in 0_u64.. {
        let identity = format!("{name}.{round}");
        let election = LeaderElection::new(&client, ELECTION, &identity, Duration::from_secs(6));
        let limits = Limits {
            max_back_off: Duration::from_millis(100),
            ..Limits::default()
        };
        let controller = Controller::new(client.resources())
            .watches(client.reflect(COPIES), owner)
            .leader_election(election)
            .limits(limits);
        let reconcile = |number, client| reconcile(number, client, identity.clone(), fence);
        match controller
            .run(
                reconcile,
                |_, _, _| Action::BackOff,
                Arc::new(client.clone()),
            )
            .await
        {
            Err(Error::LeaseLost { .. }) => {}
            ended => return ended,
        }
    }
    Ok(())
}

/// A put of the leader itself can arrive late, after its deadline.
fn owner(copy: &KeyValue) -> Vec<String> {
    let name = String::from_utf8_lossy(&copy.key[COPIES.len()..]).into_owned();
    Vec::from_iter((name != "busy").then_some(name))
}

/// Only the object `busy` is written again and again. The others converge only if no trigger gets lost.
async fn reconcile(
    number: Arc<Object<Number>>,
    client: Arc<Client>,
    identity: String,
    fence: Fence,
) -> Result<Action> {
    let key = format!("{COPIES}{}", number.name);
    let put = client.put(&key, format!("{identity} {}", number.spec.0));
    if number.name == "busy" {
        // With this deadline, a replica that gets no responses goes on to write.
        let put = put.within(Duration::from_millis(300));
        match fence {
            Fence::Whole => put.await?,
            Fence::Planted => tokio::spawn(put.into_future()).await??,
        };
        return Ok(Action::RequeueAfter(Duration::from_millis(50)));
    }
    let numbers = client.resources();
    let apply = async {
        let wanted = format!(" {}", number.spec.0);
        if !client
            .get(&key)
            .await?
            .first()
            .is_some_and(|kv| kv.value.ends_with(wanted.as_bytes()))
        {
            put.await?;
        }
        numbers.update_status(&number, number.spec.0).await?;
        Ok(Action::AwaitChange)
    };
    Ok(numbers
        .with_finalizer(&number, "copies", apply, async {
            client.delete(&key).await.map(drop)
        })
        .await?)
}
