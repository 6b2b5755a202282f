//! Writes an ordinary backup from an archive. No server runs meanwhile, so no lease can expire.

mod revision;

use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;
use mainstay_bbolt::{Form, Writer, schema};
use mainstay_connect::backup::{self, NewFile};
use mainstay_intent::revision_after_restore;
use mainstay_proto::admin::StoreSettings;
use prost::Message;

use crate::backup::{Placement, Replay, Written};
use crate::files::temporary;
use crate::reader::{Reader, Reading};
use crate::state::{DEFAULT_STORE, StoreState};
use crate::target::{ACCEPT_STORES, ACCEPT_USERS, Found, Part};
use crate::timeline::Timeline;
use crate::{Archive, Target, blocking, timestamp};

#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Restore {
    #[command(flatten)]
    pub target: Target,
    /// Restores even if the archive does not know the users and roles at the target. A deleted user may then be back.
    #[arg(long)]
    pub accept_older_users: bool,
    /// Restores a store that lacks the target at its last complete state, or leaves it out if it has none. The output names each.
    #[arg(long)]
    pub accept_older_stores: bool,
    /// Does not raise the revision. Use this only if no client knew the old cluster.
    #[arg(long)]
    pub keep_revision: bool,
    /// Restores only the default store.
    #[arg(long)]
    pub without_stores: bool,
    /// Leaves this store out. Repeat the flag for more.
    #[arg(long, value_name = "NAME", conflicts_with = "store")]
    pub without_store: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Restored {
    pub timeline: String,
    pub revision: i64,
    /// A time at which the cluster had this revision, or had just passed it. Damage can hide that.
    pub time: Option<Timestamp>,
    /// The revision at which the restored cluster starts.
    pub new_revision: i64,
    pub keys: usize,
    /// The number of other stores. The fields above describe the default store, or the only one.
    pub stores: usize,
    /// Each way in which the backup differs from the target, or may differ.
    pub notes: Vec<String>,
}

/// A new backup. The default store comes first, and the others in the order of [`schema::store_prefix`].
pub(crate) struct Output {
    writer: Option<Writer>,
    scratch: PathBuf,
    pub restored: Restored,
}

impl Output {
    pub async fn add(&mut self, replay: Replay, placement: Placement) -> Result<()> {
        let mut writer = self.writer.take().context("the backup has failed")?;
        let scratch = self.scratch.clone();
        let (revision, raised, is_other) =
            (replay.revision, placement.raised, placement.other.is_some());
        let name = placement
            .other
            .as_ref()
            .map_or(String::new(), |(name, _)| format!(" of the store {name}"));
        let (
            Written {
                keys,
                unknown_leases,
            },
            writer,
        ) = blocking(move || Ok((replay.write(&mut writer, &placement, &scratch)?, writer)))
            .await?;
        self.writer = Some(writer);
        let restored = &mut self.restored;
        if unknown_leases > 0 {
            restored.notes.push(format!("{unknown_leases} leases{name} get the minimum TTL, because the archive does not have theirs. Their keys will expire at once"));
        }
        match is_other {
            true => restored.stores += 1,
            false => {
                (restored.keys, restored.revision, restored.new_revision) =
                    (keys, revision, raised.unwrap_or(revision))
            }
        }
        Ok(())
    }
}

