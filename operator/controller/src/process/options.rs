//! The command-line flags of the operator.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use k8s_openapi::api::core::v1::Toleration;

/// Runs Mainstay clusters on Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "mainstay-operator", version)]
pub struct Options {
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    pub run: Run,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Tasks that run in the Kubernetes Jobs that the operator creates.
    #[command(subcommand)]
    Agent(Box<mainstay_operator_agent::Task>),
    /// Checks whether an operator is ready.
    Check(super::check::Arguments),
}

/// Flags for running the operator itself.
#[derive(Clone, Debug, Args)]
pub struct Run {
    /// Namespace to watch; can be repeated. Default: all namespaces.
    #[arg(long = "namespace")]
    pub namespaces: Vec<String>,
    /// Address for `/livez`, `/readyz` and `/metrics`. `[::]` and `0.0.0.0` mean all addresses.
    #[arg(long, default_value = "[::]:8080")]
    pub listen: SocketAddr,
    /// Namespace of the Lease for leader election. Default: the namespace of the operator's service account.
    #[arg(long)]
    pub lease_namespace: Option<String>,
    /// Name of the Lease. Only the operator that holds it is active.
    #[arg(long, default_value = "mainstay-operator")]
    pub lease_name: String,
    /// Identity of this process in the Lease. Default: the host name.
    #[arg(long)]
    pub identity: Option<String>,
    /// Image repository of the server, for clusters that do not set one.
    #[arg(long, default_value = "mainstay")]
    pub server_repository: String,
    /// Image of the operator, for the jobs that it creates.
    #[arg(long)]
    pub operator_image: Option<String>,
    /// Secret with credentials for the registry of the images; can be repeated. A backup job uses it only if the cluster of
    /// the backup was deleted. The Secret must exist in the namespace of the backup.
    #[arg(long = "image-pull-secret")]
    pub image_pull_secrets: Vec<String>,
    /// Toleration for backup jobs; can be repeated. A job uses it only if the cluster of the backup was deleted. The value is
    /// JSON, such as `{"key":"dedicated","operator":"Exists"}`.
    #[arg(long = "job-toleration", value_parser = toleration)]
    pub job_tolerations: Vec<Toleration>,
    /// Create pods without a user id, because the platform assigns one. Always active on OpenShift.
    #[arg(long)]
    pub platform_users: bool,
    /// DNS domain of the Kubernetes cluster. Default: taken from `/etc/resolv.conf`.
    #[arg(long)]
    pub cluster_domain: Option<String>,
    /// Number of objects of each kind that are reconciled at the same time.
    #[arg(long, default_value_t = 4)]
    pub concurrency: u16,
    /// Kubeconfig file, for running the operator outside of Kubernetes.
    #[arg(long)]
    pub kubeconfig: Option<PathBuf>,
    /// Log level, or levels for modules.
    #[arg(long, default_value = "info,kube=warn")]
    pub log_level: String,
}

fn toleration(json: &str) -> Result<Toleration, serde_json::Error> {
    serde_json::from_str(json)
}

/// Finds the DNS domain of the Kubernetes cluster in the `search` line of a pod's `/etc/resolv.conf`.
pub fn domain(resolv_conf: &str) -> Option<String> {
    let searches = resolv_conf
        .lines()
        .filter_map(|line| line.strip_prefix("search"));
    // The first name is `<namespace>.svc.<domain>`. If the namespace is called `svc`, this name also starts with `svc.`
    // and would give a wrong domain, so skip it.
    let names = searches.flat_map(str::split_whitespace);
    let mut names = names.filter(|name| !name.starts_with("svc.svc."));
    names.find_map(|name| {
        name.strip_prefix("svc.")
            .map(|rest| rest.trim_end_matches('.').to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_comes_from_the_search_list() {
        let text =
            "nameserver 10.96.0.10\nsearch prod.svc.k8s.example svc.k8s.example k8s.example\n";
        assert_eq!(domain(text).as_deref(), Some("k8s.example"));
        let text = "search svc.svc.k8s.example svc.k8s.example k8s.example\n";
        assert_eq!(domain(text).as_deref(), Some("k8s.example"));
        assert_eq!(domain("search example.com\n"), None);
    }

    #[test]
    fn without_a_subcommand_the_operator_runs() {
        let options = Options::try_parse_from(["mainstay-operator"]).unwrap();
        assert!(options.command.is_none() && options.run.namespaces.is_empty());
        let two = ["x", "--namespace=a", "--namespace=b"];
        let options = Options::try_parse_from(two).unwrap();
        assert_eq!(options.run.namespaces, ["a", "b"]);
    }

    #[test]
    fn all_commands_are_well_formed() {
        <Options as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn tolerations_are_json() {
        let parse = |json: &str| {
            let argument = format!("--job-toleration={json}");
            Options::try_parse_from(["mainstay-operator", &argument])
        };
        let options = parse(r#"{"key":"dedicated","operator":"Exists"}"#).unwrap();
        let [toleration] = &options.run.job_tolerations[..] else {
            panic!("{:?}", options.run.job_tolerations);
        };
        assert_eq!(toleration.key.as_deref(), Some("dedicated"));
        assert!(parse("dedicated").is_err());
    }
}
