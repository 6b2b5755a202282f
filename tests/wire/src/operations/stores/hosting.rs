//! A cluster that can have stores, and the commands of its administrator.

use anyhow::{Context, Result, ensure};
use mainstay_client::{Builder, Client, TlsFiles};
use tokio::process::Command;

use crate::support::certificates::Certificates;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

pub const ROOT: &str = "root";

pub struct Hosting {
    pub cluster: Cluster,
    pub root: Client,
}

pub fn plan(options: &Options, size: usize) -> Plan {
    Plan::new(options.subject(), "subject", size)
        .tls(true)
        .flag("--bcrypt-cost=4")
}

impl Hosting {
    /// Starts a cluster with authentication and these stores. Each store has one client, with the name of the store.
    pub async fn start(plan: &Plan, stores: &[&str]) -> Result<Hosting> {
        let mut hosting = Hosting::of(Cluster::start(plan).await?)?;
        enable_auth(&hosting.root, "root's password").await?;
        for name in stores {
            hosting
                .store(&format!("create {name} --client={name}"))
                .await?;
        }
        Ok(hosting)
    }

    pub fn of(mut cluster: Cluster) -> Result<Hosting> {
        let root = client(&mut cluster, ROOT)?;
        Ok(Hosting { cluster, root })
    }

    /// From now on, the connections of the cluster have a certificate with this common name.
    pub fn act_as(&mut self, name: &str) -> Result<&Cluster> {
        certificates(&mut self.cluster)?.select(name)?;
        Ok(&self.cluster)
    }

    pub fn client(&mut self, name: &str) -> Result<Client> {
        client(&mut self.cluster, name)
    }

    /// The program `mainstay` in the directory of the cluster.
    pub fn program(&self, line: &str) -> Command {
        let mut command = Command::new(&self.cluster.members[0].program);
        command
            .current_dir(self.cluster.dir())
            .args(line.split(' '));
        command
    }

    /// Like [`Hosting::program`], connected to the first member as root.
    pub fn command(&mut self, line: &str) -> Result<Command> {
        let mut command = self.program(line);
        command.arg(format!(
            "--endpoints={}",
            self.cluster.members[0].client_url()
        ));
        let certificates = certificates(&mut self.cluster)?;
        certificates.select(ROOT)?;
        command.args(certificates.command_flags());
        Ok(command)
    }

    /// Runs `mainstay store`, which must succeed.
    pub async fn store(&mut self, line: &str) -> Result<String> {
        command::output(&mut self.command(&format!("store {line}"))?).await
    }

    /// Runs `mainstay store`, which must fail with this text.
    pub async fn refused(&mut self, line: &str, text: &str) -> Result<()> {
        let output = command::run(
            &mut self.command(&format!("store {line}"))?,
            "",
            command::LIMIT,
        )
        .await?;
        ensure!(
            !output.success() && output.stderr.contains(text),
            "store {line}: expected {text:?}, got {output:?}"
        );
        Ok(())
    }

    /// Kills and starts all members.
    pub async fn crash(&mut self) -> Result<()> {
        self.cluster.kill_all()?;
        self.act_as(ROOT)?;
        self.cluster.start_all().await?;
        self.root = self.client(ROOT)?;
        Ok(())
    }
}

fn certificates(cluster: &mut Cluster) -> Result<&mut Certificates> {
    cluster.certificates.as_mut().context("stores need TLS")
}

pub fn client(cluster: &mut Cluster, name: &str) -> Result<Client> {
    Ok(builder(cluster, name)?.build()?)
}

pub fn builder(cluster: &mut Cluster, name: &str) -> Result<Builder> {
    let urls = cluster.endpoints();
    Ok(builder_without_endpoints(cluster, name)?.endpoints(urls.split(',')))
}

pub fn builder_without_endpoints(cluster: &mut Cluster, name: &str) -> Result<Builder> {
    let certificates = certificates(cluster)?;
    certificates.select(name)?;
    let files = TlsFiles {
        trusted_ca: Some(certificates.ca.clone()),
        pair: Some((
            certificates.client.cert.clone(),
            certificates.client.key.clone(),
        )),
        skip_verify: false,
    };
    Ok(Client::builder().tls(files).deadline(command::LIMIT / 10))
}

pub async fn enable_auth(client: &Client, password: &str) -> Result<()> {
    let access = client.access();
    access.add_user(ROOT, password).await?;
    access.grant_role(ROOT, ROOT).await?;
    Ok(access.enable().await?)
}

/// All keys of a store with their values, as `a=1 b=2`.
pub async fn content(client: &Client) -> Result<String> {
    let found = client.get("").prefix().await?;
    let pairs = found
        .kvs
        .iter()
        .map(|kv| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii()));
    Ok(Vec::from_iter(pairs).join(" "))
}

pub async fn expect_content(client: &Client, expected: &str) -> Result<()> {
    let found = content(client).await?;
    ensure!(
        found == expected,
        "the store has {found:?}, not {expected:?}"
    );
    Ok(())
}

pub fn expect_error<T: std::fmt::Debug>(
    result: Result<T, mainstay_client::Error>,
    text: &str,
) -> Result<()> {
    ensure!(
        result
            .as_ref()
            .is_err_and(|error| error.to_string().contains(text)),
        "expected {text:?}, got {result:?}"
    );
    Ok(())
}
