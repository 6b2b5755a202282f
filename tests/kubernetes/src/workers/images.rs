//! The images of the workers. Importing them would take each new worker seconds and up to a gigabyte. So a
//! worker starts with hard links to the files that the control plane's containerd has unpacked.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;

use crate::folder::{Folder, create_folder};

/// The only files below containerd's root that it changes in place.
const DATABASES: [&str; 2] = [
    "io.containerd.metadata.v1.bolt/meta.db",
    "io.containerd.snapshotter.v1.overlayfs/metadata.db",
];

/// Saves the images of the control plane. Its containerd must not run, and must not have had a container.
pub fn save_template(cluster: &Folder) -> Result<()> {
    link_root(&cluster.containerd_root(), &template(cluster))
}

/// Gives a worker the images that the cluster had at its start, unless the worker has them.
pub fn copy_template(cluster: &Folder, worker: &Folder) -> Result<()> {
    match worker.containerd_root().exists() {
        true => Ok(()),
        false => link_root(&template(cluster), &worker.containerd_root()),
    }
}

/// Keeps a copy of an archive that is loaded after the start, for the workers that boot later.
pub fn keep(cluster: &Folder, archive: &Path) -> Result<()> {
    let copy = archive_path(cluster, kept(cluster).len());
    let partial_copy = copy.with_extension("new");
    fs::copy(archive, &partial_copy)
        .and_then(|_| fs::rename(&partial_copy, &copy))
        .with_context(|| format!("cannot copy {}", archive.display()))
}

/// The archives of [`keep`], the oldest first.
pub fn kept(cluster: &Folder) -> Vec<PathBuf> {
    let paths = (0..).map(|number| archive_path(cluster, number));
    paths.take_while(|path| path.exists()).collect()
}

fn template(cluster: &Folder) -> PathBuf {
    cluster.join("images/template")
}

fn archive_path(cluster: &Folder, number: usize) -> PathBuf {
    cluster.join(&format!("images/{number}.tar"))
}

fn link_root(from: &Path, to: &Path) -> Result<()> {
    create_folder(to)?;
    command::output(Command::new("cp").args(["-alT"]).args([from, to]))?;
    for database in DATABASES {
        let copy = to.join(database);
        fs::remove_file(&copy)
            .and_then(|()| fs::copy(from.join(database), &copy))
            .with_context(|| format!("cannot write {}", copy.display()))?;
    }
    Ok(())
}
