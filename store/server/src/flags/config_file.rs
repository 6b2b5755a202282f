//! `--config-file`: the settings in a YAML file, in the format of etcd.
//!
//! A file replaces all flags and environment variables, as in etcd. Each ignored flag causes a warning; an ignored
//! variable does not. Most keys are the names of the flags. Some flags are keys inside a section, and may have another
//! name there (`SECTIONS`). A list has the same meaning as a flag value with commas. A duration is a number of
//! nanoseconds, as in etcd, or a text as on the command line, such as `5s`. Unknown keys are ignored with a warning.
//!
//! This module reads YAML like etcd's library, which implements YAML 1.1: `on` means true, `8e9` is an integer, the
//! case of keys does not matter, and everything after the first document is ignored.

use std::path::Path;

use serde::Deserialize as _;
use serde_yaml::{Deserializer, Mapping, Value};

use super::table::{Flag, Kind, find};
use super::values::Values;
use super::{FlagError, env};

/// Largest size of the file in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The path of a section, and its keys with their flags.
type Section = (
    &'static [&'static str],
    &'static [(&'static str, &'static str)],
);

const SECTIONS: &[Section] = &[
    (
        &["client-transport-security"],
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
        ],
    ),
    (
        &["peer-transport-security"],
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            (
                "skip-client-san-verification",
                "peer-skip-client-san-verification",
            ),
        ],
    ),
    (
        &["socket-options"],
        &[
            ("reuse-port", "socket-reuse-port"),
            ("reuse-address", "socket-reuse-address"),
        ],
    ),
    (&["discovery-config"], &[("token", "discovery-token")]),
    (
        &["discovery-config", "client"],
        &[
            ("endpoints", "discovery-endpoints"),
            ("dial-timeout", "discovery-dial-timeout"),
            ("request-timeout", "discovery-request-timeout"),
            ("keepalive-time", "discovery-keepalive-time"),
            ("keepalive-timeout", "discovery-keepalive-timeout"),
        ],
    ),
    (
        &["discovery-config", "client", "secure"],
        &[
            ("cert", "discovery-cert"),
            ("key", "discovery-key"),
            ("cacert", "discovery-cacert"),
            ("insecure-transport", "discovery-insecure-transport"),
            (
                "insecure-skip-tls-verify",
                "discovery-insecure-skip-tls-verify",
            ),
        ],
    ),
    (
        &["discovery-config", "client", "auth"],
        &[
            ("username", "discovery-user"),
            ("password", "discovery-password"),
        ],
    ),
];

const FLAG: &str = "config-file";

/// The path of the config file: from `--config-file`, or else from `ETCD_CONFIG_FILE`.
pub fn path(given: &Values, environment: &[(String, String)]) -> Option<String> {
    let by_variable = || {
        let mut variables = environment.iter();
        variables.find(|(name, _)| *name == env::variable_of(FLAG))
    };
    let path = match given.text(FLAG) {
        "" => by_variable().map_or("", |(_, value)| value),
        path => path,
    };
    (!path.is_empty()).then(|| path.to_owned())
}

/// Reads the file. The result replaces the flags in `given`.
pub fn load(given: &Values, path: &str) -> Result<Values, FlagError> {
    let invalid = |reason: String| FlagError::new(format!("--{FLAG} {path}: {reason}"));
    let text = read_file(Path::new(path)).map_err(|error| invalid(error.to_string()))?;
    let mut values = read(&text).map_err(invalid)?;
    for name in given.names().filter(|name| *name != FLAG) {
        let warning = format!("--{name} is ignored: --{FLAG} replaces it");
        values.warnings.push(warning);
    }
    Ok(values)
}

fn read_file(path: &Path) -> std::io::Result<String> {
    let bytes = std::fs::metadata(path)?.len();
    if bytes > FILE_BYTES_MAX {
        let message = format!("{bytes} bytes exceed the limit of {FILE_BYTES_MAX}");
        return Err(std::io::Error::other(message));
    }
    std::fs::read_to_string(path)
}

fn read(text: &str) -> Result<Values, String> {
    let mut values = Values::default();
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let document = Deserializer::from_str(text).next().map(Value::deserialize);
    let document = document.unwrap_or(Ok(Value::Null));
    match document.map_err(|error| error.to_string())? {
        // An empty file means the defaults.
        Value::Null => {}
        Value::Mapping(map) => read_section(&mut values, &mut Vec::new(), &map)?,
        _ => return Err("the file is not a mapping of settings".to_owned()),
    }
    Ok(values)
}

