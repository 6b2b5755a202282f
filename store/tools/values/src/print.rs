//! The flags that `get`, `watch` and `history` share, and how one value looks. Notes go to the standard error.

mod difference;
pub mod history;
pub mod keys;
pub mod matches;

use std::ffi::OsString;

use clap::Args;
use mainstay_cli::{Format, Output, text, yaml};
use mainstay_proto::mvccpb::KeyValue;
use serde_json::{Value, json};

use crate::kubernetes::{self, Object};

/// What a command may keep in memory.
const HELD_BYTES_MAX: usize = 256 << 20;
/// The memory of a key or a version, besides its bytes.
const ENTRY_BYTES: usize = 128;

pub const PREFIX_HINT: &str = "--prefix selects all keys that begin with it";

#[derive(Clone, Debug, Args)]
pub struct Keys {
    /// The key.
    #[arg(id = "KEY")]
    key: OsString,
    /// All keys that begin with this one.
    #[arg(long)]
    pub prefix: bool,
}

impl Keys {
    pub fn key(&self) -> &[u8] {
        self.key.as_encoded_bytes()
    }

    /// The message for a command that has found no key.
    pub fn missing(&self) -> String {
        let key = text::line(self.key());
        match self.prefix {
            true => format!("there is no such key below {key}"),
            false => format!("{key} does not exist; {PREFIX_HINT}"),
        }
    }

    /// A restore raises the revision with a write of the empty key.
    pub fn contain(&self, key: &[u8]) -> bool {
        !key.is_empty() && (key == self.key() || (self.prefix && key.starts_with(self.key())))
    }
}

/// What the store records about a value.
#[derive(Clone, Copy)]
struct Metadata {
    lease: i64,
    version: i64,
    create_revision: i64,
}

impl Metadata {
    fn of(kv: &KeyValue) -> Metadata {
        Metadata {
            lease: kv.lease,
            version: kv.version,
            create_revision: kv.create_revision,
        }
    }

    fn add_to(self, record: &mut Value) {
        // etcdctl prints and reads a lease in this form.
        record["lease"] = (self.lease != 0)
            .then(|| format!("{:016x}", self.lease))
            .into();
        record["version"] = self.version.into();
        record["createRevision"] = self.create_revision.into();
    }
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Style {
    #[command(flatten)]
    output: Output,
    /// Shows the data and the annotations of Kubernetes' Secrets.
    #[arg(long)]
    show_secrets: bool,
}

fn is_in(namespace: Option<&str>, key: &[u8]) -> bool {
    namespace.is_none_or(|namespace| {
        match Vec::from_iter(key.rsplit(|byte| *byte == b'/').take(2))[..] {
            [name, b"namespaces"] | [_, name] => name == namespace.as_bytes(),
            _ => false,
        }
    })
}

fn note(key: &[u8], message: &str) {
    eprintln!("note: {}: {}", text::line(key), text::line(message));
}

fn indent(block: &str) -> String {
    block.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Bytes that are not UTF-8 go into the field `<name>Base64`.
pub fn set_bytes(record: &mut Value, name: &str, bytes: &[u8]) {
    match str::from_utf8(bytes) {
        Ok(text) => record[name] = text.into(),
        Err(_) => record[format!("{name}Base64")] = kubernetes::base64(bytes),
    }
}

impl Style {
    fn object(self, key: &[u8], value: &[u8], revision: Option<i64>) -> Option<Object> {
        let mut object = match self.show_secrets {
            true => kubernetes::decode(value)?,
            false => kubernetes::secret::decode_hidden(key, value)?,
        };
        for problem in &object.problems {
            note(key, problem);
        }
        if let Some(revision) = revision {
            object.set_version(revision);
        }
        Some(object)
    }

    fn text(self, key: &[u8], value: &[u8], revision: Option<i64>) -> String {
        self.object(key, value, revision)
            .map_or_else(|| text::block(value), |object| yaml::write(&object.json))
    }

    fn has_records(self) -> bool {
        !self.output.is_text()
    }

    fn record(self, key: &[u8], value: Option<&[u8]>, revision: i64) -> Value {
        let mut record = json!({"revision": revision});
        set_bytes(&mut record, "key", key);
        if let Some(value) = value {
            match self.object(key, value, Some(revision)) {
                Some(object) => record["object"] = object.json,
                None => set_bytes(&mut record, "value", value),
            }
        }
        record
    }

    fn document(self, value: &Value) -> String {
        match self.output.format() {
            Format::Json => text::safe_json(&value.to_string()) + "\n",
            _ => format!("---\n{}", yaml::write(value)),
        }
    }
}
