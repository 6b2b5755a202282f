//! A watch that starts after the revision of a read, and a second watch that continues where the first
//! one stopped. Each change arrives exactly once, even after a reconnect or a restart of the program.

use mainstay_client::watch::{Watch, WatchUpdate};
use mainstay_client::{Client, Error, Event, KeyValue};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let orders = Client::from_env()?.namespaced("examples/watch/");
    orders.put("7", "ordered").await?;

    let found = orders.get("").prefix().await?;
    let mut watch = orders
        .watch("")
        .prefix()
        .from_revision(found.revision + 1)
        .with_previous()
        .await?;
    orders.put("7", "paid").await?;
    assert_eq!(next_changes(&mut watch).await?, ["ordered -> paid"]);

    // Save this revision to continue after a restart.
    let next_revision = watch.next_revision();
    drop(watch);
    orders.put("7", "sent").await?;
    orders.delete("7").await?;

    let watch = orders.watch("").prefix().from_revision(next_revision);
    let mut watch = watch.with_previous().await?;
    let mut changes = next_changes(&mut watch).await?;
    while changes.len() < 2 {
        changes.extend(next_changes(&mut watch).await?);
    }
    assert_eq!(changes, ["paid -> sent", "sent -> "]);
    Ok(())
}

/// Returns the next changes. After `Error::Compacted` a program must read the keys again and start a
/// new watch after the revision of that read. A reflector does both.
async fn next_changes(watch: &mut Watch) -> Result<Vec<String>, Error> {
    while let Some(update) = watch.next().await.transpose()? {
        match update {
            WatchUpdate::Events { events, revision } => {
                println!("{} changes up to revision {revision}", events.len());
                return Ok(events.iter().map(describe).collect());
            }
            WatchUpdate::Progress { revision } => {
                println!("no other change up to revision {revision}")
            }
        }
    }
    Ok(Vec::new())
}

fn describe(event: &Event) -> String {
    let value = |kv: &KeyValue| String::from_utf8_lossy(&kv.value).into_owned();
    let before = event.prev_kv.as_ref().map(value).unwrap_or_default();
    let now = event.kv.as_ref().map(value).unwrap_or_default();
    format!("{before} -> {now}")
}