/// Reads the keys and the sections below `path`.
fn read_section(values: &mut Values, path: &mut Vec<String>, map: &Mapping) -> Result<(), String> {
    for (key, value) in map {
        let Value::String(key) = key else {
            return Err(format!("{}: a key is not a string", key_name(path, "")));
        };
        path.push(key.to_lowercase());
        let is_section = SECTIONS
            .iter()
            .any(|(section, _)| is_at_or_below(section, path));
        match value {
            Value::Null => {}
            Value::Mapping(map) if is_section => read_section(values, path, map)?,
            _ if is_section => return Err(format!("{}: is not a mapping", key_name(path, ""))),
            value => match flag(path) {
                Some(flag) => set(values, path, flag, value)?,
                None => {
                    let key = key_name(path, &section_hint(path));
                    values
                        .warnings
                        .push(format!("--{FLAG}: unrecognized key {key}"));
                }
            },
        }
        path.pop();
    }
    Ok(())
}

/// Whether `section` is equal to `path`, or is nested inside it.
fn is_at_or_below(section: &[&str], path: &[String]) -> bool {
    section.len() >= path.len() && section.iter().zip(path).all(|(name, key)| name == key)
}

/// The flag for a key.
fn flag(path: &[String]) -> Option<&'static Flag> {
    let (key, section) = path.split_last()?;
    if section.is_empty() {
        // A config file cannot name another one.
        return find(key).filter(|flag| flag.name != FLAG && section_of(flag.name).is_none());
    }
    let (_, keys) = SECTIONS.iter().find(|(names, _)| *names == section)?;
    let (_, name) = keys.iter().find(|(section_key, _)| section_key == key)?;
    find(name)
}

/// The section and key of a flag, if it is in a section.
fn section_of(name: &str) -> Option<(&'static [&'static str], &'static str)> {
    SECTIONS.iter().find_map(|(section, keys)| {
        let found = keys.iter().find(|(_, flag)| *flag == name);
        found.map(|(key, _)| (*section, *key))
    })
}

/// If a top-level key names a flag that belongs in a section, returns a text with the correct key. Otherwise the text is empty.
fn section_hint(path: &[String]) -> String {
    let found = match path {
        [key] => section_of(key),
        _ => None,
    };
    found.map_or_else(String::new, |(section, key)| {
        format!(" (it is {}.{key} in a file)", section.join("."))
    })
}

fn set(
    values: &mut Values,
    path: &[String],
    flag: &'static Flag,
    value: &Value,
) -> Result<(), String> {
    if values.is_set(flag.name) {
        return Err(format!("{}: is given twice", key_name(path, "")));
    }
    let text = flag_text(flag, value).ok_or_else(|| key_name(path, ": is not a valid value"))?;
    let result = values.set(flag, &text);
    result.map_err(|error| format!("{}: {error}", key_name(path, "")))
}

/// Converts a value or a list of values into the text of a flag.
fn flag_text(flag: &Flag, value: &Value) -> Option<String> {
    let Value::Sequence(list) = value else {
        return scalar(flag, value);
    };
    // Only text flags can have lists.
    if flag.kind != Kind::Text {
        return None;
    }
    let items: Option<Vec<String>> = list.iter().map(|item| scalar(flag, item)).collect();
    items.map(|items| items.join(","))
}

fn scalar(flag: &Flag, value: &Value) -> Option<String> {
    match value {
        Value::String(text) if flag.kind == Kind::Bool => Some(boolean(text).to_owned()),
        Value::String(text) => Some(text.clone()),
        Value::Bool(value) => Some(value.to_string()),
        Value::Number(number) if flag.kind == Kind::Duration => {
            number.as_u64().map(|nanos| format!("{nanos}ns"))
        }
        Value::Number(number) => Some(match number.as_f64() {
            Some(whole) if number.is_f64() && whole.fract() == 0.0 => format!("{whole:.0}"),
            _ => number.to_string(),
        }),
        _ => None,
    }
}

/// Converts the booleans of YAML 1.1.
fn boolean(text: &str) -> &str {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => "true",
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => "false",
        text => text,
    }
}

