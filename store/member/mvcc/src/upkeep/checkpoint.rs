//! A checkpoint of the index on disk, so that opening the store does not have to read every record.
//!
//! Writes continue while the checkpoint is written, and each key is saved in its current state. The
//! revision of the checkpoint is the store's revision when the checkpoint began. The next start replays
//! the records after that revision, so these records must still exist then. Two rules ensure this:
//!
//! - A checkpoint that is newer than the last flush is not used.
//! - No tombstone after that revision is removed before the next checkpoint (`removal.rs`).
//!
//! A compaction finds its records in the index. So a checkpoint is not used either if it lacks versions whose removal a crash has
//! undone.

use std::{
    fs::{self, File},
    io::{BufReader, BufWriter, Read, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use mainstay_ids::StoreId;

use crate::{
    db::{Db, directory},
    error::Error,
    format::{progress::Progress, schema::DEFAULT_STORE, varint},
    index::{
        self, Index, Latest,
        run::Run,
        tree::{Span, TreeBuilder},
    },
    shared::inner::Inner,
    upkeep::removal,
};

/// First bytes of the file. The last two are the version of the format.
const MAGIC: &[u8; 10] = b"MVCCINDX02";
/// A block of the file ends after this many bytes. The index lock is held for one block at a time.
const BLOCK_BYTES: usize = 64 << 10;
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
    /// The records that were removed when the checkpoint was written.
    pub removed: Progress,
}

/// A run of versions in the index. A run keeps its number while a checkpoint is written, because nothing is pruned meanwhile.
#[derive(Default)]
struct RunPosition {
    key: Vec<u8>,
    number: usize,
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
    let from = inner.revision();
    let mut file = NewFile::create(database, &inner.db, from)?;
    file.put_keys(|first| encode_block(&inner.shared.read().index, first))?;
    let (newest, forgotten_through) = {
        let shared = inner.shared.read();
        (shared.newest_indexed.main, shared.index.forgotten_through())
    };
    file.end(newest, forgotten_through, removal::progress(&inner.db)?)?;
    // A flush for each checkpoint of each store would make many tiny files. Without one, a crash costs the next start a
    // read of all records of this store. The close of a store can interrupt a removal, of which the progress row says nothing.
    if inner.db.prefix.store() == DEFAULT_STORE || inner.compactor.stopped() {
        inner.db.flush()?;
    }
    file.rename().map(|()| from)
}

/// Like [`write`], for a store that was loaded up to this revision, and is not open yet.
pub(crate) fn write_loaded(
    index: &Index,
    db: &Db,
    database: &Path,
    revision: i64,
) -> Result<(), Error> {
    let mut file = NewFile::create(database, db, revision)?;
    file.put_keys(|first| encode_block(index, first))?;
    file.end(revision, index.forgotten_through(), removal::progress(db)?)?;
    file.rename()
}

struct NewFile {
    out: BufWriter<File>,
    target: PathBuf,
    temporary: PathBuf,
}

impl NewFile {
    fn create(database: &Path, db: &Db, from: i64) -> Result<NewFile, Error> {
        let target = path(database);
        let temporary = target.with_extension(directory::INDEX_NEW);
        let mut out = BufWriter::new(File::create(&temporary)?);
        out.write_all(MAGIC)?;
        let mut head = from.to_le_bytes().to_vec();
        head.extend_from_slice(&db.identity()?);
        put_block(&mut out, &head)?;
        Ok(NewFile {
            out,
            target,
            temporary,
        })
    }

    fn put_keys(
        &mut self,
        encode: impl Fn(&RunPosition) -> (Vec<u8>, Option<RunPosition>),
    ) -> Result<(), Error> {
        let mut next = Some(RunPosition::default());
        while let Some(first) = next {
            let block;
            (block, next) = encode(&first);
            if !block.is_empty() {
                put_block(&mut self.out, &block)?;
            }
        }
        // An empty block ends the keys.
        put_block(&mut self.out, &[])
    }

    fn end(&mut self, newest: i64, forgotten_through: i64, removed: Progress) -> Result<(), Error> {
        let mut tail = [newest, forgotten_through].map(i64::to_le_bytes).concat();
        tail.extend(removed.encode());
        put_block(&mut self.out, &tail)?;
        self.out.flush()?;
        Ok(self.out.get_ref().sync_all()?)
    }

    fn rename(self) -> Result<(), Error> {
        fs::rename(&self.temporary, &self.target)?;
        self.target.parent().map_or(Ok(()), directory::sync_dir)
    }
}

/// Encodes a block that begins with the run `first`. Also returns where the next block begins.
fn encode_block(index: &Index, first: &RunPosition) -> (Vec<u8>, Option<RunPosition>) {
    let (mut block, mut previous_key, mut next) = (Vec::new(), Vec::new(), None);
    let span = Span {
        from: &first.key,
        end: None,
    };
    index.tree.walk_where(span, &|_| true, |slot| {
        let key = slot.key();
        let first_number = if key == first.key { first.number } else { 0 };
        for (number, run) in (first_number..).zip(slot.history().runs(first_number)) {
            if block.len() >= BLOCK_BYTES {
                let key = key.to_vec();
                next = Some(RunPosition { key, number });
                return ControlFlow::Break(());
            }
            encode(&mut block, &previous_key, key, run);
            key.clone_into(&mut previous_key);
        }
        ControlFlow::Continue(())
    });
    (block, next)
}

/// Encodes a key without the prefix that it shares with the previous key of its block, and a run of its versions.
fn encode(out: &mut Vec<u8>, previous_key: &[u8], key: &[u8], run: Run<'_>) {
    let latest = run.newest;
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
    varint::put(out, run.older.len() as u64);
    out.extend_from_slice(run.older);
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

/// Reads the checkpoint of `database`, if there is one. It forgets the older versions that
/// exceed `version_bytes_max`.
pub(crate) fn read(
    database: &Path,
    identity: &[u8],
    version_bytes_max: u64,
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
    let (mut tree, mut is_full) = (TreeBuilder::default(), false);
    loop {
        let block = take_block(&mut file)?;
        if block.is_empty() {
            break;
        }
        let mut input = block.as_slice();
        let mut key = Vec::new();
        while !input.is_empty() {
            let run = decode(&mut input, &mut key)?;
            if tree.last_key() > Some(&key) {
                return Err(Error::corrupt(
                    "the keys of the index checkpoint are out of order",
                ));
            }
            is_full |= index::allocated(tree.version_bytes_with(&key, run)) > version_bytes_max;
            match is_full {
                true => tree.push_only(&key, run),
                false => tree.push(&key, run),
            }
        }
    }
    let tail = take_block(&mut file)?;
    let mut tail = tail.as_slice();
    let (to, forgotten_through) = (take_fixed_i64(&mut tail)?, take_fixed_i64(&mut tail)?);
    Ok(Some(Checkpoint {
        index: Index::new(tree.finish(), if is_full { to } else { forgotten_through }),
        from,
        to,
        removed: Progress::decode(Some(tail))?,
    }))
}

fn decode<'a>(input: &mut &'a [u8], key: &mut Vec<u8>) -> Result<Run<'a>, Error> {
    let prefix_len = usize::try_from(varint::take(input)?).unwrap_or(usize::MAX);
    let suffix_len = usize::try_from(varint::take(input)?).unwrap_or(usize::MAX);
    if prefix_len > key.len() {
        return Err(Error::corrupt(
            "a key of the index checkpoint has an invalid prefix length",
        ));
    }
    key.truncate(prefix_len);
    key.extend_from_slice(varint::take_bytes(input, suffix_len)?);
    let newest = Latest {
        main: varint::take_i64(input)?,
        create: varint::take_i64(input)?,
        version: varint::take_i64(input)?,
        lease: varint::take(input)? as i64,
        sub: varint::take_u32(input)?,
        value_len: varint::take_u32(input)?,
        record_count: varint::take_u32(input)?,
    };
    let older_len = usize::try_from(varint::take(input)?).unwrap_or(usize::MAX);
    let older = varint::take_bytes(input, older_len)?;
    Ok(Run { newest, older })
}

fn take_fixed_i64(input: &mut &[u8]) -> Result<i64, Error> {
    let bytes = varint::take_bytes(input, 8)?;
    let bytes = bytes
        .first_chunk::<8>()
        .ok_or_else(|| Error::corrupt("a number in the index checkpoint is too short"))?;
    Ok(i64::from_le_bytes(*bytes))
}
