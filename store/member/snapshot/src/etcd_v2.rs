//! Finds the keys of etcd's v2 API in a data directory, so that an import does not drop them
//! unasked. They are not in the database: etcd up to 3.5 keeps them in its `.snap` files and its log.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use crate::Error;
use crate::etcd_log::for_each_entry;
use crate::etcd_snap::Snap;

/// The keys of clients are below this path. etcd keeps its members below `/0`.
const KEYS: &str = "/1";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    pub path: String,
    #[prost(string, tag = "4")]
    pub value: String,
    #[prost(bool, tag = "5")]
    is_directory: bool,
    #[prost(string, tag = "6")]
    expected_value: String,
    #[prost(uint64, tag = "7")]
    expected_index: u64,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
}

impl Request {
    /// `None` if the entry has no request of the v2 API.
    pub fn of(entry: Bytes) -> Option<Request> {
        let direct = Request::decode(entry.clone()).ok();
        let direct = direct.filter(|request| !request.path.is_empty());
        direct.or_else(|| Wrapped::decode(entry).ok()?.v2)
    }
}

/// etcd's `InternalRaftRequest`. A log has v2 requests with and without it.
#[derive(Clone, PartialEq, Message)]
struct Wrapped {
    #[prost(message, tag = "2")]
    v2: Option<Request>,
}

/// Fails unless these directories are known to have no keys of the v2 API.
pub fn check_no_v2_keys(snap_dir: &Path, log_dir: &Path) -> Result<(), Error> {
    let keys = keys(snap_dir, log_dir).map_err(|error| Error::V2KeysUnknown(Box::new(error)))?;
    let count = keys.len();
    match keys.into_iter().next() {
        Some(first) => Err(Error::V2Keys { count, first }),
        None => Ok(()),
    }
}

/// The log does not say whether a key has expired, or a conditional delete has succeeded. In doubt, the key counts.
fn keys(snap_dir: &Path, log_dir: &Path) -> Result<BTreeSet<String>, Error> {
    let mut keys = BTreeSet::new();
    let paths = fs::read_dir(snap_dir)?.flatten().map(|entry| entry.path());
    // A name consists of term and index with a fixed width, so the newest file has the last name.
    let newest = paths
        .filter(|path| path.extension().is_some_and(|it| it == "snap"))
        .max();
    if let Some(path) = newest {
        let stored = Snap::read(&path)?.keys()?;
        keys.extend(
            stored
                .keys()
                .filter_map(|path| client_key(path))
                .map(str::to_owned),
        );
    }
    // Entries that the file already contains do no harm: the last request for a key decides.
    for_each_entry(log_dir, |entry| {
        if entry.kind == 0 {
            apply(&mut keys, entry.data);
        }
    })?;
    Ok(keys)
}

fn client_key(path: &str) -> Option<&str> {
    path.strip_prefix(KEYS).filter(|key| key.starts_with('/'))
}

fn apply(keys: &mut BTreeSet<String>, entry: Bytes) {
    let request = Request::of(entry).unwrap_or_default();
    let Some(key) = client_key(&request.path) else {
        return;
    };
    match request.method.as_str() {
        "PUT" | "POST" if !request.is_directory => {
            keys.insert(key.to_owned());
        }
        "DELETE" if request.expected_value.is_empty() && request.expected_index == 0 => {
            keys.remove(key);
            if !request.is_recursive {
                return;
            }
            // `0` is the character after `/`.
            let below = keys.range(format!("{key}/")..format!("{key}0"));
            for below in below.cloned().collect::<Vec<_>>() {
                keys.remove(&below);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_the_newest_snap_file_without_the_members() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, children: &str| {
            let json = format!(
                r#"{{"Root":{{"Path":"/","Children":{{
                "0":{{"Path":"/0","Children":{{"version":{{"Path":"/0/version","Children":null}}}}}},
                "1":{{"Path":"/1","Children":{{{children}}}}}}}}},"CurrentIndex":7}}"#
            );
            fs::write(dir.path().join(name), Snap::file(json)).unwrap();
            check_no_v2_keys(dir.path(), dir.path())
                .err()
                .map(|error| error.to_string())
        };
        assert_eq!(write("01-01.snap", ""), None);
        let flannel = r#""a":{"Path":"/1/a","Children":{"b":{"Path":"/1/a/b","Children":null}}}"#;
        let error = write("01-02.snap", flannel).unwrap();
        assert!(error.contains(r#"found 1, such as "/a/b""#), "{error}");
        assert_eq!(write("02-03.snap", ""), None);
        assert!(write("02-04.snap", "x").unwrap().contains("cannot tell"));
    }

    #[test]
    fn requests_of_the_log_add_and_remove_keys() {
        let mut keys = BTreeSet::new();
        for (method, path, is_wrapped) in [
            ("PUT", "/0/members/1/attributes", false),
            ("PUT", "/1/a/b", false),
            ("PUT", "/1/ab", true),
            ("POST", "/1/queue", false),
            ("QGET", "/1/read", false),
            ("DELETE", "/1/a", false),
            ("PUT", "/1/full/key", false),
            ("DELETE", "/1/full", false),
            ("DELETE", "/1/ab", false),
        ] {
            let (method, path) = (method.to_owned(), path.to_owned());
            let request = Request {
                is_recursive: path == "/1/a",
                expected_index: u64::from(path == "/1/ab"),
                method,
                path,
                ..Request::default()
            };
            let entry = if is_wrapped {
                Wrapped { v2: Some(request) }.encode_to_vec()
            } else {
                request.encode_to_vec()
            };
            apply(&mut keys, entry.into());
        }
        // A put of the v3 API.
        apply(&mut keys, Bytes::from_static(b"\x08\x09\x22\x03\x0a\x01k"));
        assert_eq!(Vec::from_iter(keys), ["/ab", "/full/key", "/queue"]);
    }
}
