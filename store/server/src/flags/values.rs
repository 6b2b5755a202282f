//! The flags that were set, with valid values.

use std::collections::BTreeMap;
use std::time::Duration;

use mainstay_cli::units;

use super::error::FlagError;
use super::go;
use super::name::Name;
use super::removed::{Meaning, OldValue};
use super::table::{self, Flag, Kind, Status};
use super::unheeded::{Source, Unheeded};

const URL_LISTS: [&str; 7] = [
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-peer-urls",
    "listen-metrics-urls",
    "advertise-client-urls",
    "initial-advertise-peer-urls",
    "cors",
];

/// The values that were set by flags, environment variables or a config file.
#[derive(Clone, Debug, Default)]
pub struct Values {
    set: BTreeMap<&'static str, String>,
    /// Each value of `--feature-gates`. They add up.
    pub gates: Vec<String>,
    /// The settings that only etcd 3.4 to 3.6 have, until `removed.rs` translates them.
    pub old: BTreeMap<String, OldValue>,
    /// Warnings to log when logging has started.
    pub warnings: Vec<String>,
    /// The config file, if the values come from one.
    pub file: Option<String>,
    /// The settings that were given, but do not take effect.
    pub unheeded: Vec<Unheeded>,
}

impl Values {
    /// Sets a flag. A later value replaces an earlier one, with etcd's exceptions.
    pub fn set(&mut self, flag: &'static Flag, value: &str) -> Result<(), FlagError> {
        let has_unit = flag.takes_units && go::check(flag.kind, value).is_err();
        let number = units::quantity(value)
            .filter(|_| has_unit)
            .map(|it| it.to_string());
        let value = number.as_deref().unwrap_or(value);
        go::check(flag.kind, value).map_err(|reason| {
            let kind = if flag.kind == Kind::Bool {
                "boolean value"
            } else {
                "value"
            };
            let (name, unit) = (flag.name, flag.value_name);
            let expected = match flag.kind {
                Kind::Bool => "true or false".to_owned(),
                Kind::Duration => "a duration such as 500ms or 1h30m".to_owned(),
                _ if flag.takes_units => "a number such as 64MiB or 2GB".to_owned(),
                _ => format!("only digits, as in --{name} {unit}"),
            };
            FlagError::new(format!(
                "invalid {kind} {value:?} for flag -{name}: {reason}; expected {expected}"
            ))
        })?;
        if flag.name == "feature-gates" {
            self.gates.push(value.to_owned());
        }
        if self.keeps_urls(flag, value) {
            let (name, kept) = (flag.name, self.text(flag));
            self.warnings.push(format!(
                "--{name}={value} is ignored, as in etcd: the earlier value {kept} stays"
            ));
            self.note_unheeded(Source::Flag(flag.name), vec![flag.name], value);
        } else {
            self.set.insert(flag.name, value.to_owned());
        }
        Ok(())
    }

    pub fn note_unheeded(&mut self, source: Source, flags: Vec<&'static str>, value: &str) {
        let value = value.to_owned();
        self.unheeded.push(Unheeded {
            source,
            flags,
            value,
        });
    }

    /// Keeps an old setting from a variable or a file. A flag of the same name comes first.
    pub fn set_old(&mut self, name: &str, meaning: Meaning, text: String) {
        let old = OldValue {
            meaning,
            text,
            is_on_command_line: false,
        };
        self.old.entry(name.to_owned()).or_insert(old);
    }

    /// etcd keeps a list of URLs if the later value is empty, or is one URL of the list.
    fn keeps_urls(&self, flag: &Flag, later: &str) -> bool {
        let earlier = self
            .set
            .get(flag.name)
            .filter(|_| URL_LISTS.contains(&flag.name));
        earlier.filter(|urls| *urls != later).is_some_and(|urls| {
            (later.is_empty() && flag.name != "cors")
                || urls.split(',').any(|url| url.trim() == later)
        })
    }

    pub fn is_set(&self, flag: impl Into<&'static Flag>) -> bool {
        self.set.contains_key(flag.into().name)
    }

