//! Commands that run instead of a member. Those in `online/` are clients of a cluster, and those in `offline/` work on
//! files. `snapshot save` and those in `pod/` do both. Flags and defaults are those of etcdutl; for `save`, those of etcdctl.
//!
//! After an error, a command prints one line on stderr and exits with code 1. With wrong flags, it exits with code 2.
//! A new data directory appears only when it is complete.

mod backup_file;
mod offline;
mod online;
mod pod;
mod save;

use std::ffi::OsStr;

use clap::{CommandFactory, Parser, Subcommand};

use self::offline::{certs, documents, import, inspect, restore, status};
use self::online::{archive, doctor, keys, migrate, store, top, usage};
use crate::flags::help;

/// If the first argument is one of these, etcd starts a proxy. Mainstay has no proxy.
const PROXIES: [&str; 2] = ["gateway", "grpc-proxy"];
const EXIT_FAILED: i32 = 1;
const EXIT_USAGE: i32 = 2;

#[derive(Debug, Parser)]
#[command(name = "mainstay", disable_help_subcommand = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Keys(keys::Action),
    /// Says what is wrong with a cluster of Mainstay or etcd, and what to do next. Exits with 1 for a finding, and 3 if it cannot tell.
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
    Pod(pod::Arguments),
    /// Prints a script with which a shell completes commands and flags.
    Completion {
        /// The shell that reads the script.
        shell: clap_complete::Shell,
    },
    /// Writes the manual pages.
    ManPages {
        /// The directory for the pages.
        dir: std::path::PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum Snapshot {
    /// Stores a backup in a file: from a running member, or from the directory of a stopped one.
    Save(save::Arguments),
    /// Shows the hash, revision and size of a backup.
    Status(status::Arguments),
    /// Creates a data directory from a backup.
    Restore(restore::Arguments),
}

/// The program with its commands, without the flags of a member.
pub fn definitions() -> clap::Command {
    CommandLine::command()
}

/// Runs a command if the arguments name one, and returns its exit code.
pub fn run_if_requested() -> Option<i32> {
    let first = std::env::args_os().nth(1)?;
    if let Some(proxy) = PROXIES.iter().find(|proxy| OsStr::new(proxy) == first) {
        eprintln!(
            "Error: {proxy} is not part of this program. The proxy of etcd works with Mainstay: run `etcd {proxy}` with \
             the same flags"
        );
        return Some(EXIT_USAGE);
    }
    definitions().find_subcommand(first)?;
    let line = CommandLine::parse();
    let result = match line.command {
        Command::Snapshot { action } => match action {
            Snapshot::Save(arguments) => save::run(&arguments),
            Snapshot::Status(arguments) => status::run(&arguments),
            Snapshot::Restore(arguments) => restore::run(&arguments),
        },
        Command::Archive { action } => archive::run(action),
        Command::Store { action } => store::run(action),
        Command::Migrate { action } => migrate::run(*action),
        Command::Import(arguments) => import::run(&arguments),
        Command::Inspect(arguments) => inspect::run(&arguments),
        Command::Keys(action) => online::print(keys::run(action)),
        Command::Doctor(arguments) => {
            return Some(
                online::block_on(doctor::run(arguments))
                    .unwrap_or_else(|error| fail(&error, doctor::exit_code(&error))),
            );
        }
        Command::Top(arguments) => online::print(top::run(arguments)),
        Command::Usage(arguments) => online::print(usage::run(arguments)),
        Command::Certs(arguments) => certs::run(&arguments),
        Command::Pod(arguments) => pod::run(&arguments),
        Command::Completion { shell } => {
            documents::print_completion(help::command(definitions()), shell)
        }
        Command::ManPages { dir } => documents::write_man_pages(help::command(definitions()), &dir),
    };
    Some(result.map_or_else(|error| fail(&error, EXIT_FAILED), |()| 0))
}

/// Prints the error as one line, and returns the exit code.
fn fail(error: &anyhow::Error, code: i32) -> i32 {
    eprintln!(
        "Error: {}",
        mainstay_client::text::line(format!("{error:#}").replace('\n', " "))
    );
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_definitions_are_valid() {
        CommandLine::command().debug_assert();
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
