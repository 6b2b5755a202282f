//! The commands of `kubectl mainstay`: they show clusters and send requests to the operator. They only use the API server: to
//! request something, they change a resource, and the operator reacts to the change. Only `migrate` also connects to
//! something else, its source. Start with `doctor.rs`.

// Replaces `println!` and its relatives by macros that ignore a closed pipe. So a command finishes its changes under `| head`.
#[macro_use(eprintln, print, println)]
extern crate anstream;

mod backup;
mod certificate;
mod completion;
mod doctor;
mod events;
mod forward;
mod migrate;
mod objects;
mod recover;
mod report;
mod request;
mod status;
mod usage;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueHint};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, Resource};
use mainstay_cli::{Exit, Output, examples, stdio};
use mainstay_operator_api::condition::ConditionType;
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};
use serde::de::DeserializeOwned;

/// Shows Mainstay clusters and sends requests to the operator.
#[derive(Debug, Parser)]
#[command(name = "kubectl mainstay", bin_name = "kubectl mainstay", version)]
pub struct Options {
    /// Namespace of the cluster. Default: the namespace of the context.
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// Context in the kubeconfig.
    #[arg(long, global = true)]
    context: Option<String>,
    /// The kubeconfig file. Default: the variable `KUBECONFIG`, or `~/.kube/config`.
    #[arg(long, global = true, value_parser = stdio::named_path(), value_hint = ValueHint::FilePath)]
    kubeconfig: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows a cluster, its members and its conditions.
    Status {
        /// Name of the MainstayCluster.
        cluster: String,
        #[command(flatten)]
        output: Output,
    },
    /// Explains what is wrong with a cluster, what the operator does next, and what you can do. Exits with 1 for a
    /// problem, and 3 if it cannot tell.
    Doctor {
        /// Name of the MainstayCluster.
        cluster: String,
        #[command(flatten)]
        output: Output,
    },
    /// Shows which prefixes fill the store, and which get its writes.
    Usage(usage::Usage),
    /// Moves the leadership to another member.
    MoveLeader {
        /// Name of the MainstayCluster.
        cluster: String,
        /// Name of the member, such as `db-2`.
        member: String,
    },
    /// Changes a member.
    #[command(subcommand)]
    Member(Member),
    /// Writes the client certificate of the user `root` into files, and shows how to use it.
    Certificate {
        /// Name of the MainstayCluster.
        cluster: String,
        /// Directory for the files.
        #[arg(long, default_value = ".", value_parser = stdio::named_path(), value_hint = ValueHint::DirPath)]
        out: PathBuf,
    },
    /// Hibernates a cluster: stops its pods and keeps its volumes.
    Hibernate {
        /// Name of the MainstayCluster.
        cluster: String,
        /// Start the pods again.
        #[arg(long)]
        wake: bool,
    },
    /// Pauses the operator for a cluster: it still reports the status, but repairs nothing and renews no certificates.
    Pause {
        /// Name of the MainstayCluster.
        cluster: String,
    },
    /// Lets the operator manage a paused cluster again.
    Resume {
        /// Name of the MainstayCluster.
        cluster: String,
    },
    /// Takes a backup and verifies it.
    Backup(backup::Backup),
    /// Creates a cluster from a backup, or replaces the data of a cluster by a backup.
    Restore(backup::Restore),
    /// Recovers a cluster from one survivor after a majority was lost. First shows what will be lost and asks for confirmation.
    Recover(recover::Recover),
    /// Shows, completes or cancels a live migration into a cluster or one of its stores.
    #[command(subcommand)]
    Migrate(Box<migrate::Action>),
    /// Collects objects, events and logs for a support request. The report contains no Secrets.
    Report {
        /// Name of the MainstayCluster.
        cluster: String,
        /// File for the YAML documents. Default: `-`, the standard output.
        #[arg(long)]
        out: Option<PathBuf>,
        /// Number of lines to collect from each log, including the log from before the last restart. 0 collects no logs.
        #[arg(long, default_value_t = 1000)]
        log_lines: u32,
    },
    /// Prints a script with which a shell completes `kubectl-mainstay`.
    ///
    /// To complete `kubectl mainstay`, create a link to the plugin with the name `kubectl_complete-mainstay` in your PATH.
    Completion {
        /// The shell that reads the script.
        shell: clap_complete::Shell,
    },
    /// Prints the version of the plugin.
    Version,
}