fn key_name(path: &[String], suffix: &str) -> String {
    format!("{}{suffix}", path.join("."))
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;
    use super::*;

    fn from_file(text: &str) -> Result<crate::settings::Settings, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcd.yaml");
        std::fs::write(&path, text).unwrap();
        settings(
            &["--config-file", path.to_str().unwrap(), "--name=other"],
            &[],
        )
    }

    #[test]
    fn a_file_replaces_the_flags_and_an_ignored_flag_causes_a_warning() {
        let settings = from_file(
            "name: infra1\n\
             data-dir: /var/lib/x\n\
             heartbeat-interval: 200\n\
             election-timeout: 2000\n\
             watch-progress-notify-interval: 5000000000\n\
             grpc-keepalive-interval: 1h\n\
             auto-compaction-retention: 2\n\
             listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2\n\
             advertise-client-urls: http://127.0.0.1:1\n\
             log-outputs: [stderr, /tmp/x.log]\n\
             initial-cluster: infra1=http://localhost:2380\n\
             pre-vote: false\n\
             snapshot-count:\n\
             nmae: x\n",
        )
        .unwrap();
        assert_eq!(settings.name, "infra1");
        assert_eq!(settings.heartbeat.as_millis(), 200);
        assert_eq!(settings.watch_progress_interval.as_secs(), 5);
        assert_eq!(settings.keepalive.interval.as_secs(), 3600);
        assert_eq!(settings.listen_client.len(), 2);
        assert_eq!(settings.log.outputs.len(), 2);
        assert_eq!(settings.snapshot_count, 10_000);
        assert!(!settings.pre_vote);
        let warnings = &settings.log.warnings;
        assert!(
            warnings.contains(&"--config-file: unrecognized key nmae".to_owned())
                && warnings.contains(&"--name is ignored: --config-file replaces it".to_owned()),
            "{warnings:?}"
        );
    }

    #[test]
    fn keys_in_sections_are_mapped_to_flags() {
        let values = read(
            "client-transport-security:\n  cert-file: /c\n  client-cert-auth: true\n\
             peer-transport-security:\n  cert-file: /p\n  allowed-cn: [a, b]\n\
             discovery-config:\n  token: t\n  client:\n    endpoints: [http://a:1]\n    \
             secure: {cacert: /ca}\n",
        )
        .unwrap();
        assert_eq!(values.text("cert-file"), "/c");
        assert!(values.boolean("client-cert-auth"));
        assert_eq!(values.text("peer-cert-file"), "/p");
        assert_eq!(values.text("peer-cert-allowed-cn"), "a,b");
        assert_eq!(values.text("discovery-token"), "t");
        assert_eq!(values.text("discovery-endpoints"), "http://a:1");
        assert_eq!(values.text("discovery-cacert"), "/ca");
        assert!(values.warnings.is_empty(), "{:?}", values.warnings);
    }

    #[test]
    fn yaml_is_read_like_in_etcd() {
        let values = read(
            "\u{feff}Name: infra1\npre-vote: off\nquota-backend-bytes: 8e9\nmax-snapshots: 10.0\n\
             snapshot-count: 20_000\ncert-file: /nonexistent\n---\nname: other\n",
        )
        .unwrap();
        assert_eq!(values.text("name"), "infra1");
        assert!(!values.boolean("pre-vote") && values.is_set("pre-vote"));
        assert_eq!(values.text("quota-backend-bytes"), "8000000000");
        assert_eq!(values.unsigned("max-snapshots"), 10);
        assert_eq!(values.unsigned("snapshot-count"), 20_000);
        assert_eq!(values.text("cert-file"), "");
        let warning =
            "unrecognized key cert-file (it is client-transport-security.cert-file in a file)";
        assert!(
            values.warnings[0].contains(warning),
            "{:?}",
            values.warnings
        );
    }

    #[test]
    fn the_error_names_the_invalid_key() {
        for (text, part) in [
            ("heartbeat-interval: fast", "flag -heartbeat-interval"),
            (
                "heartbeat-interval: [1]",
                "heartbeat-interval: is not a valid value",
            ),
            ("name: {a: b}", "name: is not a valid value"),
            (
                "peer-transport-security: x",
                "peer-transport-security: is not a mapping",
            ),
            (
                "client-transport-security: {cert-file: a, Cert-File: b}",
                "given twice",
            ),
            ("- a", "not a mapping of settings"),
            ("a: b: c", "line 1"),
            ("1: a", "not a string"),
        ] {
            let error = from_file(text).unwrap_err();
            assert!(error.starts_with("--config-file /"), "{error}");
            assert!(error.contains(part), "{text}: {error}");
        }
        let no_file = settings(&["--config-file=/nonexistent/x"], &[]).unwrap_err();
        assert!(
            no_file.starts_with("--config-file /nonexistent/x: "),
            "{no_file}"
        );
        let by_variable = settings(&[], &[("ETCD_CONFIG_FILE", "/nonexistent/y")]).unwrap_err();
        assert!(by_variable.contains("/nonexistent/y"), "{by_variable}");
    }

    #[test]
    fn every_key_in_a_section_has_a_flag() {
        for (section, keys) in SECTIONS {
            for (key, name) in *keys {
                assert!(find(name).is_some(), "{section:?} {key}: {name}");
            }
        }
    }
}
