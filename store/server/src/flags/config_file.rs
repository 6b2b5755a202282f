//! `--config-file`: the settings in a YAML file, in the format of etcd.
//!
//! A file replaces all flags and environment variables, as in etcd, except those that ask for an import. Most keys are
//! the names of the flags. Some flags are keys inside a section, and may have another name there (`keys.rs`). A list has
//! the same meaning as a flag value with commas. A duration is a number of nanoseconds, as in etcd, or a text as on the
//! command line, such as `5s`. The case of keys does not matter.
//!
//! An unknown key in a security section is an error. All else that does not take effect is noted for `unheeded.rs`.

mod keys;
#[cfg(test)]
mod tests;
mod yaml;

use std::path::Path;

use super::error::FlagError;
use super::name;
use super::table::{Flag, Kind, find};
use super::unheeded::{Source, Unheeded};
use super::values::Values;
use super::{env, go, removed, suggest};
use crate::settings::DEFAULT_INITIAL_CLUSTER;
pub use keys::path_of;
use yaml::{Map, Node};

/// Largest size of the file in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// In a file, etcd reads these values as if the key were missing.
const SAME_AS_MISSING: [(&str, &str); 5] = [
    ("host-whitelist", ""),
    ("initial-cluster", DEFAULT_INITIAL_CLUSTER),
    ("initial-cluster-state", ""),
    ("log-outputs", ""),
    ("self-signed-cert-validity", "0"),
];

/// In a file, etcd accepts any value for these flags and ignores it.
const UNCHECKED: [&str; 4] = [
    "discovery-fallback",
    "raft-read-timeout",
    "raft-write-timeout",
    "v2-deprecation",
];

/// These say how the program replaces etcd. An image or a unit sets them, while another product writes the file.
const BESIDE_FILE: [&str; 4] = [
    "import-etcd-data",
    "require-etcd-data",
    "accept-v2-keys",
    "accept-absent-founders",
];

const FLAG: &str = "config-file";
/// It looks like a short form of [`FLAG`], but etcd ignores it.
const OLD_FLAG: &str = "config";
/// By convention, such a key only defines anchors.
const ANCHORS_PREFIX: &str = "x-";
const ADVERTISE: &str = "advertise-client-urls";
const INVALID: &str = "is not a valid value";

/// The path of the config file: from `--config-file`, or else from `ETCD_CONFIG_FILE`.
pub fn path(given: &Values, environment: &[(String, String)]) -> Option<String> {
    let by_variable = || {
        let mut variables = environment.iter();
        variables.find(|(name, _)| *name == env::variable_of(FLAG))
    };
    let path = match given.text(name::CONFIG_FILE) {
        "" => by_variable().map_or("", |(_, value)| value),
        path => path,
    };
    (!path.is_empty()).then(|| path.to_owned())
}

/// Reads the file. The result replaces the flags in `given`.
pub fn load(
    given: &Values,
    path: &str,
    environment: &[(String, String)],
) -> Result<Values, FlagError> {
    let invalid = |reason: String| FlagError::new(format!("--{FLAG} {path}: {reason}"));
    let bytes = read_file(Path::new(path)).map_err(|error| invalid(error.to_string()))?;
    let mut values = read(&bytes).map_err(invalid)?;
    let mut kept = vec![FLAG];
    for flag in BESIDE_FILE.into_iter().filter_map(find) {
        if values.is_set(flag) {
            continue;
        }
        kept.push(flag.name);
        let variable = environment
            .iter()
            .filter(|(name, _)| *name == env::variable_of(flag.name));
        match given.is_set(flag) {
            true => values.set(flag, given.text(flag))?,
            false => env::read(&mut values, variable.cloned())?,
        }
    }
    let names = given
        .flags()
        .map(|flag| flag.name)
        .filter(|name| !kept.contains(name))
        .map(str::to_owned);
    for name in names.chain(given.old.keys().cloned()) {
        let warning = format!("--{name} is ignored: --{FLAG} replaces it");
        values.warnings.push(warning);
    }
    values.file = Some(path.to_owned());
    for flag in given.flags() {
        values.note_unheeded(Source::Flag(flag.name), vec![flag.name], given.text(flag));
    }
    env::note_unheeded(&mut values, environment);
    note_ignored_files(&mut values);
    Ok(values)
}

