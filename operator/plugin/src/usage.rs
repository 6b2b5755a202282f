//! `kubectl mainstay usage`: shows which prefixes fill the store, and which get its writes. It asks a member through a
//! port-forward, with the operator's certificate.

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use mainstay_cli::{Output, UsageTable};
use mainstay_operator_act::render::member_host;
use mainstay_operator_member::maintenance::UsageOptions;
use mainstay_operator_member::{Address, Credentials, Member};

use super::{Target, certificate, forward};

#[derive(Debug, Args)]
pub struct Usage {
    /// Name of the MainstayCluster.
    cluster: String,
    /// Counts only the keys with this prefix.
    prefix: Option<String>,
    /// The number of levels below the prefix.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    depth: u32,
    /// The character that ends a level of a key.
    #[arg(long, default_value = "/")]
    separator: String,
    /// Lists a prefix if it has this share of the bytes or of the writes, from 0.1 to 100.
    #[arg(long, default_value_t = 1.0)]
    min_percent: f64,
    /// Counts writes for this time. 0 counts none.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(..=60))]
    seconds: u64,
    #[command(flatten)]
    output: Output,
}

pub async fn run(target: &Target, arguments: &Usage) -> Result<()> {
    let cluster = &arguments.cluster;
    target.cluster(cluster).await?;
    let pem = certificate::of_operator(target, cluster).await?;
    let credentials = Credentials::from_pem(&pem.trusted_ca, &pem.certificate, &pem.key)?;
    let mut options = UsageOptions::default();
    options.prefix = arguments.prefix.clone().unwrap_or_default().into();
    options.separator = arguments.separator.clone().into();
    options.depth = arguments.depth;
    options.min_percent = arguments.min_percent;
    options.sample = Duration::from_secs(arguments.seconds);
    let forwards = forward::open(target, cluster).await?;
    let mut last_error = anyhow!("the cluster {cluster} has no pod");
    for (ordinal, ports) in &forwards.ports {
        let address = Address {
            socket: ports.client,
            host: member_host(cluster, &target.namespace, *ordinal),
        };
        let ask = async {
            Member::connect(&address, &credentials)
                .await?
                .usage(&options)
                .await
        };
        match ask.await {
            Ok(usage) => return arguments.output.print(&usage, UsageTable(&usage)),
            Err(error) => last_error = error.into(),
        }
    }
    Err(last_error)
}
