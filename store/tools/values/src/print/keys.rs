//! The output of `get`, from any source.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Result, ensure};
use clap::Args;
use mainstay_cli::{OUTPUT_FLAGS, text};
use mainstay_proto::mvccpb::KeyValue;
use serde_json::json;

use super::{HELD_BYTES_MAX, Keys, Metadata, Style, indent, is_in, note};
use crate::kubernetes::{self, manifest, secret};

/// The flags that exclude `--manifest`.
const PARTIAL: [&str; 4] = ["keys_only", "count_only", "print_value_only", "limit"];
pub(super) const TOO_MUCH: &str = "the keys have more than 256 MiB; give a longer prefix";

#[derive(Clone, Debug, Args)]
pub struct GetFlags {
    #[command(flatten)]
    pub keys: Keys,
    /// Only this namespace of Kubernetes, and its objects.
    #[arg(long, short, value_name = "NAME", requires = "prefix")]
    namespace: Option<String>,
    /// Prints no values.
    #[arg(long)]
    keys_only: bool,
    /// Prints only the number of keys.
    #[arg(long, conflicts_with_all = ["keys_only", "limit"])]
    pub count_only: bool,
    /// Prints no keys. Into a pipe, it gives the exact bytes of each value and a line break, like etcdctl.
    #[arg(long, conflicts_with_all = ["keys_only", "count_only"], conflicts_with_all = OUTPUT_FLAGS)]
    print_value_only: bool,
    /// Prints at most this many keys. 0 means no limit.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    #[command(flatten)]
    style: Style,
    /// Prints objects of Kubernetes for `kubectl create --filename -`.
    #[arg(long, conflicts_with_all = PARTIAL)]
    manifest: bool,
    /// Leaves out the objects that cannot be decoded completely.
    #[arg(long, requires = "manifest", conflicts_with_all = PARTIAL)]
    skip_unreadable: bool,
}

impl GetFlags {
    pub(super) fn shows_values(&self) -> bool {
        !self.keys_only && !self.count_only
    }

    /// Whether a read without values is enough. Such a read may lack the leases, which JSON and YAML show.
    pub fn needs_only_keys(&self) -> bool {
        self.count_only || (self.keys_only && !self.style.has_records())
    }

    /// Whether the number of all keys in the range is the whole answer.
    pub fn needs_only_count(&self) -> bool {
        self.count_only && self.namespace.is_none()
    }

    pub fn wants(&self, key: &[u8]) -> bool {
        // `/team-1` and `/team-10` are two control planes.
        let ends_at_slash = || {
            self.keys.key().ends_with(b"/")
                || key
                    .get(self.keys.key().len())
                    .is_none_or(|next| *next == b'/')
        };
        let is_one_plane = !self.manifest
            || self.keys.key().iter().skip(1).any(|byte| *byte == b'/')
            || ends_at_slash();
        is_one_plane && self.keys.contain(key) && is_in(self.namespace.as_deref(), key)
    }
}

/// A manifest is printed whole or not at all.
#[derive(Default)]
struct Manifest {
    by_rank: BTreeMap<usize, String>,
    left_out: BTreeMap<String, usize>,
    unreadable: usize,
}

pub struct Printer<'a, W> {
    flags: &'a GetFlags,
    out: W,
    is_terminal: bool,
    count: usize,
    manifest: Manifest,
}

