//! Reads YAML like etcd's library: it resolves merge keys, lets a later key replace an earlier one,
//! ignores tags, and ignores everything after the first document.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserialize, Deserializer, EnumAccess, Error, MapAccess, SeqAccess};
use serde::de::{VariantAccess as _, Visitor};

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
    /// Keys whose written value was replaced by another value further down.
    pub replaced: BTreeSet<String>,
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
    let text = decode(bytes)?;
    check_anchors(&text)?;
    let first = serde_yaml::Deserializer::from_str(&text).next();
    let node = first.map_or(Ok(Node::Null), Node::deserialize);
    node.map_err(|error| error.to_string())
}

/// The file is UTF-8, unless its byte order mark says UTF-16.
fn decode(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
        text.ok_or_else(|| "the file is not valid UTF-16; save it as UTF-8".to_owned())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => match str::from_utf8(rest) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) => {
                let valid = rest.iter().take(error.valid_up_to());
                let line = 1 + valid.filter(|byte| **byte == b'\n').count();
                Err(format!("line {line} is not UTF-8; save the file as UTF-8"))
            }
        },
    }
}

/// After an anchor is defined again, our YAML library confuses it with the next anchor. An alias
/// would then silently get the wrong value.
fn check_anchors(text: &str) -> Result<(), String> {
    let words = text.lines().flat_map(|line| {
        let words = line.split([' ', '\t', ',', '[', ']', '{', '}']);
        words.take_while(|word| !word.starts_with('#'))
    });
    let mut anchors = words.filter(|word| word.starts_with('&'));
    let mut seen = BTreeSet::new();
    let repeated = anchors.find(|anchor| !seen.insert(*anchor));
    match repeated.zip(anchors.next()) {
        Some((anchor, _)) => Err(format!(
            "the anchor {anchor} is defined twice; give each anchor its own name"
        )),
        None => Ok(()),
    }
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
        deserializer.deserialize_any(NodeVisitor)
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
        visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128,
        visit_f64: f64, visit_str: &str
    );

    fn visit_unit<E: Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Node, A::Error> {
        let (_, value) = tagged.variant::<String>()?;
        value.newtype_variant()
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
                if written.contains(&key) && map.entries.get(&key) != Some(&value) {
                    map.replaced.insert(key.clone());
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
