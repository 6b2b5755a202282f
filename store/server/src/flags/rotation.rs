//! `--enable-log-rotation` and `--log-rotation-config-json`. The JSON has the fields of Go's lumberjack package and is
//! read like in Go: the case of names does not matter, unknown fields are ignored, and `null` means the default.

use std::time::Duration;

use serde_json::{Map, Value};

use super::error::FlagError;
use super::name;
use super::values::Values;
use crate::settings::{LogOutput, Rotation};

/// The unit of `maxsize` in bytes.
const MEGABYTE: u64 = 1024 * 1024;
/// `maxsize` if it is 0 or not set.
const DEFAULT_MEGABYTES: u64 = 100;
const DAY: Duration = Duration::from_secs(24 * 3600);

pub fn read(values: &Values, outputs: &[LogOutput]) -> Result<Option<Rotation>, FlagError> {
    if !values.boolean(name::ENABLE_LOG_ROTATION) {
        return Ok(None);
    }
    let files = outputs
        .iter()
        .filter(|output| matches!(output, LogOutput::File(_)));
    if files.count() != 1 {
        return Err(FlagError::new(
            "--log-outputs requires a single file path when --log-rotate-config-json is defined",
        ));
    }
    parse(values.text(name::LOG_ROTATION_CONFIG_JSON)).map(Some)
}

fn parse(json: &str) -> Result<Rotation, FlagError> {
    let fields = match serde_json::from_str(json) {
        Ok(Value::Object(fields)) => lower_case_names(fields),
        Ok(Value::Null) => Map::new(),
        Ok(other) => return Err(invalid(format!("{other} is not an object"))),
        Err(error) => {
            return Err(FlagError::new(format!(
                "improperly formatted log rotation config: {error} \
                 (--log-rotation-config-json={json})"
            )));
        }
    };
    let megabytes = match integer(&fields, "maxsize")? {
        0 => DEFAULT_MEGABYTES,
        given => u64::try_from(given).map_err(|_| invalid("maxsize is negative".to_owned()))?,
    };
    let days = u32::try_from(integer(&fields, "maxage")?.max(0)).unwrap_or(u32::MAX);
    let backups = usize::try_from(integer(&fields, "maxbackups")?.max(0)).unwrap_or(usize::MAX);
    Ok(Rotation {
        max_bytes: megabytes.saturating_mul(MEGABYTE),
        max_age: (days > 0).then(|| DAY.saturating_mul(days)),
        max_backups: (backups > 0).then_some(backups),
        local_time: boolean(&fields, "localtime")?,
        compress: boolean(&fields, "compress")?,
    })
}

fn invalid(reason: String) -> FlagError {
    FlagError::new(format!(
        "invalid log rotation config: {reason} (--log-rotation-config-json)"
    ))
}

fn lower_case_names(fields: Map<String, Value>) -> Map<String, Value> {
    let fields = fields.into_iter();
    fields
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect()
}

fn integer(fields: &Map<String, Value>, name: &str) -> Result<i64, FlagError> {
    match fields.get(name) {
        None | Some(Value::Null) => Ok(0),
        Some(value) => value
            .as_i64()
            .ok_or_else(|| invalid(format!("{name} is {value}, which is not an integer"))),
    }
}

fn boolean(fields: &Map<String, Value>, name: &str) -> Result<bool, FlagError> {
    match fields.get(name) {
        None | Some(Value::Null) => Ok(false),
        Some(value) => value
            .as_bool()
            .ok_or_else(|| invalid(format!("{name} is {value}, which is not a boolean"))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;
    use super::*;

    fn read(flags: &[&str]) -> Result<Option<Rotation>, String> {
        Ok(settings(flags, &[])?.log.rotation)
    }

    fn rotation_of(json: &str) -> Result<Rotation, String> {
        let json = format!("--log-rotation-config-json={json}");
        let flags = ["--enable-log-rotation", "--log-outputs=/tmp/x.log", &json];
        read(&flags).map(|rotation| rotation.expect("rotation is enabled"))
    }

    #[test]
    fn the_defaults_are_those_of_etcd() {
        assert_eq!(read(&[]), Ok(None));
        let rotation = read(&["--enable-log-rotation", "--log-outputs=/tmp/x.log"]);
        let expected = Rotation {
            max_bytes: 100 << 20,
            max_age: None,
            max_backups: None,
            local_time: false,
            compress: false,
        };
        assert_eq!(rotation, Ok(Some(expected.clone())));
        for json in ["{}", "null", r#"{"unknown": 1, "maxsize": null}"#] {
            assert_eq!(rotation_of(json), Ok(expected.clone()), "{json}");
        }
    }

    #[test]
    fn the_fields_are_those_of_lumberjack() {
        let json = r#"{"MaxSize":1,"maxage":2,"maxbackups":3,"localtime":true,"compress":true}"#;
        let rotation = rotation_of(json).unwrap();
        assert_eq!(rotation.max_bytes, 1 << 20);
        assert_eq!(rotation.max_age, Some(2 * DAY));
        assert_eq!(rotation.max_backups, Some(3));
        assert!(rotation.local_time && rotation.compress);
    }

    #[test]
    fn errors_are_one_line() {
        for (json, expected) in [
            ("", "improperly formatted log rotation config: "),
            ("{maxsize:1}", "improperly formatted log rotation config: "),
            ("[]", "invalid log rotation config: "),
            (r#"{"maxsize":"1"}"#, "invalid log rotation config: maxsize"),
            (r#"{"maxsize":1.5}"#, "invalid log rotation config: maxsize"),
            (r#"{"maxsize":-1}"#, "invalid log rotation config: maxsize"),
            (r#"{"compress":1}"#, "invalid log rotation config: compress"),
        ] {
            let error = rotation_of(json).unwrap_err();
            assert!(error.starts_with(expected), "{json}: {error}");
            assert_eq!(error.lines().count(), 1, "{error}");
        }
    }

    #[test]
    fn rotation_needs_exactly_one_file() {
        for outputs in ["default", "stderr,stdout", "/tmp/x.log,/tmp/y.log"] {
            let outputs = format!("--log-outputs={outputs}");
            let error = read(&["--enable-log-rotation", &outputs]).unwrap_err();
            assert!(error.contains("requires a single file path"), "{error}");
        }
        let with_stderr = read(&["--enable-log-rotation", "--log-outputs=stderr,/tmp/x.log"]);
        assert!(with_stderr.unwrap().is_some());
    }
}
