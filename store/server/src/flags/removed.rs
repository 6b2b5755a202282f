//! Settings of etcd 3.4 to 3.6 that etcd 3.7 no longer has. Each does what it did there, unless it needs the v2 API.

use super::error::FlagError;
use super::go;
use super::table::{Flag, Kind, find};
use super::values::Values;

/// Flags that began with `experimental-` and are feature gates now.
const GATES: [(&str, &str); 7] = [
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("set-member-localaddr", "SetMemberLocalAddr"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    (
        "txn-mode-write-with-shared-buffer",
        "TxnModeWriteWithSharedBuffer",
    ),
];

/// Values that flags of etcd 3.7 no longer take. Each was a default, and has no effect.
const OLD_DEFAULTS: [(&str, &str); 3] = [
    ("logger", "capnslog"),
    ("discovery-fallback", "proxy"),
    ("v2-deprecation", "not-yet"),
];

const NO_V2: &str = "there is no v2 API; remove it if no client needs that";

/// What an old flag means now.
#[derive(Clone, Copy, Debug)]
pub enum Meaning {
    Renamed(&'static Flag),
    Gate(&'static str),
    /// `--debug`.
    DebugLog,
    /// Only this value can be served. The text says why.
    Only(Kind, &'static str, &'static str),
    NoEffect(Kind),
}

#[derive(Clone, Debug)]
pub struct OldValue {
    pub meaning: Meaning,
    pub text: String,
    /// etcd 3.7 ignores an old variable or key of a file. So a wrong one is only a warning.
    pub is_on_command_line: bool,
}

/// `None` if etcd never had this flag, or still has it.
pub fn meaning(name: &str) -> Option<Meaning> {
    if let Some(stable) = name.strip_prefix("experimental-") {
        return match (stable, GATES.iter().find(|(flag, _)| *flag == stable)) {
            (_, Some((_, gate))) => Some(Meaning::Gate(gate)),
            ("enable-v2v3", _) => Some(Meaning::Only(Kind::Text, "", NO_V2)),
            // The spelling in files.
            ("snapshot-catch-up-entries", _) => {
                find("snapshot-catchup-entries").map(Meaning::Renamed)
            }
            _ => find(stable)
                .filter(|_| EXPERIMENTAL.contains(&stable))
                .map(Meaning::Renamed),
        };
    }
    Some(match name {
        "enable-v2" => Meaning::Only(Kind::Bool, "false", NO_V2),
        "proxy" => Meaning::Only(Kind::Text, "off", "there is no v2 proxy; remove it"),
        "discovery" => Meaning::Only(
            Kind::Text,
            "",
            "use --discovery-endpoints, or remove it if the member has its data",
        ),
        "debug" => Meaning::DebugLog,
        "log-output" => Meaning::Renamed(find("log-outputs")?),
        "next-cluster-version-compatible" => Meaning::NoEffect(Kind::Bool),
        "log-package-levels"
        | "discovery-proxy"
        | "proxy-dial-timeout"
        | "proxy-failure-wait"
        | "proxy-read-timeout"
        | "proxy-refresh-interval"
        | "proxy-write-timeout" => Meaning::NoEffect(Kind::Text),
        _ => return None,
    })
}

/// Flags that had the same name after `experimental-`.
const EXPERIMENTAL: [&str; 19] = [
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "max-learners",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

impl Meaning {
    pub fn kind(self) -> Kind {
        match self {
            Meaning::Renamed(flag) => flag.kind,
            Meaning::Gate(_) | Meaning::DebugLog => Kind::Bool,
            Meaning::Only(kind, ..) | Meaning::NoEffect(kind) => kind,
        }
    }
}

/// Calls `check` with the settings of today. If it fails only because of old variables or keys, these are ignored.
pub fn translated<T>(
    values: Values,
    check: impl Fn(Values) -> Result<T, FlagError>,
) -> Result<T, FlagError> {
    let attempt = |mut values: Values| translate(&mut values).and_then(|()| check(values));
    let error = match attempt(values.clone()) {
        Ok(checked) => return Ok(checked),
        Err(error) => error,
    };
    let lenient = values.old.iter().filter(|(_, old)| !old.is_on_command_line);
    let names = Vec::from_iter(lenient.map(|(name, _)| name));
    let without = |names: &[&String]| {
        let mut values = values.clone();
        for name in names {
            values.old.remove(*name);
            values.warnings.push(format!(
                "--{name} was removed from etcd; it is ignored: {error}"
            ));
        }
        attempt(values)
    };
    // Drop all only if no single one is the cause.
    let found = names.chunks(1).map(without).find(Result::is_ok);
    found.unwrap_or_else(|| without(&names))
}

/// Replaces the old settings with those of today. If both are set, the one of today counts.
fn translate(values: &mut Values) -> Result<(), FlagError> {
    for (name, old) in std::mem::take(&mut values.old) {
        let advice = match apply(values, &old) {
            Ok(advice) => advice,
            Err(reason) if old.is_on_command_line => {
                let text = old.text;
                return Err(FlagError::new(format!(
                    "invalid value {text:?} for flag -{name}: {reason}"
                )));
            }
            Err(reason) => format!("it is ignored: {reason}"),
        };
        values
            .warnings
            .push(format!("--{name} was removed from etcd; {advice}"));
    }
    for (name, old_default) in OLD_DEFAULTS {
        if let Some(flag) = find(name).filter(|flag| values.text(*flag) == old_default) {
            values.set(flag, flag.default)?;
            values.warnings.push(format!(
                "--{name}={old_default} was removed from etcd; it has no effect"
            ));
        }
    }
    Ok(())
}

/// Returns the advice for the user.
fn apply(values: &mut Values, old: &OldValue) -> Result<String, String> {
    let (text, kind) = (old.text.as_str(), old.meaning.kind());
    go::check(kind, text)?;
    let is_on = kind == Kind::Bool && go::boolean(text)?;
    match old.meaning {
        // The file may not be writable, and that would stop the start.
        Meaning::Renamed(flag) if flag.name == "log-outputs" && !old.is_on_command_line => {
            Err("use log-outputs".to_owned())
        }
        Meaning::Renamed(flag) => set_if_free(values, flag, text),
        Meaning::Gate(gate) => {
            values.gates.insert(0, format!("{gate}={is_on}"));
            Ok(format!("it counts as --feature-gates={gate}={is_on}"))
        }
        Meaning::DebugLog if is_on => set_if_free(
            values,
            find("log-level").ok_or("there is no log level")?,
            "debug",
        ),
        Meaning::Only(Kind::Bool, _, reason) if is_on => Err(reason.to_owned()),
        Meaning::Only(Kind::Text, served, reason) if text != served => Err(reason.to_owned()),
        Meaning::DebugLog | Meaning::Only(..) | Meaning::NoEffect(_) => {
            Ok("it has no effect".to_owned())
        }
    }
}

fn set_if_free(values: &mut Values, flag: &'static Flag, text: &str) -> Result<String, String> {
    if values.is_set(flag) {
        return Ok(format!("it is ignored, because --{} is set too", flag.name));
    }
    values.set(flag, text).map_err(|error| error.to_string())?;
    Ok(format!("it counts as --{}={text}", flag.name))
}

/// What to use instead of a flag that only etcd 3.3 had.
pub fn replacement(name: &str) -> Option<&'static str> {
    match name {
        "ca-file" => Some("use --trusted-ca-file"),
        "peer-ca-file" => Some("use --peer-trusted-ca-file"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::tests::settings;
    use super::*;

    #[test]
    fn each_experimental_flag_has_a_meaning() {
        for name in EXPERIMENTAL {
            assert!(meaning(&format!("experimental-{name}")).is_some(), "{name}");
        }
        for name in ["experimental-x", "experimental-data-dir"] {
            let error = settings(&[&format!("--{name}")], &[]).unwrap_err();
            assert!(
                error.starts_with("flag provided but not defined"),
                "{error}"
            );
        }
    }

    #[test]
    fn an_old_setting_has_its_effect_as_a_flag_a_variable_and_a_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let keys = "experimental-initial-corrupt-check: yes\nexperimental-watch-progress-notify-interval: 5000000000\n";
        std::fs::write(file.path(), keys).unwrap();
        let flags = [
            "--experimental-initial-corrupt-check",
            "--experimental-watch-progress-notify-interval",
            "5s",
        ];
        let variables = [
            ("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true"),
            ("ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL", "5s"),
        ];
        for settings in [
            settings(&flags, &[]),
            settings(&[], &variables),
            settings(&["--config-file", file.path().to_str().unwrap()], &[]),
            settings(
                &flags[..],
                &[("ETCD_FEATURE_GATES", "CompactHashCheck=true")],
            ),
        ] {
            let settings = settings.unwrap();
            assert!(settings.corruption.at_start);
            assert_eq!(settings.watch_progress_interval, Duration::from_secs(5));
            assert!(settings.log.warnings[0].contains("--feature-gates=InitialCorruptCheck=true"));
        }
    }

    #[test]
    fn the_setting_of_today_comes_first() {
        let flags = [
            "--feature-gates=InitialCorruptCheck=false",
            "--experimental-initial-corrupt-check",
            "--max-learners=3",
            "--experimental-max-learners=2",
        ];
        let settings = settings(&flags, &[]).unwrap();
        assert!(!settings.corruption.at_start);
        assert_eq!(settings.membership_policy.learners_max, 3);
    }

    #[test]
    fn only_a_flag_that_needs_the_v2_api_stops_the_start() {
        let harmless = [
            "--enable-v2=false",
            "--proxy",
            "off",
            "--proxy-dial-timeout=1",
            "--discovery=",
            "--logger=capnslog",
            "--debug",
        ];
        assert_eq!(settings(&harmless, &[]).unwrap().log.level, "debug");
        for (flag, advice) in [
            ("--enable-v2", "no v2 API"),
            ("--proxy=on", "no v2 proxy"),
            ("--discovery=http://a", "--discovery-endpoints"),
            (
                "--experimental-corrupt-check-time=x",
                "-experimental-corrupt-check-time",
            ),
        ] {
            let error = settings(&[flag], &[]).unwrap_err();
            assert!(error.contains(advice), "{error}");
        }
        let warnings = settings(&[], &[("ETCD_ENABLE_V2", "true")])
            .unwrap()
            .log
            .warnings;
        assert!(warnings[0].contains("no v2 API"), "{warnings:?}");
    }

    #[test]
    fn an_old_variable_never_stops_the_start() {
        for variable in [
            ("ETCD_EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT_PERSIST", "true"),
            ("ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_TIME", "0s"),
            ("ETCD_EXPERIMENTAL_MAX_LEARNERS", "x"),
            ("ETCD_LOG_OUTPUT", "/no/such/file"),
        ] {
            let usable = ("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true");
            let settings = settings(&[], &[variable, usable]).unwrap();
            let ignored = settings
                .log
                .warnings
                .iter()
                .filter(|text| text.contains("it is ignored"));
            assert!(
                ignored.count() == 1 && settings.corruption.at_start,
                "{variable:?}"
            );
        }
    }
}
