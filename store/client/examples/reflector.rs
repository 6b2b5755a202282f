//! A reflector keeps a local copy of a range of keys and reports each change. A read from the copy
//! sends no request.

use mainstay_client::reflector::Change;
use mainstay_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?.namespaced("examples/reflector/");
    client.put("prices/apple", "3").await?;

    let mut reflector = client.reflect("prices/");
    let prices = reflector.cache();
    // The copy is updated only while a task calls `next`. Any task can read the copy.
    let mut updates = tokio::spawn(async move {
        loop {
            match reflector.next().await? {
                Change::Put { now, .. } => println!("{:?} costs {:?}", now.key, now.value),
                Change::Synced { revision } => println!("in sync at revision {revision}"),
                Change::Deleted { before } => {
                    println!("{:?} is sold out", before.key);
                    return Ok::<_, Error>(());
                }
            }
        }
    });
    tokio::select! {
        () = prices.synced() => {}
        result = &mut updates => return result.expect("the task panicked"),
    }
    let apple = prices.get("prices/apple");
    assert_eq!(apple.map(|kv| kv.value.clone()).as_deref(), Some(&b"3"[..]));

    client.delete("prices/apple").await?;
    updates.await.expect("the task panicked")?;
    assert!(prices.get("prices/apple").is_none());
    Ok(())
}
