//! Reads etcd's flags and environment variables into [`Settings`].
//!
//! One table (`flags/table.rs`) lists every flag of etcd 3.7 with its default, and whether it has an effect
//! in Mainstay. If a flag is wrong, the process prints one line that names the flag, and exits with code 2. It
//! creates no file before that.

mod access;
mod auth;
mod bitnami;
mod check;
pub mod cluster;
mod command_line;
mod config_file;
mod discovery;
mod env;
mod error;
mod gates;
mod go;
pub mod help;
mod log;
pub mod memory;
pub mod memory_limit;
mod name;
#[cfg(test)]
mod reference;
mod removed;
mod rotation;
pub mod suggest;
mod table;
mod telemetry;
mod tls;
mod unheeded;
pub mod urls;
mod values;

use std::io::Write;
use std::path::PathBuf;

use self::error::FlagError;
use self::values::Values;
use crate::settings::Settings;

/// What `main` must do.
pub enum Action {
    Run(Box<Settings>),
    /// Only say whether the member would start.
    Check(Box<Settings>),
    /// Exit with this code.
    Exit(i32),
}

/// Exit code for wrong flags and for settings that contradict each other.
const EXIT_USAGE: i32 = 2;

/// Reads the arguments and environment of this process. Prints help, version or an error.
/// The help lists `commands`, and the message about a wrong argument suggests one of them.
pub fn from_process(commands: clap::Command) -> Action {
    let mut arguments = Vec::new();
    for argument in std::env::args_os().skip(1) {
        match argument.into_string() {
            Ok(argument) => arguments.push(argument),
            Err(invalid) => {
                return print_error(&FlagError::new(format!(
                    "argument {invalid:?} is not UTF-8"
                )));
            }
        }
    }
    match read(&arguments, variables(), commands) {
        Ok(ParsedArguments::Settings(settings)) => Action::Run(settings),
        Ok(ParsedArguments::Check(settings)) => Action::Check(settings),
        Ok(ParsedArguments::Text(text)) => {
            // Ignore errors: stdout may be closed.
            let _ = std::io::stdout().write_all(text.as_bytes());
            Action::Exit(0)
        }
        Err(error) => print_error(&error),
    }
}

/// The result of parsing the command line.
enum ParsedArguments {
    Settings(Box<Settings>),
    Check(Box<Settings>),
    /// The text of `--help` or `--version`.
    Text(String),
}

fn read(
    arguments: &[String],
    environment: impl Iterator<Item = (String, String)>,
    commands: clap::Command,
) -> Result<ParsedArguments, FlagError> {
    let (values, action): (_, fn(_) -> _) = match command_line::read(arguments, &commands)? {
        command_line::CommandLine::Summary => {
            return Ok(ParsedArguments::Text(help::summary(commands)));
        }
        command_line::CommandLine::Help => return Ok(ParsedArguments::Text(help::help(commands))),
        command_line::CommandLine::Version => return Ok(ParsedArguments::Text(help::version())),
        command_line::CommandLine::Values(values) => (values, ParsedArguments::Settings),
        command_line::CommandLine::Check(values) => (values, ParsedArguments::Check),
    };
    let environment: Vec<(String, String)> = environment.collect();
    let values = with_variables_or_file(values, &environment)?;
    bitnami::check(&values, &environment)?;
    Ok(action(Box::new(removed::translated(
        values,
        check::settings,
    )?)))
}

fn with_variables_or_file(
    mut given: Values,
    environment: &[(String, String)],
) -> Result<Values, FlagError> {
    if let Some(path) = config_file::path(&given, environment) {
        return config_file::load(&given, &path, environment);
    }
    env::read(&mut given, environment.iter().cloned())?;
    env::note_unheeded(&mut given, environment);
    config_file::note_ignored_files(&mut given);
    Ok(given)
}

/// The data directory and all given values of a member with these arguments. `None` if they are wrong, or those of a command.
pub fn data_dir_and_values(
    arguments: &[String],
    commands: &clap::Command,
) -> Option<(PathBuf, Vec<String>)> {
    use command_line::CommandLine;
    let (CommandLine::Values(given) | CommandLine::Check(given)) =
        command_line::read(arguments, commands).ok()?
    else {
        return None;
    };
    let values = with_variables_or_file(given, &Vec::from_iter(variables())).ok()?;
    let given = values.flags().map(|flag| values.text(flag).to_owned());
    Some((check::data_dir(&values), given.collect()))
}

/// Skips variables that are not UTF-8. The variables of etcd are always UTF-8.
fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
}

fn print_error(error: &FlagError) -> Action {
    eprintln!("mainstay: {error}");
    Action::Exit(EXIT_USAGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads flags and environment variables like the real process.
    pub fn settings(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Settings, String> {
        let arguments: Vec<String> = arguments.iter().map(|a| (*a).to_owned()).collect();
        let pairs = environment
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        match read(&arguments, pairs, crate::commands::definitions()) {
            Ok(ParsedArguments::Settings(settings) | ParsedArguments::Check(settings)) => {
                Ok(*settings)
            }
            Ok(ParsedArguments::Text(text)) => Err(text),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn help_and_version_print_text() {
        // An unknown flag before `--help` is reported as an error.
        assert!(
            settings(&["--nonsense", "--help"], &[])
                .unwrap_err()
                .contains("-nonsense")
        );
        assert!(
            settings(&["-h"], &[])
                .unwrap_err()
                .contains("--listen-client-urls")
        );
        let lines = |flag| settings(&[flag], &[]).unwrap_err().lines().count();
        assert!(4 * lines("-h") < lines("--help"));
        let version = settings(&["--version"], &[]).unwrap_err();
        assert!(
            version.starts_with("etcd Version: 3.7.5\nGit SHA: "),
            "{version}"
        );
    }

    #[test]
    fn a_flag_and_its_variable_cannot_both_be_set() {
        let from_variable = settings(&[], &[("ETCD_NAME", "infra1")]).unwrap();
        assert_eq!(from_variable.name, "infra1");
        for value in ["infra1", "other", ""] {
            let error = settings(&["--name=infra1"], &[("ETCD_NAME", value)]).unwrap_err();
            assert!(
                error.contains("ETCD_NAME") && error.contains("shadowed"),
                "{error}"
            );
        }
    }

    #[test]
    fn the_flags_of_kubeadm_are_accepted() {
        let flags = [
            "--name=cp-1",
            "--data-dir=/var/lib/etcd",
            "--feature-gates=InitialCorruptCheck=true",
            "--listen-client-urls=http://127.0.0.1:2379,http://10.0.0.1:2379",
            "--advertise-client-urls=http://10.0.0.1:2379",
            "--listen-peer-urls=http://10.0.0.1:2380",
            "--initial-advertise-peer-urls=http://10.0.0.1:2380",
            "--initial-cluster=cp-1=http://10.0.0.1:2380",
            "--snapshot-count=10000",
            "--listen-metrics-urls=http://127.0.0.1:2381",
            "--watch-progress-notify-interval=5s",
        ];
        let settings = settings(&flags, &[]).unwrap();
        assert_eq!(settings.listen_client.len(), 2);
        assert_eq!(settings.watch_progress_interval.as_secs(), 5);
        assert_eq!(settings.initial_cluster[0].0, "cp-1");
    }
}
