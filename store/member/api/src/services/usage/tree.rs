//! Sums keys up by their prefixes. Keys arrive in order, so only the prefixes of the last key are still open.
//! Small prefixes are dropped early, so the memory does not grow with the number of keys.

use bytes::Bytes;
use mainstay_proto::admin::PrefixUsage;

/// A prefix in a response is cut after this many bytes.
const PREFIX_BYTES_MAX: usize = 256;

#[derive(Clone, Copy)]
pub struct Shape {
    pub separator: u8,
    pub depth: usize,
    /// A prefix is listed if it has this part of all bytes or of all writes.
    pub min_share: f64,
}

pub struct Tree {
    shape: Shape,
    /// The sums of all keys so far, and the finished prefixes of the first level.
    root: PrefixUsage,
    root_bytes: usize,
    last_key: Vec<u8>,
    /// The prefixes of `last_key` with their lengths, shortest first.
    open: Vec<(usize, PrefixUsage)>,
}

impl Tree {
    pub fn new(prefix: &[u8], shape: Shape) -> Tree {
        Tree {
            shape,
            root: PrefixUsage {
                prefix: name(prefix, prefix.len()),
                ..PrefixUsage::default()
            },
            root_bytes: prefix.len(),
            last_key: Vec::new(),
            open: Vec::new(),
        }
    }

    pub fn add(&mut self, key: &[u8], usage: &PrefixUsage) {
        let (mut level, mut length) = (0, self.root_bytes);
        while level < self.shape.depth && length < key.len() {
            // A separator at the beginning of a level belongs to it: `/registry/` is one level.
            let rest = key.get(length + 1..).unwrap_or_default();
            let separator = rest.iter().position(|byte| *byte == self.shape.separator);
            length = separator.map_or(key.len(), |at| length + at + 2);
            let is_open = self
                .open
                .get(level)
                .is_some_and(|(open, _)| *open == length);
            if !is_open || key.get(..length) != self.last_key.get(..length) {
                self.close_from(level);
                self.open.push((length, PrefixUsage::default()));
            }
            level += 1;
        }
        self.close_from(level);
        let open = self.open.iter_mut().map(|(_, node)| node);
        open.chain([&mut self.root])
            .for_each(|node| add(node, usage));
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
    }

    pub fn finish(mut self) -> PrefixUsage {
        self.close_from(0);
        let is_listed = self.threshold();
        prune(&mut self.root, &is_listed);
        self.root
    }

    fn close_from(&mut self, level: usize) {
        while self.open.len() > level
            && let Some((length, mut node)) = self.open.pop()
        {
            // The sums only grow, so a prefix that is too small now is also too small at the end.
            if self.threshold()(&node) {
                node.prefix = name(&self.last_key, length);
                let parent = self
                    .open
                    .last_mut()
                    .map_or(&mut self.root, |(_, parent)| parent);
                parent.children.push(node);
            }
        }
    }

    fn threshold(&self) -> impl Fn(&PrefixUsage) -> bool + use<> {
        let bytes = size(&self.root) as f64 * self.shape.min_share;
        let writes = self.root.writes_per_second * self.shape.min_share;
        move |node| size(node) as f64 >= bytes || (writes > 0.0 && node.writes_per_second >= writes)
    }
}

fn name(key: &[u8], length: usize) -> Bytes {
    Bytes::copy_from_slice(key.get(..length.min(PREFIX_BYTES_MAX)).unwrap_or_default())
}

fn size(node: &PrefixUsage) -> u64 {
    node.bytes + node.history_bytes
}

fn add(sum: &mut PrefixUsage, usage: &PrefixUsage) {
    sum.keys += usage.keys;
    sum.bytes += usage.bytes;
    sum.history_revisions += usage.history_revisions;
    sum.history_bytes += usage.history_bytes;
    sum.writes_per_second += usage.writes_per_second;
    sum.written_bytes_per_second += usage.written_bytes_per_second;
}

fn prune(node: &mut PrefixUsage, is_listed: &impl Fn(&PrefixUsage) -> bool) {
    node.children.retain(is_listed);
    node.children
        .sort_by_key(|child| std::cmp::Reverse(size(child)));
    node.children
        .iter_mut()
        .for_each(|child| prune(child, is_listed));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each key has its bytes and its writes. The result has `prefix=bytes`, with the children in brackets.
    fn tree(prefix: &str, depth: usize, keys: &[(&str, u64, f64)]) -> String {
        let shape = Shape {
            separator: b'/',
            depth,
            min_share: 0.1,
        };
        let mut tree = Tree::new(prefix.as_bytes(), shape);
        for (key, bytes, writes) in keys {
            let usage = PrefixUsage {
                keys: 1,
                bytes: *bytes,
                writes_per_second: *writes,
                ..PrefixUsage::default()
            };
            tree.add(key.as_bytes(), &usage);
        }
        text(&tree.finish())
    }

    fn text(node: &PrefixUsage) -> String {
        let children: Vec<_> = node.children.iter().map(text).collect();
        let name = String::from_utf8_lossy(&node.prefix);
        format!("{name}={}({})", node.bytes, children.join(" ")).replace("()", "")
    }

    #[test]
    fn keys_are_summed_by_levels() {
        let keys = [
            ("/r/a", 10, 0.0),
            ("/r/a/", 11, 0.0),
            ("/r/a/x/1", 12, 0.0),
            ("/r/ab", 13, 0.0),
            ("/s/ab", 14, 0.0),
        ];
        assert_eq!(tree("", 1, &keys), "=60(/r/=46 /s/=14)");
        assert_eq!(
            tree("", 3, &keys),
            "=60(/r/=46(/r/a/=23(/r/a/x/=12) /r/ab=13 /r/a=10) /s/=14(/s/ab=14))"
        );
        assert_eq!(
            tree("/r", 1, &keys[..4]),
            "/r=46(/r/a/=23 /r/ab=13 /r/a=10)"
        );
        assert_eq!(tree("", 3, &[]), "=0");
    }

    #[test]
    fn a_small_prefix_is_listed_only_if_it_gets_many_writes() {
        let keys = [
            ("a/1", 1, 0.0),
            ("b/1", 1, 5.0),
            ("c/1", 100, 1.0),
            ("d/1", 1, 0.1),
        ];
        assert_eq!(tree("", 1, &keys), "=103(c/=100 b/=1)");
    }
}
