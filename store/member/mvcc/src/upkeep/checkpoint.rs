//! A checkpoint of the index on disk, so that opening the store does not have to read every record.
//!
//! Writes continue while the checkpoint is written, and each key is saved in its current state. The
//! revision of the checkpoint is the store's revision when the checkpoint began. The next start replays
//! the records after that revision, so these records must still exist then. Two rules ensure this:
//!
//! - A checkpoint that is newer than the last flush is not used.
//! - No tombstone after that revision is removed before the next checkpoint (`removal.rs`).

use std::{
    fs::{self, File},
    io::{BufReader, BufWriter, Read, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use mainstay_ids::StoreId;

use crate::{
    db::directory,
    error::Error,
    format::{revision::Revision, schema::DEFAULT_STORE, varint},
    index::{
        Index, Latest,
        bounds::Bounds,
        tree::TreeBuilder,
        version_list::{Version, VersionList},
        versions::Versions,
    },
    shared::inner::Inner,
};

/// First bytes of the file. The last two are the version of the format.
const MAGIC: &[u8; 10] = b"MVCCINDX01";
/// Keys in one block of the file. The index lock is held for one block at a time.
const BLOCK_KEYS: usize = 2048;
/// Maximum length of a block in bytes. The size limit of requests also limits the length of keys, so
/// real blocks are far smaller.
const BLOCK_BYTES_MAX: u32 = 1 << 30;

/// An index that was read from disk.
pub(crate) struct Checkpoint {
    pub index: Index,
    /// Records after this main revision must be replayed.
    pub from: i64,
    /// The newest main revision that `index` may contain.
    pub to: i64,
}

fn path(database: &Path) -> PathBuf {
    database.with_extension(directory::INDEX)
}

/// The path of a store's index checkpoint, without its extension.
pub(crate) fn checkpoint_stem(database: &Path, id: StoreId) -> PathBuf {
    match id {
        DEFAULT_STORE => database.to_owned(),
        _ => database.join(format!("store-{id}")),
    }
}

pub(crate) fn remove_checkpoint(database: &Path) -> Result<(), Error> {
    match fs::remove_file(path(database)) {
        Ok(()) => match database.parent() {
            Some(dir) => directory::sync_dir(dir),
            None => Ok(()),
        },
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Writes a checkpoint. Returns the revision of the checkpoint.
pub(crate) fn write(inner: &Inner, database: &Path) -> Result<i64, Error> {
    let target = path(database);
    let temporary_path = target.with_extension(directory::INDEX_NEW);
    let from = inner.revision();
    let mut file = BufWriter::new(File::create(&temporary_path)?);
    file.write_all(MAGIC)?;
    let mut head = from.to_le_bytes().to_vec();
    head.extend_from_slice(&inner.db.identity()?);
    put_block(&mut file, &head)?;
    let mut next_key: Vec<u8> = Vec::new();
    loop {
        let (block, last) = encode_block(inner, &next_key);
        let Some(last) = last else { break };
        put_block(&mut file, &block)?;
        next_key = last;
        next_key.push(0);
    }
    // An empty block ends the keys. The last block has the newest revision in the checkpoint.
    put_block(&mut file, &[])?;
    let newest = inner.shared.read().newest_indexed.main;
    put_block(&mut file, &newest.to_le_bytes())?;
    file.into_inner()
        .map_err(|error| error.into_error())?
        .sync_all()?;
    // A flush for each checkpoint of each store would make many tiny files. Without one, a crash costs the next start a
    // read of all records of this store.
    if inner.db.prefix.store() == DEFAULT_STORE {
        inner.db.flush()?;
    }
    fs::rename(&temporary_path, &target)?;
    if let Some(dir) = target.parent() {
        directory::sync_dir(dir)?;
    }
    Ok(from)
}

/// Encodes a block of keys that starts at `from`. Also returns the last key.
fn encode_block(inner: &Inner, from: &[u8]) -> (Vec<u8>, Option<Vec<u8>>) {
    let (mut block, mut last, mut keys) = (Vec::new(), None::<Vec<u8>>, 0);
    // The lists of versions, each with its position in the block. They can be long, so they are
    // encoded after the lock is released.
    let mut lists = Vec::new();
    let shared = inner.shared.read();
    let index = &shared.index;
    index.walk(&Bounds::Span { from, end: None }, false, |key, latest| {
        encode(&mut block, last.as_deref().unwrap_or_default(), key, latest);
        let list = index.versions.list(key);
        varint::put(&mut block, list.map_or(0, VersionList::len) as u64);
        lists.extend(list.map(|list| (block.len(), list.clone())));
        let previous = last.get_or_insert_default();
        previous.clear();
        previous.extend_from_slice(key);
        keys += 1;
        match keys < BLOCK_KEYS {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    });
    drop(shared);
    (insert_lists(&block, &lists), last)
}

fn insert_lists(block: &[u8], lists: &[(usize, VersionList)]) -> Vec<u8> {
    let (mut out, mut copied) = (Vec::with_capacity(block.len()), 0);
    for (position, list) in lists {
        out.extend_from_slice(block.get(copied..*position).unwrap_or_default());
        copied = *position;
        for version in list.iter() {
            let Revision { main, sub } = version.revision;
            varint::put(&mut out, main.unsigned_abs());
            varint::put(&mut out, u64::from(sub) << 1 | u64::from(version.tombstone));
        }
    }
    out.extend_from_slice(block.get(copied..).unwrap_or_default());
    out
}

/// Encodes a key without the prefix that it shares with the previous key of its block.
fn encode(out: &mut Vec<u8>, previous_key: &[u8], key: &[u8], latest: &Latest) {
    let prefix_len = previous_key
        .iter()
        .zip(key)
        .take_while(|(a, b)| a == b)
        .count();
    let suffix = key.get(prefix_len..).unwrap_or_default();
    varint::put(out, prefix_len as u64);
    varint::put(out, suffix.len() as u64);
    out.extend_from_slice(suffix);
    varint::put(out, latest.main.unsigned_abs());
    varint::put(out, latest.create.unsigned_abs());
    varint::put(out, latest.version.unsigned_abs());
    varint::put(out, latest.lease as u64);
    varint::put(out, latest.sub.into());
    varint::put(out, latest.value_len.into());
    varint::put(out, latest.record_count.into());
}

fn put_block(file: &mut impl Write, block: &[u8]) -> Result<(), Error> {
    let len = u32::try_from(block.len())
        .map_err(|_| Error::corrupt("a block of the index checkpoint is too long"))?;
    file.write_all(&len.to_le_bytes())?;
    file.write_all(&crc32c::crc32c(block).to_le_bytes())?;
    Ok(file.write_all(block)?)
}

fn take_block(file: &mut impl Read) -> Result<Vec<u8>, Error> {
    let (mut len, mut crc) = ([0; 4], [0; 4]);
    file.read_exact(&mut len)?;
    file.read_exact(&mut crc)?;
    let len = u32::from_le_bytes(len);
    if len > BLOCK_BYTES_MAX {
        return Err(Error::corrupt(
            "a block of the index checkpoint is too long",
        ));
    }
    let mut block = Vec::new();
    file.take(len.into()).read_to_end(&mut block)?;
    if block.len() as u64 != u64::from(len) || crc32c::crc32c(&block) != u32::from_le_bytes(crc) {
        return Err(Error::corrupt("a block of the index checkpoint is damaged"));
    }
    Ok(block)
}

/// Reads the checkpoint of `database`, if there is one. Tombstones below `removed_below` are
/// skipped: their records are already removed, so no later compaction would remove them from the index.
pub(crate) fn read(
    database: &Path,
    identity: &[u8],
    removed_below: i64,
) -> Result<Option<Checkpoint>, Error> {
    let mut file = match File::open(path(database)) {
        Ok(file) => BufReader::with_capacity(1 << 20, file),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let mut magic = [0; MAGIC.len()];
    file.read_exact(&mut magic)?;
    if &magic != MAGIC {
        return Err(Error::corrupt("the index checkpoint has an unknown format"));
    }
    let head = take_block(&mut file)?;
    let mut head = head.as_slice();
    let from = take_fixed_i64(&mut head)?;
    if head != identity {
        return Err(Error::corrupt(
            "the index checkpoint belongs to another database",
        ));
    }
    let (mut tree, mut versions, mut last) = (TreeBuilder::default(), Versions::default(), None);
    let mut key_bytes = 0;
    loop {
        let block = take_block(&mut file)?;
        if block.is_empty() {
            break;
        }
        let mut input = block.as_slice();
        let mut key = Vec::new();
        while !input.is_empty() {
            let (latest, list) = decode(&mut input, &mut key)?;
            if last.as_ref().is_some_and(|last: &Vec<u8>| *last >= key) {
                return Err(Error::corrupt(
                    "the keys of the index checkpoint are out of order",
                ));
            }
            last.get_or_insert_with(Vec::new).clone_from(&key);
            if !(latest.is_tombstone() && latest.main < removed_below) {
                tree.push(&key, latest);
                key_bytes += key.len() as u64;
                versions.restore(&key, list);
            }
        }
    }
    let to = take_fixed_i64(&mut take_block(&mut file)?.as_slice())?;
    Ok(Some(Checkpoint {
        index: Index::new(tree.finish(), versions, key_bytes),
        from,
        to,
    }))
}

fn decode(input: &mut &[u8], key: &mut Vec<u8>) -> Result<(Latest, VersionList), Error> {
    let prefix_len = usize::try_from(varint::take(input)?).unwrap_or(usize::MAX);
    let suffix_len = usize::try_from(varint::take(input)?).unwrap_or(usize::MAX);
    if prefix_len > key.len() {
        return Err(Error::corrupt(
            "a key of the index checkpoint has an invalid prefix length",
        ));
    }
    key.truncate(prefix_len);
    key.extend_from_slice(varint::take_bytes(input, suffix_len)?);
    let latest = Latest {
        main: varint::take_i64(input)?,
        create: varint::take_i64(input)?,
        version: varint::take_i64(input)?,
        lease: varint::take(input)? as i64,
        sub: varint::take_u32(input)?,
        value_len: varint::take_u32(input)?,
        record_count: varint::take_u32(input)?,
    };
    let mut list = VersionList::default();
    // If the number of versions is damaged, the loop ends with an error at the end of the block.
    for _ in 0..varint::take(input)? {
        let main = varint::take_i64(input)?;
        let packed = varint::take(input)?;
        let sub = u32::try_from(packed >> 1).unwrap_or(u32::MAX);
        let revision = Revision::new(main, sub);
        list.push(Version {
            revision,
            tombstone: packed & 1 == 1,
        });
    }
    Ok((latest, list))
}

fn take_fixed_i64(input: &mut &[u8]) -> Result<i64, Error> {
    let bytes = varint::take_bytes(input, 8)?;
    let bytes = bytes
        .first_chunk::<8>()
        .ok_or_else(|| Error::corrupt("a number in the index checkpoint is too short"))?;
    Ok(i64::from_le_bytes(*bytes))
}
