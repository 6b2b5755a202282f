//! Which prefixes fill a store, and which get its writes. Only Mainstay has this call.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::admin::{self, UsageRequest, admin_client::AdminClient};
use serde::Serialize;

use super::Maintenance;
use crate::calls::CallKind;
use crate::error::Error;
use crate::stores::Store;
use crate::text::Align::{self, Left, Right};
use crate::text::{line, size, table};

const SHOWN_STORES_MAX: usize = 20;
/// The width of a bar in characters.
const BAR_WIDTH: usize = 12;
/// The columns of both tables: three numbers, a bar, and the rate of writes.
const ALIGNS: &[Align] = &[Right, Right, Right, Left, Right];

/// What [`Maintenance::usage`] reports. Start with `UsageOptions::default()`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UsageOptions {
    /// Only keys that begin with this count.
    pub prefix: Bytes,
    /// The byte that ends a level of a key.
    pub separator: Bytes,
    /// The number of levels below the prefix, at most 16.
    pub depth: u32,
    /// A prefix is listed if it has this share of the bytes or of the writes, from 0.1 to 100.
    pub min_percent: f64,
    /// The member counts writes for this time, at most a minute.
    pub sample: Duration,
}

impl Default for UsageOptions {
    fn default() -> UsageOptions {
        UsageOptions {
            prefix: Bytes::new(),
            separator: Bytes::from_static(b"/"),
            depth: 3,
            min_percent: 1.0,
            sample: Duration::from_secs(2),
        }
    }
}

/// The usage of one member's store. `Display` shows it as a table with bars.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Usage {
    pub revision: i64,
    /// The bytes of the whole store that count for the quota.
    pub store_bytes: u64,
    pub quota_bytes: Option<u64>,
    pub root: PrefixUsage,
    /// For a client of the default store: the other stores, the largest first. Their bytes are part of `store_bytes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<StoreUsage>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StoreUsage {
    #[serde(flatten)]
    pub store: Store,
    pub revisions_per_second: f64,
}

/// All numbers include those of `children`, and of the prefixes that are too small to be listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// A prefix or a whole key. Control characters and bytes that are not UTF-8 are escaped.
    pub prefix: String,
    pub keys: u64,
    /// What the quota counts for the newest revisions of the keys.
    pub bytes: u64,
    /// Older revisions and deletions that are not compacted.
    pub history_revisions: u64,
    /// An estimate: each revision counts with the size of the key's last value.
    pub history_bytes: u64,
    pub writes_per_second: f64,
    pub written_bytes_per_second: f64,
    /// The largest first.
    pub children: Vec<PrefixUsage>,
}

impl Maintenance {
    /// The usage of one member's store. With authentication, it needs the role root. The time of the sample is
    /// added to the deadline.
    pub async fn usage(&self, options: &UsageOptions) -> Result<Usage, Error> {
        let send = |channel| {
            let request = UsageRequest {
                prefix: options.prefix.clone(),
                separator: options.separator.clone(),
                depth: options.depth,
                min_percent: options.min_percent,
                sample_milliseconds: u32::try_from(options.sample.as_millis()).unwrap_or(u32::MAX),
            };
            async move { AdminClient::new(channel).usage(request).await }
        };
        let sample = options.sample.min(Duration::from_secs(3600));
        let client = self
            .client
            .clone()
            .with_deadline(self.client.deadline().saturating_add(sample));
        let response = client.call("GetUsage", CallKind::LongRead, send).await?;
        let stores = response.stores.into_iter().map(|usage| StoreUsage {
            store: Store::of(usage.store.unwrap_or_default()),
            revisions_per_second: usage.revisions_per_second,
        });
        let mut stores: Vec<StoreUsage> = stores.collect();
        stores.sort_by_key(|usage| std::cmp::Reverse(usage.store.bytes));
        Ok(Usage {
            stores,
            revision: response.header.map_or(0, |header| header.revision),
            store_bytes: u64::try_from(response.store_bytes).unwrap_or(0),
            quota_bytes: u64::try_from(response.quota_bytes).ok(),
            root: PrefixUsage::of(response.root.unwrap_or_default()),
        })
    }
}

impl PrefixUsage {
    fn of(node: admin::PrefixUsage) -> PrefixUsage {
        PrefixUsage {
            prefix: line(&node.prefix),
            keys: node.keys,
            bytes: node.bytes,
            history_revisions: node.history_revisions,
            history_bytes: node.history_bytes,
            writes_per_second: node.writes_per_second,
            written_bytes_per_second: node.written_bytes_per_second,
            children: node.children.into_iter().map(PrefixUsage::of).collect(),
        }
    }

    /// What the prefixes that are not listed have together.
    fn others(&self) -> PrefixUsage {
        let mut rest = PrefixUsage {
            prefix: "(others)".to_owned(),
            children: Vec::new(),
            ..*self
        };
        for child in &self.children {
            rest.keys = rest.keys.saturating_sub(child.keys);
            rest.bytes = rest.bytes.saturating_sub(child.bytes);
            rest.history_bytes = rest.history_bytes.saturating_sub(child.history_bytes);
            rest.writes_per_second = (rest.writes_per_second - child.writes_per_second).max(0.0);
        }
        rest
    }

