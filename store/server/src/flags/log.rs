//! Converts the flags for the log and the audit log into settings.

use std::path::PathBuf;
use std::time::Duration;

use super::error::FlagError;
use super::name;
use super::rotation;
use super::values::Values;
use crate::settings::{LogOutput, LogSettings};

pub fn read(values: &mut Values) -> Result<LogSettings, FlagError> {
    if values.text(name::LOGGER) != "zap" {
        let given = values.text(name::LOGGER);
        return Err(FlagError::new(format!(
            "unknown logger option {given:?} for flag -logger"
        )));
    }
    let json = match values.text(name::LOG_FORMAT) {
        "json" | "" => true,
        "console" => false,
        other => {
            return Err(FlagError::new(format!(
                "invalid value {other:?} for flag -log-format: must be json or console"
            )));
        }
    };
    let outputs = log_outputs(values.text(name::LOG_OUTPUTS))?;
    let level = log_level(values.text(name::LOG_LEVEL))?;
    let warnings = std::mem::take(&mut values.warnings);
    // As in etcd, 0 means the default for this flag.
    let slow_request = match values.duration(name::WARNING_UNARY_REQUEST_DURATION) {
        Duration::ZERO => mainstay_api::Limits::default().slow_request,
        given => given,
    };
    Ok(LogSettings {
        audit_file: Some(values.text(name::AUDIT_LOG))
            .filter(|path| !path.is_empty())
            .map(Into::into),
        audit_skipped: values
            .text(name::AUDIT_SKIP_PREFIX)
            .split(',')
            .map(str::trim)
            .filter(|prefix| !prefix.is_empty())
            .map(str::to_owned)
            .collect(),
        slow_request,
        slow_apply: values.duration(name::WARNING_APPLY_DURATION),
        rotation: rotation::read(values, &outputs)?,
        level,
        outputs,
        json,
        warnings,
    })
}

/// Accepts the levels of zap, etcd's logging library, in upper or lower case.
fn log_level(given: &str) -> Result<String, FlagError> {
    let level = match given.to_ascii_lowercase().as_str() {
        "debug" => "debug",
        "info" | "" => "info",
        "warn" | "warning" => "warn",
        // zap also has levels above `error`. Mainstay logs nothing at these levels, and treats them as `error`.
        "error" | "dpanic" | "panic" | "fatal" => "error",
        _ => {
            return Err(FlagError::new(format!(
                "invalid value {given:?} for flag -log-level: unrecognized level; use debug, info, warn or error"
            )));
        }
    };
    Ok(level.to_owned())
}

fn log_outputs(given: &str) -> Result<Vec<LogOutput>, FlagError> {
    let mut outputs = Vec::new();
    for output in given.split(',').map(str::trim) {
        let output = match output {
            "default" | "stderr" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            "systemd/journal" => LogOutput::Journal,
            "" => {
                return Err(FlagError::new(format!(
                    "invalid value {given:?} for flag -log-outputs: an output is empty"
                )));
            }
            path => LogOutput::File(PathBuf::from(path.strip_prefix("file://").unwrap_or(path))),
        };
        if !outputs.contains(&output) {
            outputs.push(output);
        }
    }
    Ok(outputs)
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;
    use super::*;

    #[test]
    fn equal_log_outputs_are_merged() {
        let settings = settings(&["--log-outputs=stderr,default,/tmp/x.log"], &[]).unwrap();
        let file = LogOutput::File(PathBuf::from("/tmp/x.log"));
        assert_eq!(settings.log.outputs, [LogOutput::Stderr, file]);
    }
}
