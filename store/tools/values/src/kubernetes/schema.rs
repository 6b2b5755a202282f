//! Reads `fields.txt`. A line has an API version with its package, or the name of a message, or a field of the last message.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

pub static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::read(include_str!("fields.txt")));

#[derive(Default)]
pub struct Schema {
    pub packages: HashMap<&'static str, &'static str>,
    pub messages: HashMap<&'static str, BTreeMap<u32, Field>>,
}

pub struct Field {
    /// `None` if JSON has its content in the message around it.
    pub name: Option<&'static str>,
    pub shape: Shape,
    /// A type of protobuf, or the name of a message.
    pub kind: &'static str,
    pub empty: Empty,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    One,
    List,
    Map,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Empty {
    /// A stored zero has a meaning, as in `replicas: 0`.
    Keep,
    Omit,
    /// Like `Keep`, and a missing field is `null`.
    Null,
}

impl Schema {
    fn read(table: &'static str) -> Schema {
        let mut schema = Schema::default();
        let mut message = "";
        for line in table.lines() {
            match Vec::from_iter(line.split_whitespace())[..] {
                [version, package] => schema.packages.extend([(version, package)]),
                [name] => {
                    message = name;
                    schema.messages.entry(name).or_default();
                }
                [number, name, shape, kind, empty] => {
                    let field = Field {
                        name: (name != ".").then_some(name),
                        shape: match shape {
                            "list" => Shape::List,
                            "map" => Shape::Map,
                            _ => Shape::One,
                        },
                        kind,
                        empty: match empty {
                            "omit" => Empty::Omit,
                            "null" => Empty::Null,
                            _ => Empty::Keep,
                        },
                    };
                    schema
                        .messages
                        .entry(message)
                        .or_default()
                        .extend(number.parse::<u32>().map(|number| (number, field)));
                }
                _ => {}
            }
        }
        schema
    }
}
