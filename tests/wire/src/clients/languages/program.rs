use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::process::Command;

use super::{Output, users};
use crate::api::tls::cluster::TlsCluster;
use crate::support::command;
use crate::support::options::Options;

/// Maximum duration of one program.
pub const PROGRAM_WAIT: Duration = Duration::from_secs(90);
/// Number of lines of the program's error output in a report.
const ERROR_LINES: usize = 25;

/// A program of `tests/wire/clients`, installed by `cargo xtask clients`.
pub struct Program {
    pub name: &'static str,
    /// The program and its arguments, separated by spaces. `@` is replaced by the folder of the programs.
    command_line: &'static str,
}

pub const PROGRAMS: &[Program] = &[
    program("go", "@go/clients"),
    program(
        "python-json",
        "@python/venv/bin/python @python/json_client.py",
    ),
    program(
        "python-grpc",
        "@python/venv/bin/python @python/grpc_client.py",
    ),
    program(
        "python-aio",
        "@python/venv/bin/python @python/aio_client.py",
    ),
    program("java", "java -cp @java/classes:@java/lib/* Main"),
    program("node", "node @node/main.js"),
    program("curl", "bash @curl/client.sh"),
];

const fn program(name: &'static str, command_line: &'static str) -> Program {
    Program { name, command_line }
}

/// The folder of the installed programs.
pub struct ProgramFolder(PathBuf);

impl ProgramFolder {
    pub fn find(options: &Options) -> Result<ProgramFolder> {
        let folder = &options.clients;
        for name in ["go", "python", "java", "node", "curl"] {
            let program_dir = folder.join(name);
            ensure!(
                program_dir.is_dir(),
                "{} is missing; `cargo xtask clients` installs it",
                program_dir.display()
            );
        }
        Ok(ProgramFolder(folder.clone()))
    }

    /// Runs the program and returns the lines of its output.
    pub async fn run(&self, program: &Program, cluster: &TlsCluster, with_users: bool) -> Output {
        let folder = format!("{}/", self.0.display());
        let words = program.command_line.split(' ');
        let mut words = words.map(|word| word.replace('@', &folder));
        let mut command = Command::new(words.next().context("no program")?);
        command
            .args(words)
            .env("CLIENT_ENDPOINTS", cluster.endpoints())
            .env("CLIENT_CA", cluster.client_ca_bundle());
        for (name, value) in users::SETTINGS {
            match with_users {
                true => command.env(name, value),
                false => command.env_remove(name),
            };
        }
        let output = command::run(&mut command, "", PROGRAM_WAIT).await?;
        let lines: Vec<String> = output.stdout.lines().map(str::to_owned).collect();
        if !output.success() {
            let (status, steps) = (output.status, lines.len());
            let errors: Vec<&str> = output.stderr.lines().collect();
            let first = errors.len().saturating_sub(ERROR_LINES);
            let errors = errors[first..].join("\n");
            bail!("{status} after {steps} steps\n{errors}");
        }
        Ok(lines)
    }
}