/// Notes the settings of each config file that is named but not read. A value that names no such file is no setting.
pub fn note_ignored_files(values: &mut Values) {
    let names_file = |it: &&Unheeded| it.flags.contains(&FLAG) || it.flags.contains(&OLD_FLAG);
    let named = values
        .unheeded
        .iter()
        .filter(names_file)
        .map(|it| it.value.clone());
    let paths = Vec::from_iter(named.chain([values.text(name::CONFIG).to_owned()]));
    // A named pipe can be read only once.
    let bytes_of = |path: &str| read_file(Some(Path::new(path)).filter(|it| it.is_file())?).ok();
    let used = values.file.as_deref().and_then(bytes_of);
    for path in paths {
        let bytes = bytes_of(&path).filter(|bytes| Some(bytes) != used.as_ref());
        if let Some(document) = bytes.and_then(|bytes| yaml::parse(&bytes).ok()) {
            let place = format!("in {path}, which is not the file of --{FLAG},");
            note_unheeded(values, &[], &document, &place);
        }
    }
}

/// Notes all settings at and below `path`.
fn note_unheeded(values: &mut Values, path: &[String], node: &Node, place: &str) {
    let flags = keys::meant(path);
    let kind = flags
        .first()
        .and_then(|name| find(name))
        .map_or(Kind::Text, |flag| flag.kind);
    let text = match node {
        Node::Null => None,
        Node::Scalar(text) => Some(scalar(kind, text)),
        Node::List(items) => list(items, false).ok(),
        Node::Map(map) => {
            for (key, value) in &map.entries {
                let path = [path, &[key.to_lowercase()]].concat();
                note_unheeded(values, &path, value, place);
            }
            None
        }
    };
    if let Some(text) = text {
        let (path, place) = (path.join("."), place.to_owned());
        values.note_unheeded(Source::Key { path, place }, flags, &text);
    }
}

fn read_file(path: &Path) -> std::io::Result<Vec<u8>> {
    let bytes = std::fs::metadata(path)?.len();
    if bytes > FILE_BYTES_MAX {
        let message = format!("{bytes} bytes exceed the limit of {FILE_BYTES_MAX}");
        return Err(std::io::Error::other(message));
    }
    std::fs::read(path)
}

fn read(bytes: &[u8]) -> Result<Values, String> {
    let mut values = Values::default();
    let document = yaml::parse(bytes)?;
    for later in yaml::later_documents(bytes)
        .iter()
        .filter(|it| **it != document)
    {
        note_unheeded(&mut values, &[], later, "after the line ---");
    }
    match document {
        // An empty file means the defaults.
        Node::Null => {}
        Node::Map(map) => read_section(&mut values, &[], &map)?,
        _ => return Err("the file is not a mapping of settings".to_owned()),
    }
    // On the command line this is an error. With a file, etcd starts.
    if values.is_set(name::LISTEN_CLIENT_URLS) && !values.is_set(name::ADVERTISE_CLIENT_URLS) {
        let default = values.text(name::ADVERTISE_CLIENT_URLS).to_owned();
        values.warnings.push(format!(
            "--{FLAG}: {ADVERTISE} is missing, so this member advertises {default}; set it to a \
             URL that clients can reach"
        ));
        if let Some(flag) = find(ADVERTISE) {
            values
                .set(flag, &default)
                .map_err(|error| error.to_string())?;
        }
    }
    Ok(values)
}

/// Reads the keys and the sections below `section`.
fn read_section(values: &mut Values, section: &[String], map: &Map) -> Result<(), String> {
    for (key, value) in &map.entries {
        let path = [section, &[key.to_lowercase()]].concat();
        let name = path.join(".");
        let flag = keys::flag(&path);
        let replaced = map.replaced.iter().filter(|(replaced, _)| replaced == key);
        let mut earlier = Vec::from_iter(replaced.map(|(_, value)| value.clone()));
        let in_other_case = flag.filter(|flag| values.is_set(*flag));
        earlier.extend(in_other_case.map(|flag| Node::Scalar(values.text(flag).to_owned())));
        for value in &earlier {
            note_unheeded(values, &path, value, "that the file sets again");
        }
        if !earlier.is_empty() {
            values.warnings.push(format!(
                "--{FLAG}: {name} is set more than once, and only one value counts; remove the others"
            ));
        }
        let result = match (value, flag) {
            (Node::Null, _) => Ok(()),
            (Node::Map(map), _) if keys::is_section(&path) => {
                read_section(values, &path, map)?;
                Ok(())
            }
            _ if keys::is_section(&path) => Err("is not a mapping".to_owned()),
            (_, Some(flag)) => set(values, &path, flag, value),
            (_, None) => match keys::successor(&path) {
                Some(new_key) => read_old_key(values, &path, new_key, value, map),
                None => skip_unknown(values, &path, value),
            },
        };
        result.map_err(|reason| format!("{name}: {reason}"))?;
    }
    Ok(())
}

