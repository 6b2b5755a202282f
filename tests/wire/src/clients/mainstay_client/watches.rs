use anyhow::{Result, bail, ensure};
use mainstay_client::watch::{Watch, WatchUpdate};
use mainstay_client::{Error, Event, EventType};

use super::recording::Recording;
use super::{Fixture, needs_retry, put_with_retries, wait_for};

/// Number of writes while members are killed.
const WRITES: usize = 300;

/// Waits for `count` events and returns them as texts, in their order.
pub(super) async fn event_texts(watch: &mut Watch, count: usize) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    while texts.len() < count {
        match wait_for("an event", watch.next()).await?.transpose()? {
            Some(WatchUpdate::Events { events, .. }) => texts.extend(events.iter().map(event_text)),
            Some(WatchUpdate::Progress { .. }) => {}
            None => bail!("the watch ended after {texts:?}"),
        }
    }
    Ok(texts)
}

fn event_text(event: &Event) -> String {
    let kv = event.kv.clone().unwrap_or_default();
    let key = String::from_utf8_lossy(&kv.key).into_owned();
    let previous = event.prev_kv.as_ref().map(|kv| kv.value.clone());
    match event.r#type == EventType::Delete as i32 {
        true => format!("{} -{key} {previous:?}", kv.mod_revision),
        false => format!("{} {key}={:?} {previous:?}", kv.mod_revision, kv.value),
    }
}

/// Filters, past revisions, previous values, and the start of a watch.
pub async fn all(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let first = client.put("w/a", "1").await?.revision;
    client.put("w/b", "2").await?;
    client.delete("w/a").await?;
    let mut request = client.watch("w/").prefix().from_revision(first);
    let mut seen = event_texts(&mut request.clone().await?, 3).await?;
    request = request.with_previous();
    let with_previous = event_texts(&mut request.await?, 3).await?;
    ensure!(seen.len() == 3 && with_previous.len() == 3);
    let delete_text = format!("{} -w/a", first + 2);
    ensure!(
        with_previous[2] == format!("{delete_text} Some(b\"1\")"),
        "{with_previous:?}"
    );
    ensure!(seen[2] == format!("{delete_text} None"), "{seen:?}");
    let deletes = client.watch("w/").prefix().from_revision(first);
    seen = event_texts(&mut deletes.without_puts().await?, 1).await?;
    ensure!(seen == [format!("{delete_text} None")], "{seen:?}");
    let puts = client.watch("w/a").until("w/c").from_revision(first);
    let mut puts = puts.without_deletes().await?;
    ensure!(event_texts(&mut puts, 2).await?.len() == 2);
    let mut new_watch = client.watch("w/").prefix().await?;
    ensure!(
        new_watch.next_revision() == first + 3,
        "{}",
        new_watch.next_revision()
    );
    let revision = client.put("w/c", "4").await?.revision;
    seen = event_texts(&mut new_watch, 1).await?;
    ensure!(seen == [format!("{revision} w/c=b\"4\" None")], "{seen:?}");
    ensure!(new_watch.next_revision() == revision + 1);
    Ok(())
}

/// While each member is killed once, a watch reports each write once and in order. The result must
/// equal the events of a later watch on the same revisions.
pub async fn kills(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let recording = Recording::start(&client, "w/").await?;
    let writer = fixture.client()?;
    let writing = tokio::spawn(async move {
        for at in 0..WRITES {
            put_with_retries(&writer, &format!("w/{}", at % 7), &at.to_string()).await?;
        }
        put_with_retries(&writer, "w/end", "").await
    });
    fixture.restart_each_member().await?;
    wait_for("the writes", writing).await???;
    let event_count = recording.check(&client).await?;
    ensure!(event_count > WRITES, "only {event_count} events");
    Ok(())
}

/// The watching client has the endpoint of only one member. If revisions are compacted while this member
/// is down, the watch reports the compacted revision and ends.
pub async fn compacted(fixture: &mut Fixture<'_>) -> Result<()> {
    let mut watch = fixture.client_of(0)?.watch("w/").prefix().await?;
    fixture.cluster.members[0].kill()?;
    let other_client = fixture.client_of(1)?;
    put_with_retries(&other_client, "w/a", "1").await?;
    while needs_retry(other_client.put("w/a", "2").await)? {}
    let newest = other_client.get("w/a").await?.revision;
    other_client.compact(newest).await?;
    fixture.cluster.members[0].start()?;
    match wait_for("the compaction error", watch.next()).await? {
        Some(Err(Error::Compacted { revision })) if revision == newest => {}
        other => bail!("{other:?}"),
    }
    let next_update = watch.next().await;
    ensure!(next_update.is_none(), "the watch must end after an error");
    let late_watch = other_client.watch("w/").prefix().from_revision(1).await;
    let first_update = match late_watch {
        Ok(mut watch) => wait_for("the compaction error", watch.next()).await?,
        Err(error) => Some(Err(error)),
    };
    let is_refused = matches!(first_update, Some(Err(Error::Compacted { .. })));
    ensure!(is_refused, "{first_update:?}");
    Ok(())
}
