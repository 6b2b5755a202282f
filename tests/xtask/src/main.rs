//! `cargo xtask`: the entry point for all development tasks of this repository.
//!
//! Each task is one module. This crate must compile fast, because every task waits for it, so it must
//! not depend on a crate of `store/`. Read next: `src/suites/table.rs`, which lists what a change must
//! pass, and `src/up.rs`, which starts a local cluster.

mod bench;
mod charts;
mod crds;
mod deb;
mod demo;
mod dist;
mod docs;
mod fuzz;
mod image;
mod installed;
mod kube;
mod kubernetes_fields;
mod last_release;
mod status;
mod step;
mod suites;
mod test;
mod tidy;
mod up;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use xtask::{clients, peers, server};

/// Development tasks of this repository
#[derive(Parser)]
#[command(bin_name = "cargo xtask", disable_help_subcommand = true)]
struct CommandLine {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run a cluster on loopback until Ctrl-C
    Up(up::Options),
    /// Run a job scheduler with two replicas and some workers on a cluster of its own
    Demo {
        #[arg(long, default_value_t = 3)]
        workers: usize,
    },
    /// Build the manual as a site, and serve it until Ctrl-C
    Docs(docs::Options),
    /// Check the format, and run the lints and the unit tests; needs neither Go nor root
    Check,
    /// Run the tests; without a flag, only those that need no more than `up`
    Test(test::Options),
    /// A step of a suite
    #[command(subcommand, hide = true)]
    Step(step::Task),
    /// Compare the performance of etcd and Mainstay; `bench --help` lists the benchmarks
    #[command(disable_help_flag = true)]
    Bench(Arguments),
    /// Fuzz the parsers of the server
    Fuzz(fuzz::Options),
    /// Build etcd, Kubernetes and other tools in the versions of tests/peers
    Peers(ProgramOptions),
    /// Run a real Kubernetes node
    #[command(subcommand)]
    Kube(kube::Task),
    /// Update the generated files of the Helm chart, and the kustomize base
    Charts {
        #[arg(value_parser = ["render"])]
        command: String,
    },
    /// Build container images as archives
    Image(image::Options),
    /// Make a release
    #[command(subcommand)]
    Dist(dist::Task),
    /// Install the server from an archive and a Debian package, and try it
    Installed(installed::Options),
    /// Compile the examples and guides of the last release against the client library, and run them
    LastRelease,
    /// Install the client programs of tests/wire/clients
    Clients(ProgramOptions),
    /// Build the server and print its path
    Server {
        /// With planted faults, which the tests must detect
        #[arg(long, conflicts_with = "release")]
        planted: bool,
        #[arg(long)]
        release: bool,
    },
    /// Check the repository rules and list long files and functions
    Tidy,
    /// Generate the operator's CRDs in crds/
    Crds,
    /// Generate the table with which `mainstay get` decodes objects of Kubernetes
    KubernetesFields,
    /// Check the tools of `test --full`, or of another tier; if run as root, install missing ones
    Setup(test::TierFlags),
}

/// Arguments that another program parses.
#[derive(clap::Args)]
struct Arguments {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

#[derive(clap::Args)]
struct ProgramOptions {
    /// Only these programs
    names: Vec<String>,
    /// Print the path of the programs' folder on standard output
    #[arg(long)]
    path: bool,
}

impl ProgramOptions {
    /// Builds the programs with `ensure`, which returns their folder.
    fn build(&self, ensure: fn(&[&str]) -> anyhow::Result<PathBuf>) -> anyhow::Result<()> {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let folder = ensure(&names)?;
        match self.path {
            true => println!("{}", folder.display()),
            false => eprintln!("the programs are in {}", folder.display()),
        }
        Ok(())
    }
}

fn main() -> ExitCode {
    match run(CommandLine::parse().task) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> anyhow::Result<()> {
    match task {
        Task::Up(options) => up::run(&options),
        Task::Demo { workers } => demo::run(workers),
        Task::Docs(options) => docs::run(&options),
        Task::Check => test::check(),
        Task::Test(options) => test::run(&options),
        Task::Step(task) => step::run(&task),
        Task::Installed(options) => installed::run(&options),
        Task::LastRelease => last_release::run(),
        Task::Bench(arguments) => bench::run(&arguments.arguments),
        Task::Fuzz(options) => fuzz::run(&options),
        Task::Peers(options) => options.build(peers::ensure),
        Task::Kube(task) => kube::run(&task),
        Task::Charts { .. } => charts::render(),
        Task::Image(options) => image::run(&options),
        Task::Dist(task) => dist::run(&task),
        Task::Clients(options) => options.build(clients::ensure),
        Task::Server { planted, release } => {
            let program = match (planted, release) {
                (true, _) => server::planted_build()?,
                (_, true) => server::release_build()?,
                _ => server::dev_build()?,
            };
            println!("{}", program.display());
            Ok(())
        }
        Task::Tidy => tidy::run(),
        Task::KubernetesFields => kubernetes_fields::run(),
        Task::Crds => crds::run(),
        Task::Setup(flags) => test::install_tools(&flags),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        super::CommandLine::command().debug_assert();
    }
}
