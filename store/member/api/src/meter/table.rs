//! The sums of one sample. A full table folds its lighter rows, so totals stay exact, and a late heavy client still appears.

use std::collections::HashMap;
use std::net::IpAddr;

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_proto::admin::{Load, LoadRow};

use super::NAME_BYTES_MAX;

const ROWS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Caller {
    pub store: StoreId,
    pub user: Bytes,
    pub address: Option<IpAddr>,
    pub call: &'static str,
}

/// Without a prefix, it stands for all that are too light to have a row.
type Key = (Caller, Option<Vec<u8>>);

pub struct Table {
    depth: usize,
    rows: HashMap<Key, Load>,
    others: Load,
}

fn prefix(key: &[u8], depth: usize) -> Vec<u8> {
    let ends = key
        .iter()
        .take(NAME_BYTES_MAX)
        .zip(1..)
        .skip(1)
        .filter(|(byte, _)| **byte == b'/');
    let length = ends.take(depth).last().map_or(0, |(_, length)| length);
    key.get(..length).unwrap_or_default().to_vec()
}

impl Table {
    pub fn new(depth: usize) -> Table {
        Table {
            depth,
            rows: HashMap::new(),
            others: Load::default(),
        }
    }

    pub fn add(&mut self, caller: &Caller, key: &[u8], load: Load) {
        *self
            .rows
            .entry((caller.clone(), Some(prefix(key, self.depth))))
            .or_default() += load;
        if self.rows.len() >= ROWS_MAX {
            // A heavy client may have only light prefixes.
            for ((caller, _), load) in self.keep_heaviest(ROWS_MAX / 4) {
                *self.rows.entry((caller, None)).or_default() += load;
            }
            for (_, load) in self.keep_heaviest(ROWS_MAX / 2) {
                self.others += load;
            }
        }
    }

    /// Returns the other rows.
    fn keep_heaviest(&mut self, count: usize) -> Vec<(Key, Load)> {
        let mut rows = Vec::from_iter(self.rows.drain());
        rows.sort_unstable_by_key(|(_, load)| load.weight());
        self.rows
            .extend(rows.drain(rows.len().saturating_sub(count)..));
        rows
    }

    pub fn rows(&self, store_names: &HashMap<StoreId, String>) -> Vec<LoadRow> {
        let rows = self.rows.iter().map(|((caller, prefix), load)| LoadRow {
            store: store_names.get(&caller.store).cloned().unwrap_or_default(),
            user: String::from_utf8_lossy(&caller.user).into_owned(),
            address: caller
                .address
                .map_or(String::new(), |address| address.to_canonical().to_string()),
            call: caller.call.to_owned(),
            prefix: prefix.clone().map(Bytes::from),
            load: Some(*load),
        });
        let others = (self.others != Load::default()).then(|| LoadRow {
            load: Some(self.others),
            ..LoadRow::default()
        });
        rows.chain(others).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_a_slash() {
        for (key, depth, expected) in [
            ("/a/b/c/d", 2, "/a/b/"),
            ("a/b", 2, "a/"),
            ("/a", 2, ""),
            ("a/b", 0, ""),
        ] {
            assert_eq!(prefix(key.as_bytes(), depth), expected.as_bytes());
        }
    }

    #[test]
    fn a_late_heavy_client_with_many_prefixes_is_first_and_no_call_is_lost() {
        let mut table = Table::new(1);
        for number in 0..20_000 {
            let user = if number > 10_000 && number % 5 == 0 {
                "heavy".to_owned()
            } else {
                number.to_string()
            };
            let caller = Caller {
                store: StoreId(0),
                user: user.into(),
                address: None,
                call: "Range",
            };
            table.add(
                &caller,
                format!("{number}/k").as_bytes(),
                Load {
                    calls: 1,
                    ..Load::default()
                },
            );
        }
        let rows = table.rows(&HashMap::new());
        let calls = |row: &LoadRow| row.load.unwrap().calls;
        assert!(rows.len() <= ROWS_MAX);
        assert_eq!(rows.iter().map(calls).sum::<u64>(), 20_000);
        assert_eq!(
            rows.iter()
                .filter(|row| !row.call.is_empty())
                .max_by_key(|row| calls(row))
                .unwrap()
                .user,
            "heavy"
        );
    }
}
