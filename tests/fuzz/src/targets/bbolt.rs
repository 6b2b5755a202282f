//! bbolt files, and the rows that the offline commands read from them. The parts of the input are pages.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::Hasher;
use std::os::unix::fs::FileExt;

use mainstay_proto::{authpb, mvccpb};
use mainstay_snapshot::bbolt::Error;
use mainstay_snapshot::bbolt::{Db, Form, Input, Writer};
use prost::Message;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::input::{PAGE, from_pages, pages, xor};

type Rows = Vec<(Vec<u8>, Vec<u8>)>;
pub type Buckets = BTreeMap<Vec<u8>, Rows>;

pub fn run(input: &[u8]) -> bool {
    let mut bytes = pages(input).collect::<Vec<_>>().concat();
    toggle_checksums(&mut bytes);
    let file = memory_file(&bytes);
    let copy = || file.try_clone().unwrap();
    let status = mainstay_snapshot::status(copy(), &|_| {});
    let origin = mainstay_snapshot::origin(copy());
    let auth = mainstay_snapshot::auth(copy());
    let Ok(buckets) = read(copy()) else {
        assert!(status.is_err(), "a damaged file has a status");
        return false;
    };
    // Our writer refuses only keys that are too long for bbolt.
    match write(&buckets) {
        Err(Error::TooLarge { .. }) => {}
        written => assert!(read(written.unwrap()).unwrap() == buckets),
    }
    status.is_ok() && origin.is_ok() && auth.is_ok()
}

fn read(file: File) -> Result<Buckets, Error> {
    let file_bytes = Input::open(&file)?.bytes();
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let (mut buckets, mut row_bytes) = (Buckets::new(), 0);
    for bucket in scan.buckets()? {
        let mut rows = Rows::new();
        scan.rows::<Error>(&bucket, |key, value| {
            row_bytes += (key.len() + value.len()) as u64;
            assert!(row_bytes <= file_bytes, "the rows are larger than the file");
            assert!(rows.last().is_none_or(|(last, _)| last.as_slice() < key));
            rows.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
        assert!(buckets.insert(bucket.name, rows).is_none());
    }
    Ok(buckets)
}

pub fn write(buckets: &Buckets) -> Result<File, Error> {
    let mut writer = Writer::new(memory_file(&[]), Form::Plain)?;
    for (name, rows) in buckets {
        let mut bucket = writer.bucket(name);
        for (key, value) in rows {
            bucket.put(key, value)?;
        }
        bucket.finish()?;
    }
    writer.finish()
}

/// Applies [`xor`] to the checksums of the two meta pages.
fn toggle_checksums(bytes: &mut [u8]) {
    for page in bytes.chunks_mut(PAGE).take(2) {
        let mut hash = fnv::FnvHasher::default();
        hash.write(&page[16..72]);
        xor(&mut page[72..80], &hash.finish().to_le_bytes());
    }
}

fn memory_file(bytes: &[u8]) -> File {
    let file = File::from(memfd_create("bbolt", MemfdFlags::CLOEXEC).unwrap());
    file.write_all_at(bytes, 0).unwrap();
    file
}

/// The database of member 1, which has applied entry 3. It has this many keys.
pub fn database(keys: u8, value_bytes: usize) -> Buckets {
    let row = |key: &str, value: &[u8]| (key.as_bytes().to_vec(), value.to_vec());
    let revision = |main: u8| [&i64::from(main).to_be_bytes()[..], b"_", &[0; 8]].concat();
    let put = |number: u8| {
        let record = mvccpb::KeyValue {
            key: vec![b'k', number].into(),
            mod_revision: number.into(),
            value: vec![0; value_bytes].into(),
            ..Default::default()
        };
        (revision(number), record.encode_to_vec())
    };
    let user = authpb::User {
        name: "u".into(),
        roles: vec!["r".into()],
        ..Default::default()
    };
    let role = authpb::Role {
        name: "r".into(),
        key_permission: vec![authpb::Permission {
            key: "k".into(),
            ..Default::default()
        }],
    };
    let one = 1_u64.to_be_bytes();
    let meta = vec![
        row("confState", br#"{"voters":[]}"#),
        row("consistent_index", &3_u64.to_be_bytes()),
        row("finishedCompactRev", &revision(1)),
        row("storageVersion", b"3.7.0"),
        row("term", &one),
    ];
    let buckets = [
        (
            "auth",
            vec![row("authEnabled", &[1]), row("authRevision", &one)],
        ),
        ("authRoles", vec![row("r", &role.encode_to_vec())]),
        ("authUsers", vec![row("u", &user.encode_to_vec())]),
        ("cluster", vec![row("clusterVersion", b"3.7.0")]),
        ("key", (1..=keys).map(put).collect()),
        ("members", vec![row("1", br#"{"id":1,"peerURLs":["a"]}"#)]),
        ("members_removed", vec![row("9", b"removed")]),
        ("meta", meta),
    ];
    buckets
        .map(|(name, rows)| (name.as_bytes().to_vec(), rows))
        .into()
}

/// The bucket `key` is inline, a leaf, a branch with leaves, and a leaf with overflow pages.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |(keys, value_bytes)| {
        let file = write(&database(keys, value_bytes)).unwrap();
        let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        toggle_checksums(&mut bytes);
        from_pages(&bytes)
    };
    [(2, 1), (1, 1100), (4, 1400), (1, 9000)].map(seed).into()
}
