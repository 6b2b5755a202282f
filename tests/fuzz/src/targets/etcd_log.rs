//! etcd's log, and the conversion of its entries. Each part of the input is a record: one byte for the
//! type, then the data. The target adds lengths and checksums.

use std::fs::{self, File};
use std::path::Path;
use std::sync::LazyLock;

use mainstay_proto::etcdserverpb as pb;
use mainstay_snapshot::{EtcdFiles, EtcdMigration, LogEntry, read_log_tail};
use prost::Message;
use prost::encoding::{bytes, message, uint64};

use super::bbolt;
use crate::input::{join, parts};

const METADATA: u8 = 1;
const ENTRY: u8 = 2;
const HARD_STATE: u8 = 3;
const CHECKSUM: u8 = 4;
const SNAPSHOT: u8 = 5;
/// Not a record: the data goes into the file unchanged.
const RAW: u8 = 6;
/// Not a record: the next file starts.
const NEXT_FILE: u8 = 7;
const FILES_MAX: usize = 4;

/// The last entry that `DATABASE` contains.
const APPLIED: u64 = 3;
static DATABASE: LazyLock<File> = LazyLock::new(|| bbolt::write(&bbolt::database(0, 0)).unwrap());

pub fn run(input: &[u8]) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let files = files(input);
    for (sequence, bytes) in files.iter().enumerate() {
        write(dir.path(), sequence, bytes);
    }
    let Ok(tail) = read_log_tail(dir.path(), APPLIED) else {
        return false;
    };
    let indexes = tail.entries.iter().map(|entry| entry.index);
    assert!(indexes.eq((APPLIED + 1..).take(tail.entries.len())));
    let migration = EtcdFiles::open(&DATABASE, dir.path(), dir.path())
        .and_then(|files| EtcdMigration::read(&files, 1));
    if let Ok(migration) = &migration {
        let converted = migration.entries.iter().map(|new| (new.term, new.index));
        assert!(converted.eq(tail.entries.iter().map(|old| (old.term, old.index))));
    }
    // A power cut can end the last file anywhere.
    let (sequence, last) = (files.len() - 1, &files[files.len() - 1]);
    let length = crc32c::crc32c(input) as usize % (last.len() + 1);
    write(dir.path(), sequence, &last[..length]);
    read_log_tail(dir.path(), APPLIED).expect("the whole log was valid");
    migration.is_ok()
}

fn write(dir: &Path, sequence: usize, bytes: &[u8]) {
    let path = dir.join(format!("{sequence:016x}-{:016x}.wal", 0));
    // ext4 would flush a file that is truncated and written again.
    let _ = fs::remove_file(&path);
    fs::write(path, bytes).unwrap();
}

fn files(input: &[u8]) -> Vec<Vec<u8>> {
    let (mut files, mut file, mut checksum) = (Vec::new(), Vec::new(), 0);
    for part in parts(input) {
        match part {
            [] => {}
            [RAW, data @ ..] => file.extend(data),
            [NEXT_FILE, ..] if files.len() < FILES_MAX => files.push(std::mem::take(&mut file)),
            [kind, data @ ..] => {
                checksum = crc32c::crc32c_append(checksum, data);
                let mut record = numbers(&[(*kind).into(), checksum.into()]);
                bytes::encode(3, &data.to_vec(), &mut record);
                let padding = record.len().next_multiple_of(8) - record.len();
                let mut head = (record.len() as u64).to_le_bytes();
                head[7] = if padding > 0 { 0x80 | padding as u8 } else { 0 };
                file.extend([&head[..], &record, &[0; 8][..padding]].concat());
            }
        }
    }
    files.push(file);
    files
}

/// A message whose fields 1, 2 and so on are these numbers.
fn numbers(values: &[u64]) -> Vec<u8> {
    let mut message = Vec::new();
    for (tag, value) in (1..).zip(values) {
        uint64::encode(tag, value, &mut message);
    }
    message
}

/// etcd's `InternalRaftRequest`, with a header and the request in field `tag`.
fn request(tag: u32, request: &impl Message) -> (i32, Vec<u8>) {
    let mut data = Vec::new();
    bytes::encode(100, &b"\x12\x01u\x18\x02".to_vec(), &mut data);
    message::encode(tag, request, &mut data);
    (0, data)
}

/// etcd's `ConfChange` for member 2.
fn change(kind: u64, context: &str) -> (i32, Vec<u8>) {
    let mut data = numbers(&[0, kind, 2]);
    bytes::encode(4, &context.as_bytes().to_vec(), &mut data);
    (1, data)
}

fn log(entries: Vec<(i32, Vec<u8>)>) -> Vec<u8> {
    let record = |kind: u8, data: &[u8]| [&[kind], data].concat();
    let mut records = vec![
        record(CHECKSUM, &[]),
        record(METADATA, &numbers(&[1, 7])),
        record(SNAPSHOT, &numbers(&[APPLIED, 1])),
        record(NEXT_FILE, &[]),
        record(CHECKSUM, &[]),
    ];
    for (index, (kind, data)) in (APPLIED + 1..).zip(entries) {
        let entry = LogEntry {
            kind,
            term: 2,
            index,
            data: data.into(),
        };
        records.push(record(ENTRY, &entry.encode_to_vec()));
    }
    records.push(record(HARD_STATE, &numbers(&[2, 1, APPLIED + 1])));
    records.push(record(RAW, &[0; 16]));
    join(&records)
}

pub fn seeds() -> Vec<Vec<u8>> {
    let put = pb::PutRequest {
        key: "k".into(),
        value: "v".into(),
        ..Default::default()
    };
    let txn = pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put.clone())),
        }],
        ..Default::default()
    };
    let user = pb::AuthUserAddRequest {
        name: "u".into(),
        hashed_password: "aGFzaA==".into(),
        ..Default::default()
    };
    let lease = pb::LeaseGrantRequest { ttl: 5, id: 1 };
    vec![
        log(vec![request(4, &put), request(6, &txn)]),
        log(vec![
            request(8, &lease),
            request(1100, &user),
            request(1000, &()),
        ]),
        log(vec![
            change(3, r#"{"id":2,"peerURLs":["b"],"isLearner":true}"#),
            change(0, r#"{"id":2,"isPromote":true}"#),
            change(2, r#"{"id":2,"peerURLs":["c"]}"#),
            change(1, ""),
        ]),
    ]
}
