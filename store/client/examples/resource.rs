//! Typed objects with a spec and a status, and an update that fails because the object has changed.

use mainstay_client::resource::{Resource, Yaml};
use mainstay_client::{Client, Error};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Workers {
    count: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Running {
    count: u32,
}

impl Resource for Workers {
    const KIND: &'static str = "examples/workers";
    type Status = Running;
    type Format = Yaml;
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let workers = Client::from_env()?.resources::<Workers>();
    // `etcdctl put examples/workers/blue 'count: 3'` does the same.
    workers.put("blue", &Workers { count: 3 }).await?;
    let blue = workers.get("blue").await?.expect("the object exists");

    workers.update_status(&blue, Running { count: 2 }).await?;
    let updated = workers.get("blue").await?.expect("the object exists");
    assert_eq!(updated.status, Some(Running { count: 2 }));
    assert!(updated.is_observed());

    // Another client changes the spec. An update based on the old object is rejected.
    workers.put("blue", &Workers { count: 5 }).await?;
    let result = workers.replace(&blue, &Workers { count: 4 }).await;
    assert!(matches!(result, Err(Error::Conflict { .. })), "{result:?}");
    let latest = workers.get("blue").await?.expect("the object exists");
    println!(
        "spec: {} workers, status: {:?}",
        latest.spec.count, latest.status
    );
    assert!(latest.spec.count == 5 && !latest.is_observed());

    workers.delete("blue").await?;
    assert!(workers.get("blue").await?.is_none());
    Ok(())
}
