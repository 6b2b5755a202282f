//! Renders the desired keys and values of a key set from its spec and its sources. Does no I/O: `sources.rs` reads the sources.

pub mod budget;
pub mod sources;
mod template;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use mainstay_operator_api::keyset::{
    DeclaredKey, Entries, EntrySource, KEYS_MAX, MainstayKeySetSpec,
};
use minijinja::Value;

use budget::{BudgetExceeded, ENTRY_OVERHEAD, Reservation};
use template::{Renderer, TemplateError};

/// The kind of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    ConfigMap,
    Secret,
}

/// A ConfigMap or a Secret in the set's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Source {
    pub kind: Kind,
    pub name: String,
}

/// The entries of a ConfigMap or a Secret.
pub type Data = BTreeMap<String, Bytes>;

/// The content of the sources; `None` for a source that does not exist.
pub type Sources = BTreeMap<Source, Option<Arc<Data>>>;

/// The desired keys of a set, and why other keys could not be rendered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredKeys {
    /// The value of each key. The keys are without the prefix.
    pub values: BTreeMap<String, Bytes>,
    /// Messages about missing sources and missing entries.
    pub missing: BTreeSet<String>,
    /// Messages about templates that could not be rendered.
    pub failed: Vec<String>,
    /// Messages about invalid declarations.
    pub refused: Vec<String>,
}

impl DesiredKeys {
    /// Whether `values` contains every declared key. If this is false, a key that is not in `values` may still be declared.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.failed.is_empty() && self.refused.is_empty()
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {}", self.kind, self.name)
    }
}

/// The source and the name of its entry. Never returns `None` for a valid key set.
fn entry(from: &EntrySource) -> Option<(Source, &str)> {
    let (kind, entry) = match (&from.config_map, &from.secret) {
        (Some(entry), _) => (Kind::ConfigMap, entry),
        (None, Some(entry)) => (Kind::Secret, entry),
        (None, None) => return None,
    };
    let name = entry.name.clone();
    Some((Source { kind, name }, &entry.key))
}

fn source_of(entries: &Entries) -> Option<Source> {
    let (kind, name) = match (&entries.config_map, &entries.secret) {
        (Some(name), _) => (Kind::ConfigMap, name),
        (None, Some(name)) => (Kind::Secret, name),
        (None, None) => return None,
    };
    let name = name.clone();
    Some(Source { kind, name })
}

/// All ConfigMaps and Secrets that a spec refers to.
pub fn referenced_sources(spec: &MainstayKeySetSpec) -> BTreeSet<Source> {
    let keys = spec.keys.iter().filter_map(|key| key.from.as_ref());
    let variables = spec
        .variables
        .iter()
        .filter_map(|variable| variable.from.as_ref());
    let single_entries = keys.chain(variables).filter_map(entry);
    let sources = single_entries.map(|(source, _)| source);
    sources
        .chain(spec.entries.iter().filter_map(source_of))
        .collect()
}

/// Renders the desired keys. Counts their bytes in `reservation` before it allocates them.
pub fn render(
    spec: &MainstayKeySetSpec,
    sources: &Sources,
    reservation: &mut Reservation,
) -> Result<DesiredKeys, BudgetExceeded> {
    let mut builder = Builder {
        sources,
        reservation,
        desired: DesiredKeys::default(),
        duplicates: BTreeSet::new(),
    };
    let renderer = Renderer::new(builder.variables(spec)?);
    for key in &spec.keys {
        if let Some(value) = builder.value(key, &renderer)? {
            builder.add(key.key.clone(), value)?;
        }
    }
    for entries in &spec.entries {
        builder.add_entries(entries)?;
    }
    Ok(builder.finish())
}

struct Builder<'a> {
    sources: &'a Sources,
    reservation: &'a mut Reservation,
    desired: DesiredKeys,
    duplicates: BTreeSet<String>,
}