/// etcd ignores these keys. A switch that is on counts, so that the member has the protection that the file asks for.
fn read_old_key(
    values: &mut Values,
    path: &[String],
    new_key: &str,
    value: &Node,
    section: &Map,
) -> Result<(), String> {
    let name = path.join(".");
    let has_new_key = section
        .entries
        .iter()
        .any(|(key, value)| key.eq_ignore_ascii_case(new_key) && !value.is_empty());
    if has_new_key || value.is_empty() {
        values.warnings.push(format!(
            "--{FLAG}: {name} is an old key and is ignored; {new_key} counts"
        ));
        return Ok(());
    }
    let mut new_path = path.to_vec();
    new_path.pop();
    new_path.push(new_key.to_owned());
    match keys::flag(&new_path) {
        Some(flag) if flag.kind == Kind::Bool => {
            values.warnings.push(format!(
                "--{FLAG}: {name} is an old key; rename it to {new_key}"
            ));
            set(values, &new_path, flag, value)
        }
        // A trusted CA would lock out the clients without a certificate, which etcd has served.
        _ => Err(format!(
            "etcd ignores this old key since 3.4; remove it, or rename it to {new_key} to require certificates"
        )),
    }
}

fn skip_unknown(values: &mut Values, path: &[String], value: &Node) -> Result<(), String> {
    if let Some(valid) = keys::security_keys(path)
        && !value.is_empty()
    {
        return Err(format!(
            "unknown key in a security section; correct it or remove it (valid keys: {})",
            valid.join(", ")
        ));
    }
    let name = path.join(".");
    if let (Some(meaning), Node::Scalar(text)) = (removed::meaning(&name), value) {
        values.set_old(&name, meaning, scalar(meaning.kind(), text));
        return Ok(());
    }
    if !name.starts_with(ANCHORS_PREFIX) {
        note_unheeded(values, path, value, "in the config file");
    }
    let section = keys::section_hint(path);
    let advice = suggest::advice(&name, keys::path_of);
    let warning = format!("--{FLAG}: unrecognized key {name}{section}{advice}");
    values.warnings.push(warning);
    Ok(())
}

fn set(
    values: &mut Values,
    path: &[String],
    flag: &'static Flag,
    value: &Node,
) -> Result<(), String> {
    if UNCHECKED.contains(&flag.name) {
        let warning = format!("--{FLAG}: {} has no effect", flag.name);
        values.warnings.push(warning);
        return Ok(());
    }
    let text = match value {
        Node::Scalar(text) => scalar(flag.kind, text),
        Node::List(items) if flag.kind == Kind::Text => {
            list(items, keys::security_keys(path).is_some())?
        }
        _ => return Err(INVALID.to_owned()),
    };
    if SAME_AS_MISSING.contains(&(flag.name, &text)) {
        return Ok(());
    }
    values.set(flag, &text).map_err(|error| error.to_string())
}

/// Joins the items with commas. In a security section, this must not change which names are allowed.
fn list(items: &[Node], is_security: bool) -> Result<String, String> {
    let text = |item: &Node| match item {
        Node::Scalar(text) if is_security && (text.contains(',') || text.trim().is_empty()) => Err(
            format!("a name that is empty or contains a comma is not supported: {text:?}"),
        ),
        Node::Scalar(text) => Ok(text.clone()),
        _ => Err(INVALID.to_owned()),
    };
    let texts: Result<Vec<String>, String> = items.iter().map(text).collect();
    Ok(texts?.join(","))
}

/// Converts the booleans of YAML 1.1, and gives a duration its unit.
fn scalar(kind: Kind, text: &str) -> String {
    match (kind, text) {
        (Kind::Bool, "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON") => "true".to_owned(),
        (Kind::Bool, "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF") => "false".to_owned(),
        (Kind::Duration, _) => {
            go::integer(text).map_or(text.to_owned(), |nanos| format!("{nanos}ns"))
        }
        _ => text.to_owned(),
    }
}
