//! Restores the archives of continuous backups in `tests/chaos/data`. The restored cluster must have the content that the
//! original cluster had: at one earlier revision, and at the end.
//!
//! No step depends on the date: only the archiver applies the retention, and the restore keeps the revision.

use std::{fmt::Write as _, fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, ensure};
use mainstay_harness::{background::Background, command, process::wait_async};
use tokio::time::sleep;

use super::{LIMIT, backup, content::History, frozen, stores};
use crate::{cluster::Cluster, options::Options, tally::Tally};

/// In the description, this word and the target of a restore begin the content at that target.
const HEADING: &str = "restore ";
/// Once a second the archiver notes the revision of each store. A restore needs such a note to find the state of another
/// store at a revision of the default store.
const NOTE_TIME: Duration = Duration::from_secs(3);

pub struct Archive<'a> {
    options: &'a Options,
    directory: PathBuf,
    key_file: Option<PathBuf>,
}

impl Archive<'_> {
    pub fn new<'a>(options: &'a Options, key: Option<&str>) -> anyhow::Result<Archive<'a>> {
        let key_file = options.directory.join("archive.key");
        fs::create_dir_all(&options.directory)?;
        fs::write(&key_file, key.unwrap_or_default())?;
        Ok(Archive {
            options,
            directory: options.directory.join("archive"),
            key_file: key.map(|_| key_file),
        })
    }

    pub async fn open(&self, name: &str, tally: &mut Tally) -> anyhow::Result<()> {
        let description = frozen::unpack(name, &self.directory)?;
        tally.outcome("no file is missing", self.run(&["status"]).map(drop));
        let states: Vec<&str> = description.split(HEADING).skip(1).collect();
        ensure!(states.len() == 2, "the description needs two states");
        for state in states {
            let (target, expected) = state.split_once('\n').context("a state is empty")?;
            let found = self.restore(target).await?;
            frozen::compare(tally, &format!("the restore of {target}"), &found, expected);
        }
        let without_key = Archive::new(self.options, None)?;
        ensure!(
            self.key_file.is_none() || without_key.restore("newest").await.is_err(),
            "the archive is not encrypted"
        );
        Ok(())
    }

    /// Starts a new cluster from the archive, and describes it. `target` is a revision, or `newest`.
    async fn restore(&self, target: &str) -> anyhow::Result<String> {
        let directory = self.options.directory.join("restored");
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        let mut cluster = frozen::prepare_with_stores(self.options, &directory)?;
        let file = directory.join("backup.db").display().to_string();
        let mut arguments = vec!["restore", &file, "--keep-revision"];
        if target != "newest" {
            arguments.extend(["--revision", target]);
        }
        self.run(&arguments)?;
        backup::restore(&mut cluster, file.as_ref()).await?;
        stores::describe(&mut cluster, History::Without).await
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut program = Command::new(&self.options.bin);
        command::output(self.add_flags(program.arg("archive").args(arguments)))
    }

    fn add_flags<'c>(&self, command: &'c mut Command) -> &'c mut Command {
        if let Some(file) = &self.key_file {
            command.arg("--encryption-key-file").arg(file);
        }
        command.arg("--dir").arg(&self.directory)
    }

    /// The first part of the content is in the bases, and the second part in the segments.
    pub async fn freeze(&self, name: &str, tally: &mut Tally) -> anyhow::Result<()> {
        let scratch = &self.options.directory;
        let mut cluster = frozen::prepare_with_stores(self.options, scratch)?;
        cluster.recover().await?;
        stores::write_first_part(&mut cluster).await?;
        let mut run = frozen::client(&cluster, "archive run --interval=1s");
        self.add_flags(&mut run).arg("--scratch-dir").arg(scratch);
        let archiver = Background::start(&mut run, &scratch.join("archiver.log"))?;
        self.wait_until_archived(&mut cluster).await?;

        sleep(NOTE_TIME).await;
        let revision = stores::put(cluster.probe(0), "archived").await?;
        let earlier = self.wait_until_archived(&mut cluster).await?;
        sleep(NOTE_TIME).await;
        stores::write_second_part(&mut cluster).await?;
        let newest = self.wait_until_archived(&mut cluster).await?;
        drop(archiver);

        let mut description = String::new();
        write!(description, "{HEADING}{revision}\n{earlier}")?;
        write!(description, "{HEADING}newest\n{newest}")?;
        frozen::save_description(name, &description)?;
        frozen::pack(name, &self.directory, ".")?;
        fs::remove_dir_all(&self.directory)?;
        // The release itself must pass the test.
        self.open(name, tally).await
    }

    /// Waits until a restore has the content of the cluster, and returns this content.
    async fn wait_until_archived(&self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let expected = stores::describe(cluster, History::Without).await?;
        let mut last = Vec::new();
        let waited = wait_async("the archive is complete", LIMIT, sleep, async || {
            last = match self.restore("newest").await {
                Ok(found) => frozen::differences(&found, &expected),
                Err(error) => vec![format!("{error:#}")],
            };
            Ok(last.is_empty())
        })
        .await;
        waited.with_context(|| last.join("\n"))?;
        Ok(expected)
    }
}
