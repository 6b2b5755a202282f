//! `kubectl mainstay migrate`: runs the commands of `store/tools/migrate` on the user's machine. They reach the cluster through
//! port-forwards, and the source directly.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use clap::{Args, Subcommand, ValueHint};
use mainstay_cli::{Output, stdio};
use mainstay_client::Client;
use mainstay_connect::backup::{NewFile, save};
use mainstay_migrate::{self as migrate, OpenOptions, SourceFlags, SwitchOptions};
use mainstay_operator_act::render::member_host;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_member::{Address, Credentials, Member};

use crate::forward::{self, Forwards};
use crate::{Target, certificate};

#[derive(Debug, Args)]
pub struct Place {
    /// Name of the MainstayCluster.
    cluster: String,
    /// One store of the cluster, such as `status.name` of a MainstayStore. Default: the whole cluster.
    #[arg(long, value_name = "NAME")]
    store: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Says whether the standby has opened, how far it is behind, and whether the source is fenced.
    Status {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        from: SourceFlags,
        #[command(flatten)]
        output: Output,
    },
    /// Compares the hashes, fences the source, waits until etcd is stopped, and opens the standby.
    #[command(mut_arg("from_endpoints", |flag| flag.required(true)))]
    Switch {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        from: SourceFlags,
        #[command(flatten)]
        options: SwitchOptions,
    },
    /// Ends a switch before the standby opens, and lifts the fence.
    #[command(mut_arg("from_endpoints", |flag| flag.required(true)))]
    Cancel {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        from: SourceFlags,
    },
    /// Closes the cluster or store, and saves a backup from which etcd continues with the same revisions.
    Back {
        #[command(flatten)]
        place: Place,
        /// File for the backup. A name that ends in `.zst` gives a compressed file. An existing file is replaced when the new backup is complete.
        #[arg(value_parser = stdio::named_path(), value_hint = ValueHint::FilePath)]
        file: PathBuf,
    },
    /// Opens a standby without a switch, because the other copy is gone.
    Open {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        options: OpenOptions,
    },
}

pub async fn run(kubernetes: &Target, action: &Action) -> Result<()> {
    let (Action::Status { place, .. }
    | Action::Switch { place, .. }
    | Action::Cancel { place, .. }
    | Action::Back { place, .. }
    | Action::Open { place, .. }) = action;
    let forwards = forward::open(kubernetes, &place.cluster).await?;
    let target = migrate::Target {
        client: connect(kubernetes, &place.cluster, &forwards).await?,
        store: place.store.clone(),
    };
    match action {
        Action::Status { from, output, .. } => migrate::status(from, &target, *output).await,
        Action::Switch { from, options, .. } => migrate::switch(from, &target, options).await,
        Action::Cancel { from, .. } => migrate::cancel(from, &target).await,
        Action::Back { file, .. } => back(&target, file).await,
        Action::Open { options, .. } => migrate::open(&target, *options).await,
    }
}

async fn connect(kubernetes: &Target, cluster: &str, forwards: &Forwards) -> Result<Client> {
    let source = kubernetes.cluster(cluster).await?.spec.tls.source;
    let pem = certificate::of_operator(kubernetes, cluster).await?;
    if source != TlsSource::Secrets && !forwards.ports.is_empty() {
        let urls = forwards
            .ports
            .values()
            .map(|ports| format!("https://{}", ports.client));
        return Ok(Client::builder().endpoints(urls).tls_pem(pem).build()?);
    }
    // The user's own certificate need not cover 127.0.0.1, so use one member, and verify its name.
    let credentials = Credentials::from_pem(&pem.trusted_ca, &pem.certificate, &pem.key)?;
    let mut last_error = anyhow!("the cluster {cluster} has no pod");
    for (ordinal, ports) in &forwards.ports {
        let address = Address {
            socket: ports.client,
            host: member_host(cluster, &kubernetes.namespace, *ordinal),
        };
        let with_quorum = async {
            let member = Member::connect(&address, &credentials).await?;
            member.members(true).await.map(|_| member)
        };
        match with_quorum.await {
            Ok(member) => return Ok(member.into_client()),
            Err(error) => last_error = error.into(),
        }
    }
    Err(last_error)
}

/// Creates the file first, so that a wrong path closes nothing.
async fn back(target: &migrate::Target, file: &Path) -> Result<()> {
    let shown = file.display();
    let new = NewFile::create(file).with_context(|| format!("cannot write {shown}"))?;
    migrate::back(target, async |snapshot| {
        save(snapshot, new.file(), new.form(), |_, _| {}).await?;
        Ok(new.file().metadata()?.len())
    })
    .await?;
    new.rename().with_context(|| {
        format!("the store is closed, but {shown} is not saved; run `migrate back` again")
    })?;
    println!("Snapshot saved at {shown}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::Options;

    #[test]
    fn only_switch_and_cancel_need_a_source() {
        for (line, is_valid) in [
            ("status db", true),
            ("back db file --store=a", true),
            ("open db", true),
            ("switch db", false),
            ("cancel db", false),
            ("switch db --from-endpoints=e", true),
            ("cancel db --from-endpoints=e", true),
        ] {
            let words = ["plugin", "migrate"].into_iter().chain(line.split(' '));
            assert_eq!(Options::try_parse_from(words).is_ok(), is_valid, "{line}");
        }
    }
}
