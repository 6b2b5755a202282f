//! Where a member keeps its log and its store.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

use mainstay_harness::member::Member;

use crate::volume::{Trouble, Volume};

/// How the files of each member are spread over directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// The log is in the data directory.
    #[default]
    Together,
    /// The log has its own directory (`--wal-dir`).
    LogApart,
    /// Like `LogApart`, and each of the two directories is on a [`Volume`].
    Volumes,
}

/// One of the two disks of a member. `Store` is the disk of the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Log,
    Store,
}

/// The real directories of a member. They are readable even if its volumes are broken.
#[derive(Debug)]
pub struct Storage {
    pub data: PathBuf,
    pub log: PathBuf,
    /// Empty, or one for each [`Part`].
    volumes: Vec<Volume>,
}

impl Storage {
    /// Sets the member's flags for the layout. The directories are beside its present data directory.
    ///
    /// # Errors
    /// If a volume cannot be mounted.
    pub fn prepare(member: &mut Member, layout: Layout) -> anyhow::Result<Storage> {
        let data = member.data();
        let mut storage = Storage {
            log: data.join("member/wal"),
            data,
            volumes: Vec::new(),
        };
        match layout {
            Layout::Together => {}
            Layout::LogApart => {
                storage.log = storage.data.with_file_name("wal");
                member.set_flags([format!("--wal-dir={}", storage.log.display())]);
            }
            Layout::Volumes => {
                let log = Volume::mount(storage.data.with_file_name("log"), false)?;
                let store = Volume::mount(storage.data.with_file_name("store"), true)?;
                member.set_flags([
                    format!("--wal-dir={}", log.mount.join("wal").display()),
                    format!("--data-dir={}", store.mount.join("data").display()),
                ]);
                (storage.log, storage.data) = (log.backing.join("wal"), store.backing.join("data"));
                storage.volumes = vec![log, store];
            }
        }
        Ok(storage)
    }

    /// Breaks one volume.
    ///
    /// # Panics
    /// Unless the layout is [`Layout::Volumes`].
    pub fn set(&self, part: Part, trouble: Trouble) {
        self.volumes[part as usize].set(Some(trouble));
    }

    pub fn repair(&self) {
        self.volumes.iter().for_each(|volume| volume.set(None));
    }

    /// The directories that contain all files of the member. None is inside another.
    #[must_use]
    pub fn roots(&self) -> Vec<&Path> {
        if self.log.starts_with(&self.data) {
            vec![&self.data]
        } else {
            vec![&self.data, &self.log]
        }
    }
}

/// `root` and all files and directories below it, sorted. Skips what disappears meanwhile.
#[must_use]
pub fn walk(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.flat_map(|entry| walk(&entry.path())));
    paths.push(root.to_owned());
    paths.sort();
    paths
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Part::Log => "log",
            Part::Store => "store",
        })
    }
}