#[derive(Debug, Subcommand)]
enum Member {
    /// Replaces a member and its volume. The new member gets its data from the others. Asks first on a terminal.
    Replace {
        /// Name of the MainstayCluster.
        cluster: String,
        /// Name of the member, such as `db-2`.
        member: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

fn definitions() -> clap::Command {
    examples::attach(Options::command(), include_str!("examples.txt"))
}

fn main() -> ExitCode {
    let outcome = match completion::requested() {
        Some(words) => {
            stdio::print(completion::answer(definitions(), &words)).map(|()| Exit::Success)
        }
        None => start(),
    };
    let exit = outcome.unwrap_or_else(|error| {
        eprintln!("Error: {error:?}");
        Exit::of(&error)
    });
    exit.into()
}

fn start() -> Result<Exit> {
    let options = Options::from_arg_matches(&definitions().get_matches())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(run(&options));
    // After a switch, the lookup of a stopped member's name may never end.
    runtime.shutdown_background();
    result
}

async fn run(options: &Options) -> Result<Exit> {
    // `completion` and `version` work without a kubeconfig.
    let target = async || Target::new(options).await;
    match &options.command {
        Command::Status { cluster, output } => status::run(&target().await?, cluster, output).await,
        Command::Doctor { cluster, output } => {
            return doctor::run(target().await, cluster, output).await;
        }
        Command::Usage(arguments) => usage::run(&target().await?, arguments).await,
        Command::MoveLeader { cluster, member } => {
            request::move_leader(&target().await?, cluster, member).await
        }
        Command::Member(Member::Replace {
            cluster,
            member,
            yes,
        }) => request::replace(&target().await?, cluster, member, *yes).await,
        Command::Certificate { cluster, out } => {
            certificate::run(&target().await?, cluster, out).await
        }
        Command::Hibernate { cluster, wake } => {
            request::hibernate(&target().await?, cluster, !wake).await
        }
        Command::Pause { cluster } => request::pause(&target().await?, cluster, true).await,
        Command::Resume { cluster } => request::pause(&target().await?, cluster, false).await,
        Command::Backup(arguments) => backup::run(&target().await?, arguments).await,
        Command::Restore(arguments) => backup::restore(&target().await?, arguments).await,
        Command::Recover(arguments) => recover::run(&target().await?, arguments).await,
        Command::Migrate(action) => Box::pin(migrate::run(&target().await?, action)).await,
        Command::Report {
            cluster,
            out,
            log_lines,
        } => report::run(&target().await?, cluster, out.as_deref(), *log_lines).await,
        Command::Completion { shell } => completion::print_script(*shell, definitions()),
        Command::Version => stdio::print(definitions().render_version()),
    }
    .map(|()| Exit::Success)
}

/// The API server and the namespace of the cluster.
struct Target {
    client: Client,
    namespace: String,
}

impl Target {
    async fn new(options: &Options) -> Result<Target> {
        let config = config(options).await?;
        let namespace = options.namespace.clone();
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
        Ok(Target {
            client: Client::try_from(config)?,
            namespace,
        })
    }

    fn clusters(&self) -> Api<MainstayCluster> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn cluster(&self, name: &str) -> Result<MainstayCluster> {
        self.get(name).await
    }

    async fn get<K>(&self, name: &str) -> Result<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
            + Clone
            + std::fmt::Debug
            + DeserializeOwned,
    {
        let (kind, namespace) = (K::kind(&()), &self.namespace);
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_opt(name).await;
        let found = found.with_context(|| format!("{kind} {name} cannot be read"))?;
        found.with_context(|| format!("there is no {kind} {name} in {namespace}"))
    }
}

fn condition(status: &MainstayClusterStatus, kind: ConditionType) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|condition| condition.type_ == kind.to_string())
}

async fn config(options: &Options) -> Result<Config> {
    let choice = KubeConfigOptions {
        context: options.context.clone(),
        ..KubeConfigOptions::default()
    };
    let config = match &options.kubeconfig {
        Some(path) => Config::from_custom_kubeconfig(Kubeconfig::read_from(path)?, &choice).await,
        None => Config::from_kubeconfig(&choice).await,
    };
    config.context("the kubeconfig cannot be used")
}

#[test]
fn all_commands_have_help_and_valid_examples() -> Result<()> {
    mainstay_cli::check::commands(definitions(), "kubectl mainstay", |words| {
        let program = definitions().no_binary_name(true);
        program.try_get_matches_from(words).map(drop)
    })
}