    /// The flags that were set, by their names.
    pub fn flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.set.keys().filter_map(|name| table::find(name))
    }

    pub fn text(&self, flag: impl Into<&'static Flag>) -> &str {
        let flag = flag.into();
        self.set.get(flag.name).map_or(flag.default, String::as_str)
    }

    /// This and the next methods find a valid text: [`Values::set`] has checked it, or a test has checked the default.
    pub fn boolean(&self, name: Name<bool>) -> bool {
        go::boolean(self.text(name)).unwrap_or_default()
    }

    pub fn integer(&self, name: Name<i64>) -> i64 {
        go::integer(self.text(name)).unwrap_or_default()
    }

    pub fn unsigned(&self, name: Name<u64>) -> u64 {
        go::unsigned(self.text(name)).unwrap_or_default()
    }

    /// The value of a flag that has no upper limit in etcd. A value above `max` is lowered with a
    /// warning, so that a generous setting does not stop the start.
    pub fn at_most(&mut self, name: Name<u64>, max: u32) -> u32 {
        let given = self.unsigned(name);
        if given > u64::from(max) {
            let warning = format!("--{name}={given} is above the limit of Mainstay; using {max}");
            self.warnings.push(warning);
        }
        u32::try_from(given).map_or(max, |given| given.min(max))
    }

    pub fn duration(&self, name: Name<Duration>) -> Duration {
        go::duration(self.text(name)).unwrap_or_default()
    }

    /// Adds a warning for each flag that has no effect, unless the flag has its default value.
    pub fn warn_about_ignored_flags(&mut self) {
        for flag in table::all() {
            let Some(value) = self.set.get(flag.name) else {
                continue;
            };
            if is_default(flag, value) {
                continue;
            }
            match flag.status {
                Status::Used => {}
                Status::Ignored => {
                    self.warnings
                        .push(format!("--{} has no effect in Mainstay", flag.name));
                }
                Status::Replaced(alternative) => {
                    self.warnings.push(format!(
                        "--{} has no effect in Mainstay: {alternative}",
                        flag.name
                    ));
                }
            }
        }
    }
}

/// The entries of a comma-separated list, without empty ones.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    let all = list.split(',').map(str::trim);
    all.filter(|item| !item.is_empty())
}

/// Whether a value is equal to the default.
fn is_default(flag: &Flag, value: &str) -> bool {
    match flag.kind {
        Kind::Bool => go::boolean(value) == go::boolean(flag.default),
        Kind::Int => go::integer(value) == go::integer(flag.default),
        Kind::Uint => go::unsigned(value) == go::unsigned(flag.default),
        Kind::Duration => go::duration(value) == go::duration(flag.default),
        Kind::Text | Kind::Any => value == flag.default,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::table::find;

    fn warnings(name: &str, value: &str) -> Vec<String> {
        let mut values = Values::default();
        values.set(find(name).unwrap(), value).unwrap();
        values.warn_about_ignored_flags();
        values.warnings
    }

    #[test]
    fn flags_without_effect_have_a_warning() {
        let nothing: [&str; 0] = [];
        assert_eq!(warnings("max-wals", "5"), nothing);
        assert_eq!(
            warnings("backend-batch-limit", "7"),
            ["--backend-batch-limit has no effect in Mainstay"]
        );
        assert_eq!(warnings("raft-read-timeout", "5000ms"), nothing);
        assert_eq!(warnings("cert-file", "/x"), nothing);
        for (name, value, advice) in [
            ("enable-pprof", "true", "perf record"),
            ("memory-mlock", "true", "MemorySwapMax=0"),
            ("max-wals", "0", "snapshot save"),
        ] {
            assert!(warnings(name, value)[0].contains(advice), "{name}");
        }
    }

    #[test]
    fn a_repeated_flag_means_what_it_means_to_etcd() {
        let (one, both) = ("http://a:1", "http://a:1,http://b:2");
        for (name, first, second, expected) in [
            ("name", "a", "b", "b"),
            ("cipher-suites", "a,b", "a", "a"),
            ("peer-cert-allowed-cn", "a", "b", "b"),
            ("log-outputs", "stdout", "stderr", "stderr"),
            ("listen-client-urls", one, "http://b:2", "http://b:2"),
            ("listen-client-urls", both, one, both),
            ("listen-metrics-urls", one, "", one),
            ("cors", one, "*", "*"),
        ] {
            let mut values = Values::default();
            values.set(find(name).unwrap(), first).unwrap();
            values.set(find(name).unwrap(), second).unwrap();
            assert_eq!(values.text(find(name).unwrap()), expected, "{name}");
        }
    }

    #[test]
    fn only_our_own_sizes_take_units() {
        let read = |name, text| {
            let mut values = Values::default();
            let set = values.set(find(name).unwrap(), text);
            set.ok()
                .map(|()| go::integer(values.text(find(name).unwrap())).unwrap())
        };
        assert_eq!(read("memory-bytes", "1GiB"), Some(1 << 30));
        assert_eq!(read("cache-bytes", "010"), Some(8));
        assert_eq!(read("max-index-bytes", "-1"), Some(-1));
        assert_eq!(read("write-buffer-bytes", "1.5MiB"), Some(3 << 19));
        assert_eq!(read("quota-backend-bytes", "1GiB"), None);
    }

    #[test]
    fn values_must_have_the_right_kind() {
        let mut values = Values::default();
        let error = values
            .set(find("heartbeat-interval").unwrap(), "x")
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "invalid value \"x\" for flag -heartbeat-interval: parse error; expected only digits, as in --heartbeat-interval MILLISECONDS"
        );
        let error = values.set(find("pre-vote").unwrap(), "maybe").unwrap_err();
        assert_eq!(
            error.to_string(),
            "invalid boolean value \"maybe\" for flag -pre-vote: parse error; expected true or false"
        );
    }
}
