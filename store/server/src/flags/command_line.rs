//! Parses the command line by the rules of Go's flag package: a flag begins with one or two dashes. Its value follows
//! an equals sign or is the next argument. A boolean flag never takes the next argument; without a value it is true.

use super::error::FlagError;
use super::removed::{self, OldValue};
use super::suggest;
use super::table::{Kind, find};
use super::values::Values;

/// The result of parsing the command line.
#[derive(Debug)]
pub enum CommandLine {
    Values(Values),
    /// `--check-flags`.
    Check(Values),
    /// `-h`.
    Summary,
    Help,
    Version,
}

pub fn read(arguments: &[String], commands: &clap::Command) -> Result<CommandLine, FlagError> {
    let mut values = Values::default();
    let (mut wants_version, mut wants_check) = (false, false);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let Some(flag) = without_dashes(argument)? else {
            let advice = suggest::command(argument, commands);
            let error = format!("'{argument}' is not a valid flag{advice}");
            return Err(FlagError::new(error));
        };
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (flag, None),
        };
        match name {
            "h" => return Ok(CommandLine::Summary),
            "help" => return Ok(CommandLine::Help),
            "check-flags" if value.is_none() => {
                wants_check = true;
                continue;
            }
            "version" => {
                wants_version = value.is_none_or(|value| value != "false");
                continue;
            }
            _ => {}
        }
        let mut value_of = |kind| match value {
            Some(value) => Ok(value),
            None if matches!(kind, Kind::Bool | Kind::Any) => Ok("true"),
            None => (rest.next().map(String::as_str))
                .ok_or_else(|| FlagError::new(format!("flag needs an argument: -{name}"))),
        };
        if let Some(definition) = find(name) {
            values.set(definition, value_of(definition.kind)?)?;
        } else if let Some(meaning) = removed::meaning(name) {
            let text = value_of(meaning.kind())?.to_owned();
            values.old.insert(
                name.to_owned(),
                OldValue {
                    meaning,
                    text,
                    is_on_command_line: true,
                },
            );
        } else {
            return Err(FlagError::new(unknown_flag(name)));
        }
    }
    Ok(match (wants_version, wants_check) {
        (true, _) => CommandLine::Version,
        (false, true) => CommandLine::Check(values),
        (false, false) => CommandLine::Values(values),
    })
}

/// The argument without its dashes; `None` if it is not a flag.
fn without_dashes(argument: &str) -> Result<Option<&str>, FlagError> {
    let Some(after_dash) = argument.strip_prefix('-').filter(|rest| !rest.is_empty()) else {
        return Ok(None);
    };
    let flag = after_dash.strip_prefix('-').unwrap_or(after_dash);
    // In Go, `--` ends the flags. In Mainstay, `--` is an error, because all arguments must be flags.
    if flag.is_empty() || flag.starts_with(['-', '=']) {
        return Err(FlagError::new(format!("bad flag syntax: {argument}")));
    }
    Ok(Some(flag))
}

fn unknown_flag(name: &str) -> String {
    let advice = suggest::advice(name, |flag| format!("--{flag}"));
    format!("flag provided but not defined: -{name}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::name;

    fn values(arguments: &[&str]) -> Result<Values, String> {
        let arguments: Vec<String> = arguments.iter().map(|a| (*a).to_owned()).collect();
        match read(&arguments, &crate::commands::definitions()) {
            Ok(CommandLine::Values(values)) => Ok(values),
            Ok(other) => Err(format!("{other:?}")),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn all_forms_of_flags_are_parsed() {
        for line in [
            &["--name=a", "--pre-vote=false"][..],
            &["-name", "a", "-pre-vote=0"],
            &["--name", "b", "-name=a", "--pre-vote=F"],
        ] {
            let values = values(line).unwrap();
            assert_eq!(values.text(find("name").unwrap()), "a");
            assert!(!values.boolean(name::PRE_VOTE));
        }
        let parsed = values(&["--unsafe-no-fsync", "--name=x=y"]).unwrap();
        assert!(parsed.boolean(name::UNSAFE_NO_FSYNC));
        assert_eq!(parsed.text(find("name").unwrap()), "x=y");
    }

    #[test]
    fn the_error_names_the_wrong_argument() {
        let error_of = |line: &[&str]| values(line).unwrap_err();
        assert_eq!(
            error_of(&["--nmae=a"]),
            "flag provided but not defined: -nmae (did you mean --name?)"
        );
        assert_eq!(
            error_of(&["--enable-v9"]),
            "flag provided but not defined: -enable-v9"
        );
        assert_eq!(
            error_of(&["--experimental-x=1"]),
            "flag provided but not defined: -experimental-x"
        );
        assert_eq!(error_of(&["--name"]), "flag needs an argument: -name");
        assert_eq!(error_of(&["serve"]), "'serve' is not a valid flag");
        assert_eq!(
            error_of(&["--pre-vote", "false"]),
            "'false' is not a valid flag"
        );
        assert_eq!(error_of(&["--=x"]), "bad flag syntax: --=x");
        assert_eq!(error_of(&["-"]), "'-' is not a valid flag");
    }

    #[test]
    fn help_ignores_the_arguments_after_it() {
        assert_eq!(values(&["--help", "--nonsense"]).unwrap_err(), "Help");
        assert_eq!(values(&["--version"]).unwrap_err(), "Version");
    }
}