impl<'a, W: Write> Printer<'a, W> {
    pub fn new(flags: &'a GetFlags, out: W, is_terminal: bool) -> Printer<'a, W> {
        Printer {
            flags,
            out,
            is_terminal,
            count: 0,
            manifest: Manifest::default(),
        }
    }

    /// Whether `--limit` is reached.
    pub fn is_full(&self) -> bool {
        (self.flags.limit).is_some_and(|limit| limit > 0 && self.count >= limit)
    }

    /// See [`GetFlags::needs_only_count`].
    pub fn set_count(&mut self, count: usize) {
        self.count = count;
    }

    pub fn add(&mut self, kv: &KeyValue) -> Result<()> {
        let GetFlags {
            keys,
            style,
            keys_only,
            ..
        } = self.flags;
        if self.is_full() || !self.flags.wants(&kv.key) {
            return Ok(());
        }
        self.count += 1;
        let value = || style.text(&kv.key, &kv.value, Some(kv.mod_revision));
        let shown = if self.flags.manifest {
            return self.add_object(kv);
        } else if self.flags.count_only {
            return Ok(());
        } else if self.flags.print_value_only && !self.is_terminal {
            self.add_bytes(kv)?;
            "\n".to_owned()
        } else if style.has_records() {
            let mut record =
                style.record(&kv.key, (!keys_only).then_some(&kv.value), kv.mod_revision);
            Metadata::of(kv).add_to(&mut record);
            style.document(
                record
                    .get("object")
                    .filter(|_| !keys.prefix)
                    .unwrap_or(&record),
            )
        } else if *keys_only {
            text::line(&kv.key) + "\n"
        } else if keys.prefix && !self.flags.print_value_only {
            format!("{}\n{}", text::line(&kv.key), indent(&value()))
        } else if self.is_terminal || style.output.given().is_some() {
            value()
        } else {
            return self.add_bytes(kv);
        };
        Ok(self.out.write_all(shown.as_bytes())?)
    }

    fn add_bytes(&mut self, kv: &KeyValue) -> Result<()> {
        if kubernetes::decode(&kv.value)
            .is_some_and(|object| !object.text("/metadata/deletionTimestamp").is_empty())
        {
            note(
                &kv.key,
                "Kubernetes was deleting this object, and would delete it again; bring it back with --manifest",
            );
        }
        Ok(self.out.write_all(&kv.value)?)
    }

    fn add_object(&mut self, kv: &KeyValue) -> Result<()> {
        let Manifest {
            by_rank,
            left_out,
            unreadable,
        } = &mut self.manifest;
        let object = kubernetes::decode(&kv.value).unwrap_or_else(|| kubernetes::Object {
            problems: ["it is no object of Kubernetes".to_owned()].into(),
            ..Default::default()
        });
        let has_name = !object.text("/metadata/name").is_empty();
        // The key of an object without a namespace has its resource in that place.
        let is_outside = self
            .flags
            .namespace
            .as_ref()
            .is_some_and(|wanted| wanted != object.text("/metadata/namespace"))
            && has_name
            && object.kind() != "v1/Namespace";
        if let Some(reason) =
            manifest::omission(&object).filter(|_| self.flags.keys.prefix && has_name)
        {
            note(&kv.key, reason);
        } else if is_outside
            || (self.flags.keys.prefix
                && (has_name || object.problems.is_empty())
                && manifest::is_generated(&object))
        {
            *left_out
                .entry(text::line(object.text("/kind")))
                .or_default() += 1;
        } else if let Some(problem) = object.problems.first() {
            note(&kv.key, problem);
            if kv.value.starts_with(kubernetes::ENCRYPTED) {
                note(
                    &kv.key,
                    "when its namespace is back, pipe `get` of this key, from the same source, into `put`",
                );
            }
            *unreadable += 1;
        } else {
            ensure!(
                !secret::is_secret(&kv.key, Some(&object)) || self.flags.style.show_secrets,
                "{} is a Secret, so the manifest needs --show-secrets",
                text::line(&kv.key)
            );
            if let Some(warning) = manifest::warning(&object) {
                note(&kv.key, warning);
            }
            by_rank
                .entry(manifest::rank(&object))
                .or_default()
                .push_str(&self.flags.style.document(&manifest::clean(object)));
            ensure!(
                by_rank.values().map(String::len).sum::<usize>() <= HELD_BYTES_MAX,
                TOO_MUCH
            );
        }
        Ok(())
    }

    /// Fails if there was no key.
    pub fn finish(mut self) -> Result<()> {
        let Manifest {
            by_rank,
            left_out,
            unreadable,
        } = self.manifest;
        if self.flags.count_only {
            let shown = match self.flags.style.has_records() {
                true => self.flags.style.document(&json!({"count": self.count})),
                false => format!("{}\n", self.count),
            };
            self.out.write_all(shown.as_bytes())?;
            return Ok(self.out.flush()?);
        }
        ensure!(
            self.count > 0,
            "{}; `history` shows whether it existed before",
            self.flags.keys.missing()
        );
        ensure!(
            unreadable == 0 || self.flags.skip_unreadable,
            "{unreadable} objects cannot be decoded; --skip-unreadable leaves them out"
        );
        if !left_out.is_empty() {
            let counts = Vec::from_iter(
                left_out
                    .iter()
                    .map(|(kind, count)| format!("{count} {kind}")),
            );
            eprintln!(
                "note: left out what controllers make: {}",
                counts.join(", ")
            );
        }
        for documents in by_rank.values() {
            self.out.write_all(documents.as_bytes())?;
        }
        Ok(self.out.flush()?)
    }
}
