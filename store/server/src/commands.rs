//! Commands that run instead of a member. Those in `online/` are clients of a cluster, and those in `offline/` work on
//! files. `snapshot save` and those in `pod/` do both. Flags and defaults are those of etcdutl; for `save`, those of etcdctl.
//!
//! After an error, a command prints one line on stderr. `store/tools/cli` has the exit codes and the output flag.
//! A new data directory appears only when it is complete.

mod backup_file;
mod etcdctl;
mod offline;
mod online;
pub mod overview;
mod pod;
mod save;
mod words;

use anyhow::Result;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use mainstay_cli::{Exit, Output, stdio};

use self::offline::{certs, decrypt, documents, import, inspect, raise, restore, status};
use self::online::{archive, doctor, keys, migrate, replica, store, top, usage};
use crate::flags::help;

#[derive(Debug, Parser)]
#[command(name = "mainstay", about = help::ABOUT, disable_help_subcommand = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Keys(keys::Action),
    /// Says what is wrong with a cluster of Mainstay or etcd, and what to do next. Exits with 1 for a finding, and 3 if it cannot tell.
    #[command(alias = "status")]
    Doctor(doctor::Arguments),
    /// Shows the load of a cluster by user, address, call and prefix.
    Top(top::Arguments),
    /// Saves, shows or restores a backup in etcd's format.
    Snapshot {
        #[command(subcommand)]
        action: Snapshot,
    },
    /// Archives every write of a cluster, and restores any revision or second from the archive.
    Archive {
        #[command(subcommand)]
        action: archive::Action,
    },
    /// Creates, changes, saves and restores the stores of a cluster. To its clients, each is a separate etcd.
    Store {
        #[command(subcommand)]
        action: store::Action,
    },
    /// Adds and lists replicas, which serve clients without a vote, and switches the voters to another region.
    Replica {
        #[command(subcommand)]
        action: replica::Action,
    },
    /// Moves a running etcd, or a store of another cluster, into Mainstay with the same revisions.
    Migrate {
        #[command(subcommand)]
        action: Box<migrate::Action>,
    },
    /// Creates a Mainstay data directory from the data directory of a stopped etcd member.
    Import(import::Arguments),
    /// Shows the content of a stopped member's data directory, even if it is damaged. Changes nothing.
    Inspect(inspect::Arguments),
    /// Shows which prefixes fill the store of a running member, and which get its writes.
    Usage(usage::Arguments),
    /// Writes CAs, and certificates for members and clients.
    Certs(certs::Arguments),
    /// What the pods of the chart `mainstay` run: prepares volumes, starts the cluster and saves backups.
    #[command(hide = true)]
    Pod(pod::Arguments),
    /// Prints a script with which a shell completes commands and flags.
    Completion {
        /// The shell that reads the script.
        shell: clap_complete::Shell,
    },
    /// Writes the manual pages.
    ManPages {
        /// The directory for the pages.
        #[arg(value_parser = stdio::named_path())]
        dir: std::path::PathBuf,
    },
    /// Prints the version of this program, and that of etcd's API.
    Version {
        #[command(flatten)]
        output: Output,
    },
    /// Lists the commands, or explains one.
    Help {
        /// The words of a command, such as `snapshot save`.
        command: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
enum Snapshot {
    /// Stores a backup in a file: from a running member, or from the directory of a stopped one.
    Save(save::Arguments),
    /// Shows the hash, revision and size of a backup.
    Status(status::Arguments),
    /// Creates a data directory from a backup. The new cluster raises its revision, so that all watchers list again.
    Restore(restore::Arguments),
    /// Prints the --bump-revision with which etcdutl restores a backup so that no revision is used twice.
    BumpRevision(raise::BumpArguments),
    /// Turns an encrypted backup into a file in etcd's format.
    Decrypt(decrypt::Arguments),
}

/// The program with its commands, without the flags of a member.
pub fn definitions() -> clap::Command {
    mainstay_cli::examples::attach(
        CommandLine::command(),
        include_str!("commands/examples.txt"),
    )
}

/// Runs a command, unless the arguments are those of a member.
pub fn run_if_requested() -> Option<Exit> {
    let (arguments, program) = (Vec::from_iter(std::env::args_os().skip(1)), definitions());
    let words = match words::of_command(&arguments, &program) {
        Ok(words) => words?,
        Err(usage) => return Some(fail(&usage.into(), None)),
    };
    let matches = program.get_matches_from(words);
    let line = CommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let is_doctor = matches!(line.command, Command::Doctor(_));
    Some(
        run(line.command).unwrap_or_else(|error| match fail(&error, Some(&matches)) {
            // For `doctor`, a failure means that the cluster has a problem.
            Exit::Failure if is_doctor => Exit::Unknown,
            exit => exit,
        }),
    )
}

fn run(command: Command) -> Result<Exit> {
    match command {
        Command::Snapshot { action } => match action {
            Snapshot::Save(arguments) => save::run(&arguments),
            Snapshot::Status(arguments) => status::run(&arguments),
            Snapshot::Restore(arguments) => restore::run(&arguments),
            Snapshot::BumpRevision(arguments) => raise::print_bump(&arguments),
            Snapshot::Decrypt(arguments) => decrypt::run(&arguments),
        },
        Command::Archive { action } => archive::run(action),
        Command::Store { action } => online::block_on(store::run(action)),
        Command::Replica { action } => online::block_on(replica::run(action)),
        Command::Migrate { action } => migrate::run(*action),
        Command::Import(arguments) => import::run(&arguments),
        Command::Inspect(arguments) => inspect::run(&arguments),
        Command::Keys(action) => stdio::ignore_closed_pipe(online::block_on(keys::run(action))),
        Command::Doctor(arguments) => return online::block_on(doctor::run(arguments)),
        Command::Top(arguments) => online::block_on(top::run(arguments)),
        Command::Usage(arguments) => online::block_on(usage::run(arguments)),
        Command::Certs(arguments) => certs::run(&arguments),
        Command::Pod(arguments) => pod::run(&arguments),
        Command::Completion { shell } => documents::print_completion(documented(), shell),
        Command::ManPages { dir } => documents::write_man_pages(documented(), &dir),
        Command::Version { output } => output.print(&help::version_fields(), help::version()),
        Command::Help { command } => overview::print_help(definitions(), &command),
    }?;
    Ok(Exit::Success)
}

/// The whole program, with the flags of a member and the hidden commands.
fn documented() -> clap::Command {
    help::command(definitions()).mut_subcommands(|command| command.hide(false))
}

/// Prints the error as one line.
fn fail(error: &anyhow::Error, matches: Option<&ArgMatches>) -> Exit {
    let mut message = mainstay_bucket::describe(error).replace('\n', " ");
    let last = std::iter::successors(matches, |it| Some(it.subcommand()?.1)).last();
    let has_endpoints = last.is_some_and(|it| it.ids().any(|id| id == "endpoints"));
    if online::is_denied(error)
        && let Some(hint) = mainstay_connect::ignored_variables(has_endpoints)
    {
        message += &format!("; {hint}");
    }
    eprintln!("Error: {}", mainstay_cli::text::line(message));
    Exit::of(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_definitions_are_valid() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn every_command_has_help_and_examples_and_ignores_no_flag() -> Result<()> {
        mainstay_cli::check::commands(definitions(), "mainstay", |line| {
            let arguments = Vec::from_iter(line.iter().map(Into::into));
            let wrong = |text| clap::Error::raw(clap::error::ErrorKind::UnknownArgument, text);
            match words::of_command(&arguments, &definitions()).map_err(|usage| wrong(usage.0))? {
                Some(words) => definitions().try_get_matches_from(words).map(drop),
                None => crate::flags::data_dir_and_values(line, &definitions())
                    .map(drop)
                    .ok_or_else(|| wrong("a member refuses these flags".to_owned())),
            }
        })
    }

    #[test]
    fn the_defaults_are_those_of_etcdutl() {
        let line =
            CommandLine::try_parse_from(["mainstay", "snapshot", "restore", "a.db"]).unwrap();
        let Command::Snapshot {
            action: Snapshot::Restore(arguments),
        } = line.command
        else {
            panic!("{line:?}");
        };
        let cluster = &arguments.cluster;
        assert_eq!(cluster.name, "default");
        assert_eq!(cluster.initial_cluster, "default=http://localhost:2380");
        assert_eq!(cluster.initial_cluster_token, "etcd-cluster");
        assert!(!arguments.skip_hash_check && arguments.raise.bump_revision == 0);
        assert!(CommandLine::try_parse_from(["mainstay", "snapshot", "restore"]).is_err());
        assert!(
            CommandLine::try_parse_from(["mainstay", "snapshot", "save", "x", "--nope"]).is_err()
        );
    }
}