    fn add_rows(&self, rows: &mut Vec<Vec<String>>, root: &PrefixUsage, level: usize) {
        let total = root.bytes as f64 + root.history_bytes as f64;
        let sizes = bar(&[
            (self.bytes as f64 / total, '█'),
            (self.history_bytes as f64 / total, '░'),
        ]);
        let writes = bar(&[(self.writes_per_second / root.writes_per_second, '█')]);
        let name = if self.prefix.is_empty() {
            "(all keys)"
        } else {
            &self.prefix
        };
        rows.push(vec![
            self.keys.to_string(),
            size(self.bytes),
            size(self.history_bytes),
            sizes,
            format!("{:.1}", self.writes_per_second),
            writes,
            "  ".repeat(level) + name,
        ]);
        let others = self.others();
        let has_others =
            !self.children.is_empty() && (others.bytes > 0 || others.history_bytes > 0);
        for child in self.children.iter().chain(has_others.then_some(&others)) {
            child.add_rows(rows, root, level + 1);
        }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}: {}", self.revision, size(self.store_bytes))?;
        match self.quota_bytes {
            Some(quota) => writeln!(f, " of a quota of {}", size(quota))?,
            None => writeln!(f, ", no quota")?,
        }
        let mut rows = vec![titles("HISTORY", "PREFIX")];
        self.root.add_rows(&mut rows, &self.root, 0);
        f.write_str(&table(&rows, ALIGNS))?;
        self.write_stores(f)
    }
}

impl Usage {
    fn write_stores(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.stores.is_empty() {
            return Ok(());
        }
        writeln!(f)?;
        let all_writes: f64 = self
            .stores
            .iter()
            .map(|usage| usage.revisions_per_second)
            .sum();
        let share = |usage: &StoreUsage| {
            (usage.store.bytes as f64 / self.store_bytes as f64)
                .max(usage.revisions_per_second / all_writes)
        };
        let mut shown = Vec::from_iter(&self.stores);
        if shown.len() > SHOWN_STORES_MAX {
            shown.sort_by(|one, other| share(other).total_cmp(&share(one)));
            shown.truncate(SHOWN_STORES_MAX);
            writeln!(
                f,
                "(the {SHOWN_STORES_MAX} largest or busiest of {} stores)",
                self.stores.len()
            )?;
        }
        let mut rows = vec![titles("QUOTA", "STORE")];
        for usage in shown {
            let (store, rate) = (&usage.store, usage.revisions_per_second);
            rows.push(vec![
                store.keys.to_string(),
                size(store.bytes.unsigned_abs()),
                u64::try_from(store.settings.quota_bytes).map_or("none".to_owned(), size),
                bar(&[(store.bytes as f64 / self.store_bytes as f64, '█')]),
                format!("{rate:.1}"),
                bar(&[(rate / all_writes, '█')]),
                line(&store.settings.name),
            ]);
        }
        f.write_str(&table(&rows, ALIGNS))
    }
}

fn titles(third: &str, last: &str) -> Vec<String> {
    let titles = ["KEYS", "SIZE", third, "", "WRITES/S", "", last];
    titles.map(str::to_owned).to_vec()
}

/// Each part has its share of the width, and its character.
fn bar(parts: &[(f64, char)]) -> String {
    let (mut cells, mut filled) = (Vec::new(), 0.0);
    for (share, character) in parts {
        filled += share;
        cells.resize(
            ((filled * BAR_WIDTH as f64).round() as usize).min(BAR_WIDTH),
            *character,
        );
    }
    cells.resize(BAR_WIDTH, ' ');
    cells.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_bars_and_shows_keys_as_text() {
        let node = |prefix: &'static [u8], bytes, history_bytes, children| admin::PrefixUsage {
            prefix: prefix.into(),
            keys: bytes / 1024,
            bytes,
            history_bytes,
            children,
            ..admin::PrefixUsage::default()
        };
        let child = node(b"/\xc3\xa4\x1b[2J\n\xff/", 3072, 6144, Vec::new());
        let usage = Usage {
            stores: Vec::new(),
            revision: 7,
            store_bytes: 12 << 10,
            quota_bytes: Some(2 << 30),
            root: PrefixUsage::of(node(b"", 6144, 6144, vec![child])),
        };
        let expected = r"revision 7: 12.0 KiB of a quota of 2.0 GiB
KEYS     SIZE  HISTORY                WRITES/S                PREFIX
   6  6.0 KiB  6.0 KiB  ██████░░░░░░       0.0                (all keys)
   3  3.0 KiB  6.0 KiB  ███░░░░░░          0.0                  /ä\u{1b}[2J\n\xff/
   3  3.0 KiB      0 B  ███                0.0                  (others)
";
        assert_eq!(usage.to_string(), expected);
    }
}
