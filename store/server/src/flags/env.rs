//! Reads flags from environment variables. The name of a variable is `ETCD_` followed by the flag's name in upper case, with
//! `_` instead of `-`.

use super::error::FlagError;
use super::unheeded::Source;
use super::values::Values;
use super::{removed, suggest, table};

const PREFIX: &str = "ETCD_";
/// The commands read such variables, but a member does not.
const OWN_PREFIX: &str = "MAINSTAY_";

/// Adds the values of the environment variables. It is an error to set both a flag and its variable, even if the values
/// are equal or the variable is empty, as in etcd.
pub fn read(
    values: &mut Values,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<(), FlagError> {
    for (variable, value) in environment.filter(|(name, _)| name.starts_with(PREFIX)) {
        let Some(flag) = table::all().find(|flag| variable_of(flag.name) == variable) else {
            let name = variable
                .trim_start_matches(PREFIX)
                .to_ascii_lowercase()
                .replace('_', "-");
            if let Some(meaning) =
                removed::meaning(&name).filter(|_| variable_of(&name) == variable)
            {
                if !value.is_empty() {
                    values.set_old(&name, meaning, value);
                }
                continue;
            }
            let advice = suggest::advice(&name, variable_of);
            let warning = format!("unrecognized environment variable {variable}{advice}");
            values.warnings.push(warning);
            continue;
        };
        if values.is_set(flag) {
            return Err(FlagError::new(format!(
                "conflicting environment variable {variable:?} is shadowed by corresponding \
                 command-line flag --{} (either unset environment variable or disable flag)",
                flag.name
            )));
        }
        if !value.is_empty() {
            values.set(flag, &value).map_err(|error| {
                FlagError::new(format!("environment variable {variable}: {error}"))
            })?;
        }
    }
    Ok(())
}

/// Notes the variables that look like settings, and that the member does not read.
pub fn note_unheeded(values: &mut Values, environment: &[(String, String)]) {
    for (variable, value) in environment {
        let is_read =
            values.file.is_none() && table::all().any(|flag| variable_of(flag.name) == *variable);
        let name = (variable.strip_prefix(PREFIX)).or_else(|| variable.strip_prefix(OWN_PREFIX));
        if let Some(name) = name.filter(|_| !is_read) {
            let flags = suggest::meant(name, table::all().map(|flag| (flag.name, flag.name)));
            values.note_unheeded(Source::Variable(variable.clone()), flags, value);
        }
    }
}

/// The environment variable of a flag.
pub fn variable_of(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_ascii_uppercase().replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::name;

    fn read_variables(pairs: &[(&str, &str)]) -> Result<Values, String> {
        let mut values = Values::default();
        let pairs = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        read(&mut values, pairs).map_err(|error| error.to_string())?;
        Ok(values)
    }

    #[test]
    fn names_are_in_upper_case() {
        let values = read_variables(&[
            ("ETCD_MAX_TXN_OPS", "5"),
            ("PATH", "/bin"),
            ("ETCD_NAME", ""),
        ]);
        let values = values.unwrap();
        assert_eq!(values.unsigned(name::MAX_TXN_OPS), 5);
        assert_eq!(values.text(name::NAME), "default");
        assert!(values.warnings.is_empty());
    }

    #[test]
    fn unknown_variables_warn_and_wrong_values_fail() {
        let values = read_variables(&[("ETCD_NMAE", "x"), ("ETCDCTL_API", "3")]).unwrap();
        assert_eq!(
            values.warnings,
            ["unrecognized environment variable ETCD_NMAE (did you mean ETCD_NAME?)"]
        );
        let error = read_variables(&[("ETCD_PRE_VOTE", "x")]).unwrap_err();
        assert!(
            error.contains("ETCD_PRE_VOTE") && error.contains("-pre-vote"),
            "{error}"
        );
    }
}
