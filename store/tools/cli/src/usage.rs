//! The report of `mainstay usage` and `kubectl mainstay usage`.

use std::fmt;

use mainstay_client::maintenance::{PrefixUsage, StoreUsage, Usage};

use crate::text::Align::{self, Left, Right};
use crate::text::{line, size, table};

const SHOWN_STORES_MAX: usize = 20;
/// The width of a bar in characters.
const BAR_WIDTH: usize = 12;
/// The columns of both tables: three numbers, a bar, and the rate of writes.
const ALIGNS: &[Align] = &[Right, Right, Right, Left, Right];

/// Shows the usage of a store as a table with bars.
pub struct UsageTable<'a>(pub &'a Usage);

/// What the prefixes that are not listed have together.
fn others(node: &PrefixUsage) -> PrefixUsage {
    let mut rest = node.clone();
    rest.prefix = "(others)".to_owned();
    rest.children.clear();
    for child in &node.children {
        rest.keys = rest.keys.saturating_sub(child.keys);
        rest.bytes = rest.bytes.saturating_sub(child.bytes);
        rest.history_bytes = rest.history_bytes.saturating_sub(child.history_bytes);
        rest.writes_per_second = (rest.writes_per_second - child.writes_per_second).max(0.0);
    }
    rest
}

fn add_rows(node: &PrefixUsage, rows: &mut Vec<Vec<String>>, root: &PrefixUsage, level: usize) {
    let total = root.bytes as f64 + root.history_bytes as f64;
    let sizes = bar(&[
        (node.bytes as f64 / total, '█'),
        (node.history_bytes as f64 / total, '░'),
    ]);
    let writes = bar(&[(node.writes_per_second / root.writes_per_second, '█')]);
    let name = if node.prefix.is_empty() {
        "(all keys)"
    } else {
        &node.prefix
    };
    rows.push(vec![
        node.keys.to_string(),
        size(node.bytes),
        size(node.history_bytes),
        sizes,
        format!("{:.1}", node.writes_per_second),
        writes,
        "  ".repeat(level) + name,
    ]);
    let others = others(node);
    let has_others = !node.children.is_empty() && (others.bytes > 0 || others.history_bytes > 0);
    for child in node.children.iter().chain(has_others.then_some(&others)) {
        add_rows(child, rows, root, level + 1);
    }
}

impl fmt::Display for UsageTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "revision {}: {}",
            self.0.revision,
            size(self.0.store_bytes)
        )?;
        match self.0.quota_bytes {
            Some(quota) => writeln!(f, " of a quota of {}", size(quota))?,
            None => writeln!(f, ", no quota")?,
        }
        let mut rows = vec![titles("HISTORY", "PREFIX")];
        add_rows(&self.0.root, &mut rows, &self.0.root, 0);
        f.write_str(&table(&rows, ALIGNS))?;
        self.write_stores(f)
    }
}

impl UsageTable<'_> {
    fn write_stores(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.stores.is_empty() {
            return Ok(());
        }
        writeln!(f)?;
        let all_writes: f64 = self
            .0
            .stores
            .iter()
            .map(|usage| usage.revisions_per_second)
            .sum();
        let share = |usage: &StoreUsage| {
            (usage.store.bytes as f64 / self.0.store_bytes as f64)
                .max(usage.revisions_per_second / all_writes)
        };
        let mut shown = Vec::from_iter(&self.0.stores);
        if shown.len() > SHOWN_STORES_MAX {
            shown.sort_by(|one, other| share(other).total_cmp(&share(one)));
            shown.truncate(SHOWN_STORES_MAX);
            writeln!(
                f,
                "(the {SHOWN_STORES_MAX} largest or busiest of {} stores)",
                self.0.stores.len()
            )?;
        }
        let mut rows = vec![titles("QUOTA", "STORE")];
        for usage in shown {
            let (store, rate) = (&usage.store, usage.revisions_per_second);
            rows.push(vec![
                store.keys.to_string(),
                size(store.bytes.unsigned_abs()),
                u64::try_from(store.settings.quota_bytes).map_or("none".to_owned(), size),
                bar(&[(store.bytes as f64 / self.0.store_bytes as f64, '█')]),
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

#[test]
fn the_table_has_bars_and_a_row_for_the_other_prefixes() {
    let node = |prefix: &str, bytes, children| {
        let mut node = PrefixUsage::default();
        (node.prefix, node.children) = (prefix.to_owned(), children);
        (node.keys, node.bytes, node.history_bytes) = (bytes / 1024, bytes, 6144);
        node
    };
    let mut usage = Usage::default();
    (usage.revision, usage.store_bytes, usage.quota_bytes) = (7, 12 << 10, Some(2 << 30));
    usage.root = node("", 6144, vec![node("/ä/", 3072, Vec::new())]);
    let expected = r"revision 7: 12.0 KiB of a quota of 2.0 GiB
KEYS     SIZE  HISTORY                WRITES/S                PREFIX
   6  6.0 KiB  6.0 KiB  ██████░░░░░░       0.0                (all keys)
   3  3.0 KiB  6.0 KiB  ███░░░░░░          0.0                  /ä/
   3  3.0 KiB      0 B  ███                0.0                  (others)
";
    assert_eq!(UsageTable(&usage).to_string(), expected);
}
