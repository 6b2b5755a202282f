//! Reads YAML like etcd's library: it resolves merge keys, lets a later key replace an earlier one,
//! ignores tags, and ignores everything after the first document.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{DuplicateKeyPolicy, MergeKeyPolicy, UserMessageFormatter};

const MERGE_KEY: &str = "<<";

#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    Null,
    /// A text, a number or a boolean.
    Scalar(String),
    List(Vec<Node>),
    Map(Map),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Map {
    /// etcd reads the keys in this order too. It decides between keys that differ only in case.
    pub entries: BTreeMap<String, Node>,
    /// The written values that another value further down has replaced, with their keys.
    pub replaced: Vec<(String, Node)>,
}

impl Node {
    /// Whether the node sets nothing.
    pub fn is_empty(&self) -> bool {
        match self {
            Node::Null => true,
            Node::Scalar(text) => text.is_empty(),
            Node::List(items) => items.is_empty(),
            Node::Map(map) => map.entries.values().all(Node::is_empty),
        }
    }
}

pub fn parse(bytes: &[u8]) -> Result<Node, String> {
    let options = serde_saphyr::options! {
        // `NodeVisitor` applies etcd's rules to these.
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        merge_keys: MergeKeyPolicy::AsOrdinary,
        // The flag decides whether `no` or `010` is a text, a boolean or a number.
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        allow_numeric_underscores: false,
        // Other lines of the file can contain passwords.
        with_snippet: false,
    };
    // The library's iterator over documents would skip an empty first document.
    let mut first = None;
    let whole_file =
        serde_saphyr::with_deserializer_from_reader_with_options(bytes, options, |document| {
            first = Some(Node::deserialize(document)?);
            Ok(())
        });
    match (first, whole_file) {
        (None, Err(serde_saphyr::Error::IOError { .. })) => {
            Err("the file is not UTF-8; save it as UTF-8".to_owned())
        }
        (None, Err(error)) => Err(error.render_with_formatter(&UserMessageFormatter)),
        (first, _) => Ok(first.unwrap_or(Node::Null)),
    }
}

/// The documents that begin with a line `---` inside the file. An invalid one has no settings to report.
pub fn later_documents(bytes: &[u8]) -> Vec<Node> {
    let text = String::from_utf8_lossy(bytes);
    let later = text.split("\n---").skip(1);
    later
        .filter_map(|text| parse(text.as_bytes()).ok())
        .collect()
}

/// The entries that the value of a merge key adds. In a list, the first mapping has priority.
fn merged_entries(value: Node) -> Option<BTreeMap<String, Node>> {
    let sources = match value {
        Node::List(sources) => sources,
        source => vec![source],
    };
    let mut entries = BTreeMap::new();
    for source in sources.into_iter().rev() {
        let Node::Map(source) = source else {
            return None;
        };
        entries.extend(source.entries);
    }
    Some(entries)
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Node, D::Error> {
        // For etcd, a token such as `12e345` is a text, because no float is so large. The library gives that text only in its error.
        deserializer.deserialize_any(NodeVisitor).or_else(|error| {
            let message = error.to_string();
            let text = message
                .strip_prefix("non-finite float `")
                .and_then(|rest| rest.split_once('`'));
            text.map(|(text, _)| Node::Scalar(text.to_owned()))
                .ok_or(error)
        })
    }
}

struct NodeVisitor;

macro_rules! visit_scalars {
    ($($method:ident: $kind:ty),*) => {$(
        fn $method<E: Error>(self, value: $kind) -> Result<Node, E> {
            Ok(Node::Scalar(value.to_string()))
        }
    )*};
}

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    // A whole number is printed without a fraction or an exponent, so `8e9` is an integer.
    visit_scalars!(
        visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str
    );

    fn visit_unit<E: Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Node, A::Error> {
        let mut map = Map::default();
        let mut written = BTreeSet::new();
        while let Some((key, value)) = access.next_entry()? {
            let Node::Scalar(key) = key else {
                return Err(Error::custom("a key is not a string"));
            };
            let is_merge = key == MERGE_KEY;
            // Unlike in the YAML standard, a merge key also replaces the keys that are above it.
            let entries = if is_merge {
                let not_mappings = || Error::custom("<< needs a mapping or a list of mappings");
                merged_entries(value).ok_or_else(not_mappings)?
            } else {
                BTreeMap::from([(key, value)])
            };
            for (key, value) in entries {
                let earlier = map.entries.get(&key).filter(|_| written.contains(&key));
                if let Some(earlier) = earlier.filter(|earlier| **earlier != value) {
                    map.replaced.push((key.clone(), earlier.clone()));
                }
                if !is_merge {
                    written.insert(key.clone());
                }
                map.entries.insert(key, value);
            }
        }
        Ok(Node::Map(map))
    }
}
