//! A controller with leader election. Start it twice and run
//! `etcdctl put examples/orders/7 'prices: [3, 4]'`: the status of this order becomes the sum of
//! its prices. Stop either process, and the other one continues.

use std::sync::Arc;
use std::time::Duration;

use mainstay_client::controller::{Action, Controller, LeaderElection, Limits};
use mainstay_client::resource::{Object, Resource, Resources, Yaml};
use mainstay_client::{Client, Error};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    prices: Vec<u32>,
}

impl Resource for Order {
    const KIND: &'static str = "examples/orders";
    type Status = u64;
    type Format = Yaml;
}

/// Computes the status from the spec. It is idempotent: running it again changes nothing.
async fn total(order: Arc<Object<Order>>, orders: Arc<Resources<Order>>) -> Result<Action, Error> {
    let total = order.spec.prices.iter().copied().map(u64::from).sum();
    orders.update_status(&order, total).await?;
    // Reconcile again in a minute. A controller that manages an external system needs this, because a
    // change in that system causes no watch event.
    Ok(Action::RequeueAfter(Duration::from_secs(60)))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let orders = client.resources::<Order>();
    // Another replica takes over immediately if this one shuts down, and within five seconds if it crashes.
    let identity = format!("process {}", std::process::id());
    let election =
        LeaderElection::new(&client, "examples/leader", identity, Duration::from_secs(5));
    let limits = Limits {
        initial_back_off: Duration::from_millis(50),
        ..Limits::default()
    };
    let on_error = |order: Arc<Object<Order>>, error: &Error, _| {
        eprintln!("order {}: {error}", order.name);
        Action::BackOff
    };
    Controller::new(orders.clone())
        .leader_election(election)
        .limits(limits)
        .concurrency(4)
        .until_signal()
        .run(total, on_error, Arc::new(orders))
        .await
}
