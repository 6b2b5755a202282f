//! Files and the page cache.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rustix::fs::{Advice, fadvise};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

pub fn bytes_in(dir: &Path) -> u64 {
    let sizes = files(dir)
        .into_iter()
        .filter_map(|file| fs::metadata(file).ok());
    sizes.map(|metadata| metadata.len()).sum()
}

/// The disk space of the files. A file with several names is counted once.
pub fn allocated_in(dir: &Path) -> u64 {
    // A running member may delete a file meanwhile.
    let found = files(dir)
        .into_iter()
        .filter_map(|file| fs::metadata(file).ok());
    let blocks: HashMap<u64, u64> = found.map(|file| (file.ino(), file.blocks())).collect();
    blocks.values().sum::<u64>() * BLOCK_BYTES
}

pub fn drop_from_page_cache(dir: &Path) -> Result<()> {
    // A running member may delete a file meanwhile.
    for file in files(dir)
        .into_iter()
        .filter_map(|path| File::open(path).ok())
    {
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Copies the files of `from` into the new directory `to`, and syncs them.
pub fn copy_files(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to)?;
    for (number, mut file) in files(from)
        .into_iter()
        .filter_map(|path| File::open(path).ok())
        .enumerate()
    {
        let mut copy = File::create(to.join(number.to_string()))?;
        io::copy(&mut file, &mut copy)?;
        copy.sync_all()?;
    }
    Ok(())
}
