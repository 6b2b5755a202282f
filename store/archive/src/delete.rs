//! `archive delete`: only a person removes the last state of a timeline.

use anyhow::{Context as _, Result, ensure};

use crate::state::DEFAULT_NAME;
use crate::timeline::{DESCRIPTION, erased_name, segment_name};
use crate::{Archive, v1};

/// Returns the number of deleted files. If it is interrupted, run it again.
pub async fn delete(archive: &Archive, id: &str, store: Option<&str>) -> Result<usize> {
    ensure!(
        store != Some(DEFAULT_NAME),
        "the default store can be deleted only with its timeline"
    );
    let mut timelines = archive.timelines().await?;
    let newest = timelines.pop().context(
        "the archive has no timeline of format 2 yet, so all its timelines may still be needed",
    )?;
    ensure!(
        newest.number.to_string() != id,
        "timeline {id} is the newest one; only one that has ended can be deleted"
    );
    let Some(timeline) = timelines
        .iter()
        .find(|timeline| timeline.number.to_string() == id)
    else {
        return v1::delete(archive, id, store).await;
    };
    let (number, mut bases) = (timeline.number, timeline.bases.clone());
    let mut names = Vec::new();
    if let Some(name) = store {
        timeline.check_key()?;
        let state = timeline.newest().await?.state;
        let deleted = state
            .deleted
            .iter()
            .filter(|store| store.name == name)
            .map(|store| store.id);
        let ids = Vec::from_iter(deleted.chain(state.named(name).map(|store| store.cursor.id)));
        ensure!(!ids.is_empty(), "timeline {id} has no store {name:?}");

        ensure!(
            ids.len() == 1,
            "{} stores have had the name {name:?} in timeline {id}; the deleted ones expire with the retention",
            ids.len()
        );
        for store in &ids {
            archive
                .create(&erased_name(number, *store), "deleted\n".into())
                .await?;
        }
        bases.retain(|base| ids.contains(&base.store));
    } else {
        names.extend(
            timeline
                .erased
                .iter()
                .map(|store| erased_name(number, *store)),
        );
        names.extend(
            timeline
                .segments
                .iter()
                .map(|segment| segment_name(number, *segment)),
        );
        names.push(format!("{number}/{DESCRIPTION}"));
    }
    names.splice(..0, bases.iter().map(|base| base.name(number)));
    archive.delete_all(names).await
}