impl Builder<'_> {
    fn source_data(&mut self, source: &Source) -> Option<Arc<Data>> {
        let found = self.sources.get(source).cloned().flatten();
        if found.is_none() {
            let message = format!("{source} is missing");
            self.desired.missing.insert(message);
        }
        found
    }

    fn entry(&mut self, from: &EntrySource) -> Option<Bytes> {
        let (source, key) = entry(from)?;
        let object = self.source_data(&source)?;
        let found = object.get(key).cloned();
        if found.is_none() {
            let message = format!("{source} has no entry {key}");
            self.desired.missing.insert(message);
        }
        found
    }

    /// The values of the variables. Like the sources, they stay in memory only until the rendering ends.
    fn variables<'s>(
        &mut self,
        spec: &'s MainstayKeySetSpec,
    ) -> Result<BTreeMap<&'s str, Option<Value>>, BudgetExceeded> {
        let mut values = BTreeMap::new();
        for variable in &spec.variables {
            let found = match (&variable.value, &variable.from) {
                (Some(value), _) => Some(Bytes::copy_from_slice(value.as_bytes())),
                (None, Some(from)) => self.entry(from),
                (None, None) => None,
            };
            let value = match found {
                Some(bytes) => self.variable_value(&variable.name, &bytes)?,
                None => None,
            };
            values.insert(variable.name.as_str(), value);
        }
        Ok(values)
    }

    fn variable_value(
        &mut self,
        name: &str,
        bytes: &[u8],
    ) -> Result<Option<Value>, BudgetExceeded> {
        let Ok(text) = std::str::from_utf8(bytes) else {
            let message = format!("the variable {name} is not valid UTF-8");
            self.desired.failed.push(message);
            return Ok(None);
        };
        self.reservation.add_source(text.len())?;
        Ok(Some(Value::from(text)))
    }

    /// Renders the value of a key and counts its bytes. `None` if the value cannot be rendered, for example because its
    /// source is missing.
    fn value(
        &mut self,
        key: &DeclaredKey,
        renderer: &Renderer<'_>,
    ) -> Result<Option<Bytes>, BudgetExceeded> {
        if let Some(text) = &key.value {
            self.reservation.add_value(text.len())?;
            return Ok(Some(Bytes::copy_from_slice(text.as_bytes())));
        }
        if let Some(text) = &key.base64 {
            self.reservation.add_value(text.len() / 4 * 3)?;
            let decoded = STANDARD.decode(text).map(Bytes::from);
            if decoded.is_err() {
                let message = format!("{} is not valid Base64", key.key);
                self.desired.refused.push(message);
            }
            return Ok(decoded.ok());
        }
        if let Some(from) = &key.from {
            let found = self.entry(from);
            self.reservation
                .add_value(found.as_ref().map_or(0, Bytes::len))?;
            return Ok(found);
        }
        let Some(template) = key.template.as_deref() else {
            return Ok(None);
        };
        match renderer.render(template, self.reservation) {
            Ok(text) => Ok(Some(text)),
            Err(TemplateError::SourceMissing) => Ok(None),
            Err(TemplateError::Invalid(message)) => {
                self.desired.failed.push(format!("{}: {message}", key.key));
                Ok(None)
            }
            Err(TemplateError::BudgetExceeded(exceeded)) => Err(exceeded),
        }
    }

    fn add_entries(&mut self, entries: &Entries) -> Result<(), BudgetExceeded> {
        let Some(source) = source_of(entries) else {
            return Ok(());
        };
        let Some(object) = self.source_data(&source) else {
            return Ok(());
        };
        let under = entries.under.as_deref().unwrap_or_default();
        for (name, value) in object.iter() {
            self.reservation.add_value(value.len())?;
            self.add(format!("{under}{name}"), value.clone())?;
        }
        Ok(())
    }

    fn add(&mut self, key: String, value: Bytes) -> Result<(), BudgetExceeded> {
        self.reservation.add_value(key.len() + ENTRY_OVERHEAD)?;
        if self.desired.values.insert(key.clone(), value).is_some() {
            self.duplicates.insert(key);
        }
        Ok(())
    }

    /// Refuses keys that are declared twice, because no rule says which declaration to use. Such keys stay unchanged in the
    /// cluster.
    fn finish(mut self) -> DesiredKeys {
        for key in &self.duplicates {
            self.desired.values.remove(key);
            self.desired
                .refused
                .push(format!("{key} is declared twice"));
        }
        let count = self.desired.values.len();
        if count > KEYS_MAX {
            let message = format!("{count} keys are declared, but the limit is {KEYS_MAX}");
            self.desired.refused.push(message);
            self.desired.values.clear();
        }
        self.desired
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::budget::Budget;
    use super::*;

    fn spec(more: Value) -> MainstayKeySetSpec {
        let mut spec = json!({ "cluster": "db", "prefix": "p/" });
        let (into, from) = (spec.as_object_mut().unwrap(), more.as_object().unwrap());
        into.extend(from.clone());
        serde_json::from_value(spec).unwrap()
    }

    fn source(kind: Kind, name: &str, data: &[(&str, &str)]) -> (Source, Option<Arc<Data>>) {
        let data = data.iter();
        let data = data.map(|(key, value)| ((*key).to_owned(), Bytes::from((*value).to_owned())));
        let name = name.to_owned();
        (Source { kind, name }, Some(Arc::new(data.collect())))
    }

    fn desired_keys(spec: &MainstayKeySetSpec, sources: &Sources) -> DesiredKeys {
        let mut reservation = Arc::new(Budget::default()).reserve("n");
        render(spec, sources, &mut reservation).unwrap()
    }

    fn texts(desired: &DesiredKeys) -> Vec<String> {
        let values = desired.values.iter();
        values
            .map(|(key, value)| format!("{key}={}", String::from_utf8_lossy(value)))
            .collect()
    }

    #[test]
    fn every_kind_of_source_gives_its_value() {
        let spec = spec(json!({
            "keys": [
                { "key": "inline", "value": "1" },
                { "key": "bytes", "base64": "AAE=" },
                { "key": "one", "from": { "configMap": { "name": "m", "key": "a" } } },
                { "key": "url", "template": "{{ host }}:{{ port }}" },
            ],
            "entries": [{ "secret": "s", "under": "all/" }],
            "variables": [
                { "name": "host", "value": "h" },
                { "name": "port", "from": { "secret": { "name": "s", "key": "port" } } },
            ],
        }));
        let sources: Sources = [
            source(Kind::ConfigMap, "m", &[("a", "A")]),
            source(Kind::Secret, "s", &[("port", "1")]),
        ]
        .into();
        assert_eq!(referenced_sources(&spec), sources.keys().cloned().collect());
        let desired = desired_keys(&spec, &sources);
        assert!(desired.is_complete(), "{desired:?}");
        let expected = [
            "all/port=1",
            "bytes=\0\u{1}",
            "inline=1",
            "one=A",
            "url=h:1",
        ];
        assert_eq!(texts(&desired), expected);
    }

    #[test]
    fn a_missing_source_only_affects_the_keys_that_need_it() {
        let spec = spec(json!({
            "keys": [
                { "key": "inline", "value": "1" },
                { "key": "one", "from": { "configMap": { "name": "m", "key": "b" } } },
                { "key": "two", "from": { "secret": { "name": "gone", "key": "b" } } },
                { "key": "url", "template": "{{ host }}" },
            ],
            "variables": [{ "name": "host", "from": { "secret": { "name": "gone", "key": "h" } } }],
        }));
        let desired = desired_keys(&spec, &[source(Kind::ConfigMap, "m", &[("a", "A")])].into());
        assert_eq!(texts(&desired), ["inline=1"]);
        assert!(!desired.is_complete());
        let missing: Vec<&String> = desired.missing.iter().collect();
        assert_eq!(
            missing,
            ["ConfigMap m has no entry b", "Secret gone is missing"]
        );
        assert!(
            desired.failed.is_empty(),
            "a missing variable is not a template error"
        );
    }

    #[test]
    fn a_key_declared_twice_has_no_value() {
        let spec = spec(json!({
            "keys": [{ "key": "a", "value": "1" }, { "key": "b", "value": "2" }],
            "entries": [{ "configMap": "m" }],
        }));
        let desired = desired_keys(&spec, &[source(Kind::ConfigMap, "m", &[("a", "A")])].into());
        assert_eq!(texts(&desired), ["b=2"]);
        assert_eq!(desired.refused, ["a is declared twice"]);
    }
}