impl Restore {
    /// The file appears only when it is complete. Temporary files are beside it.
    pub async fn write(&self, archive: &Archive, path: &Path, form: Form) -> Result<Restored> {
        let shown = path.display();
        ensure!(
            !mainstay_bucket::Location::is_url(path),
            "the new backup must be a local file"
        );
        ensure!(!path.exists(), "{shown} already exists");
        let dir = path
            .parent()
            .filter(|dir| !dir.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let failure = || format!("cannot write {shown}");
        // This only tries the name. A named file would keep its data after an interruption, so it gets only the finished backup.
        drop(NewFile::create(path).with_context(failure)?);
        let (mut file, restored) = self.build(archive, dir).await?;
        let mut save = || -> Result<()> {
            let new = NewFile::create(path)?;
            file.rewind()?;
            match form {
                Form::Plain => backup::unpack(&file, new.file())?,
                Form::Compressed => io::copy(&mut file, &mut new.file()).map(drop)?,
            }
            new.rename().map(drop)
        };
        save().with_context(failure)?;
        Ok(restored)
    }

    /// A temporary backup, which is compressed.
    pub async fn build(&self, archive: &Archive, scratch: &Path) -> Result<(File, Restored)> {
        let restore = Restore {
            target: self.target.within(archive),
            ..self.clone()
        };
        let chosen = restore.target.choose(archive).await?;
        let mut output = Output {
            writer: Some(Writer::new(temporary(scratch)?, Form::Compressed)?),
            scratch: scratch.to_owned(),
            restored: Restored {
                notes: chosen.notes,
                ..Restored::default()
            },
        };
        let highest = chosen.highest_revision;
        match &chosen.part {
            Part::Timeline(timeline) => {
                restore
                    .add_stores(timeline, highest, &mut output, scratch)
                    .await?
            }
            Part::Format1 => {
                archive
                    .format_1()
                    .restore(&restore, highest, &mut output, scratch)
                    .await?
            }
        }
        let writer = output.writer.context("the backup has failed")?;
        Ok((
            blocking(move || backup::finish(writer)).await?,
            output.restored,
        ))
    }

    /// `highest` is the highest revision that is known to have been issued.
    pub(crate) fn raise(&self, highest: i64) -> Option<i64> {
        (!self.keep_revision).then(|| revision_after_restore(highest, SystemTime::now()))
    }

    /// Fails, unless the person has accepted it.
    pub(crate) fn accept_store(&self, problem: String, notes: &mut Vec<String>) -> Result<()> {
        ensure!(
            self.accept_older_stores,
            "{problem}. Choose another target, leave the store out with `--without-store` or `withoutStores`, or accept this with {ACCEPT_STORES}"
        );
        notes.push(problem);
        Ok(())
    }

    /// Fails, unless the person has accepted it.
    pub(crate) fn accept_users(&self, problem: String, notes: &mut Vec<String>) -> Result<()> {
        ensure!(
            self.accept_older_users,
            "{problem}. A deleted user may come back, or authentication may be off. To restore anyway, accept older users with {ACCEPT_USERS}"
        );
        notes.push(problem);
        Ok(())
    }

    /// Fails if a name in `--without-store` is not among these, which is probably a typing error.
    pub(crate) fn check_left_out(&self, names: &[String]) -> Result<()> {
        match self.without_store.iter().find(|name| !names.contains(name)) {
            Some(name) => bail!("there is no store {name:?} to leave out at the target"),
            None => Ok(()),
        }
    }

    async fn add_stores(
        &self,
        timeline: &Timeline,
        highest: i64,
        output: &mut Output,
        scratch: &Path,
    ) -> Result<()> {
        let notes = &mut output.restored.notes;
        let found = self
            .target
            .find(timeline, self.accept_older_stores.then_some(&mut *notes))
            .await?;
        let others = self.others(timeline, &found, notes)?;
        self.check_revision(timeline, &found, notes).await?;
        let (located, first) = (&found.located, &found.store);
        if !found.has_users {
            let problem = format!(
                "users or roles of the store {} changed in the same second as revision {}",
                first.name(),
                found.revision
            );
            self.accept_users(problem, notes)?;
        }
        let only = others.is_empty().then_some(first.cursor.id);
        let (mut reader, raised) = (
            Reader::new(timeline, located, only, scratch)?,
            self.raise(highest),
        );
        let is_behind = first.is_behind && self.target.revision.is_none();
        let reading = self
            .read(&mut reader, first, (found.revision, is_behind), notes)
            .await?;
        let reading = reading.with_context(|| lack(first, None, &reader))?;
        let is_exact = reading.replay.revision == found.revision && !is_behind;
        output.restored.timeline = timeline.number.to_string();
        output.restored.time = if is_exact {
            Some(timestamp(located.time))
        } else {
            reader.time_of(&reading).await?
        };
        let placement = Placement {
            other: None,
            id: Some(located.state.last_store_id)
                .filter(|id| *id > 0 && self.target.store.is_none()),
            settings: (first.cursor.id != DEFAULT_STORE).then(|| first.settings.clone()),
            raised,
        };
        output.add(reading.replay, placement).await?;
        for store in others {
            if !self.add_other(&mut reader, store, raised, output).await? {
                self.check_no_other_has(timeline, store).await?;
                output
                    .restored
                    .notes
                    .push(format!("the store {} is left out", store.name()));
            }
        }
        Ok(())
    }

    /// A timeline that has just begun must not hide a store that the one before it has.
    async fn check_no_other_has(&self, timeline: &Timeline, store: &StoreState) -> Result<()> {
        if self.target.timeline.is_some() {
            return Ok(());
        }
        let history =
            |timeline: &Timeline| timeline.header.as_ref().map(|header| header.origin.history);
        let has_store = |other: &&Timeline| {
            other.number < timeline.number
                && history(other) == history(timeline)
                && !other.bases_of(store.cursor.id).is_empty()
        };
        match timeline.archive.timelines().await?.iter().rfind(has_store) {
            Some(Timeline { number, .. }) => bail!(
                "the store {name} is only in timeline {number}. Restore all with `--timeline {number}`, or add `--without-store {name}` and \
                 then restore it with `--store {name} --timeline {number}`",
                name = store.name()
            ),
            None => Ok(()),
        }
    }

    /// Returns false if the timeline has no state of the store.
    async fn add_other(
        &self,
        reader: &mut Reader<'_>,
        store: &StoreState,
        raised: Option<i64>,
        output: &mut Output,
    ) -> Result<bool> {
        let name = store.name();
        let settings = StoreSettings::decode(&store.settings[..])?;
        ensure!(
            settings.encode_to_vec() == store.settings,
            "the store {name} has settings of a later release"
        );
        let wanted = (store.cursor.revision, store.is_behind);
        let Some(reading) = self
            .read(reader, store, wanted, &mut output.restored.notes)
            .await?
        else {
            return Ok(false);
        };
        let placement = Placement {
            other: Some((settings.name, store.settings.clone())),
            id: Some(store.cursor.id),
            settings: None,
            raised,
        };
        let added = output.add(reading.replay, placement).await;
        added.map(|()| true).with_context(|| {
            format!("store {name}, which `--without-store` or `withoutStores` would leave out")
        })
    }

    /// The stores that come after the default store.
    fn others<'a>(
        &self,
        timeline: &Timeline,
        found: &'a Found,
        notes: &mut Vec<String>,
    ) -> Result<Vec<&'a StoreState>> {
        if self.without_stores || self.target.store.is_some() {
            return Ok(Vec::new());
        }
        let mut others = Vec::from_iter(found.located.state.stores.values());
        others.retain(|store| store.cursor.id != DEFAULT_STORE);
        self.check_left_out(&Vec::from_iter(others.iter().map(|store| store.name())))?;
        for store in others.extract_if(.., |store| timeline.erased.contains(&store.cursor.id)) {
            notes.push(format!(
                "the store {} was deleted from the archive",
                store.name()
            ));
        }
        others.retain(|store| !self.without_store.contains(&store.name()));
        others.sort_by_cached_key(|store| schema::store_prefix(&store.name()));
        Ok(others)
    }

    /// `None` if the store is left out.
    async fn read(
        &self,
        reader: &mut Reader<'_>,
        store: &StoreState,
        (revision, is_behind): (i64, bool),
        notes: &mut Vec<String>,
    ) -> Result<Option<Reading>> {
        if store.cursor.standby {
            notes.push(format!("the store {} was a standby, and stays one; the copy that served may have later writes", store.name()));
        }
        let reading = reader.read(store, revision).await?;
        let reached = reading.as_ref().map(|reading| reading.replay.revision);
        if reached != Some(revision) || is_behind {
            let mut problem = lack(store, reached, reader);
            if let Some(reading) = &reading {
                problem += &format!(
                    ". The store had that revision at {}",
                    show_time(reader.time_of(reading).await?)
                );
            }
            // Without its first store, a backup has nothing.
            ensure!(
                reached.is_some()
                    || (self.target.store.is_none() && store.cursor.id != DEFAULT_STORE),
                problem
            );
            self.accept_store(problem, notes)?;
        }
        // A store that is behind has the users of an earlier step.
        if reading
            .as_ref()
            .is_some_and(|reading| !reading.has_users || is_behind)
        {
            let problem = format!(
                "the archive does not have the users and roles of the store {} at the target",
                store.name()
            );
            self.accept_users(problem, notes)?;
        }
        Ok(reading)
    }
}

pub(crate) fn show_time(time: Option<Timestamp>) -> String {
    time.map_or("an unknown time".to_owned(), |time| time.to_string())
}

/// Says why a store does not reach its target.
pub(crate) fn lack(store: &StoreState, reached: Option<i64>, reader: &Reader<'_>) -> String {
    let cause = match reader.damage.last() {
        _ if store.is_behind && reached == Some(store.cursor.revision) => "the archiver was still catching up".to_owned(),
        Some(damage) => damage.to_string(),
        None if reached.is_none() && store.since == 1 => "it has no base before the target. If the timeline has just begun, prefer the one before it, which `status` lists".to_owned(),
None if reached.is_none() => "it has no base before the target, which is not complete yet, was deleted or has expired".to_owned(),
        None => "later revisions are not in the archive, because the cluster had compacted them or a file was deleted".to_owned(),
    };
    match reached {
        Some(revision) => format!(
            "the archive lacks the requested state of the store {}, whose last good revision is {revision}: {cause}",
            store.name()
        ),
        None => format!(
            "the target is not in the archive for the store {}: {cause}",
            store.name()
        ),
    }
}
