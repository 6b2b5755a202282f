//! The flags with which a command connects to running members. They and their variables are those of etcdctl.

pub mod backup;
mod login;
pub mod namespace;
mod reach;
mod source;
mod timeouts;
mod variables;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use mainstay_cli::stdio::named_path;
use mainstay_cli::{Usage, units};
use mainstay_client::{Builder, Client, Resolver, TlsFiles};

use login::{PasswordCache, Secret};
pub use source::SourceFlags;
pub use timeouts::Timeouts;
use variables::Variables;
pub use variables::ignored_variables;

/// The id of the group of all flags of [`Server`], for `conflicts_with`.
pub const CONNECTION_FLAGS: &str = "Server";
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

#[derive(Debug, Args)]
pub struct Server {
    /// The member to connect to. All commands but those that save a backup take several, separated by commas.
    /// Unless this is given, each missing flag comes from a variable, such as `ETCDCTL_ENDPOINTS` or `MAINSTAY_ENDPOINTS` [default: 127.0.0.1:2379]
    #[arg(long)]
    endpoints: Option<String>,
    /// PEM file with the CAs that verify the member's certificate; the CAs of the system by default.
    #[arg(long, value_parser = named_path())]
    cacert: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, requires = "key", value_parser = named_path())]
    cert: Option<PathBuf>,
    /// Key of the client certificate.
    #[arg(long, requires = "cert", value_parser = named_path())]
    key: Option<PathBuf>,
    /// Does not verify the member's certificate.
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// User name, or `name:password`. Commands that manage the cluster need the role root.
    #[arg(long)]
    user: Option<Secret>,
    /// Password of the user. Others can see it in the list of processes, so prefer a file, or the variable `MAINSTAY_PASSWORD`.
    #[arg(long)]
    password: Option<Secret>,
    /// A file with the password in its first line, or `-` for the standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "password")]
    password_file: Option<PathBuf>,
    /// The time limit of each call, such as `5s`. By default 10 s, and longer for backups and hashes.
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    command_timeout: Option<Duration>,
    /// The time limit for opening a connection. By default 5 s.
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    dial_timeout: Option<Duration>,
    #[arg(skip)]
    password_cache: PasswordCache,
    /// Made from [`SourceFlags`].
    #[arg(skip)]
    is_source: bool,
}

impl Server {
    fn variables(&self) -> Variables {
        Variables::of_process(self.endpoints.is_some())
    }

    pub fn endpoints(&self) -> Vec<String> {
        let given = self
            .endpoints
            .clone()
            .or_else(|| self.variables().get("ENDPOINTS").map(str::to_owned));
        let list = given.as_deref().unwrap_or(DEFAULT_ENDPOINT);
        Vec::from_iter(list.split(',').map(|endpoint| endpoint.trim().to_owned()))
    }

    /// The variable usually has all members.
    fn first_endpoint(&self) -> String {
        self.endpoints().into_iter().next().unwrap_or_default()
    }

    /// Connects to the only endpoint, and logs in if a user is set. Each call has one attempt, with this deadline
    /// or that of `--command-timeout`.
    pub async fn connect(&self, deadline: Duration) -> Result<Client> {
        self.connect_to(&self.only_endpoint()?, deadline).await
    }

    fn only_endpoint(&self) -> Result<String> {
        if let Some(endpoints) = self.endpoints.as_ref().filter(|given| given.contains(',')) {
            bail!(Usage(format!(
                "snapshot must be requested to one selected node, not multiple {endpoints}"
            )));
        }
        Ok(self.first_endpoint())
    }

    /// Like [`Server::connect`], for each endpoint.
    pub async fn connect_to_each(&self, deadline: Duration) -> Result<Vec<Client>> {
        let endpoints = self.endpoints();
        let clients = endpoints
            .iter()
            .map(|endpoint| self.connect_to(endpoint, deadline));
        futures::future::try_join_all(clients).await
    }

    pub fn command_timeout(&self) -> Option<Duration> {
        self.command_timeout
    }

    pub fn has_certificate(&self) -> bool {
        self.files().pair.is_some()
    }

    pub fn uses_tls(&self) -> bool {
        self.url(&self.first_endpoint())
            .is_ok_and(|url| url.starts_with("https") || url.starts_with("unixs"))
    }

    async fn connect_to(&self, endpoint: &str, deadline: Duration) -> Result<Client> {
        let url = self.url(endpoint)?;
        let builder = self
            .checked(
                std::slice::from_ref(&url),
                mainstay_probe::reach::Obstacle::is_lasting,
            )
            .await?;
        let builder = builder
            .endpoint(url)
            .deadline(self.command_timeout.unwrap_or(deadline));
        let builder = builder
            .connect_timeout(self.timeouts()?.of_first_connection())
            .resolver(Resolver::system()?);
        Ok(builder.connect_to_first().await?)
    }

    /// A client of all endpoints.
    pub fn client(&self) -> Result<Client> {
        Ok(self.credentials()?.endpoints(self.endpoints()).build()?)
    }

    /// A builder without endpoints.
    pub fn credentials(&self) -> Result<Builder> {
        let variables = self.variables();
        variables.check_one_cluster()?;
        if self.user.is_none() {
            variables.check_one_user()?;
        }
        if self.cert.is_none() {
            variables.check_one_certificate()?;
        } else if self.endpoints().iter().all(|it| it.starts_with("http://")) {
            // The certificate selects the user and the store.
            bail!(Usage::new(
                "--cert is not sent to an endpoint with http://; use https://, or remove --cert and --key"
            ));
        }
        let mut builder = Client::builder();
        if self.files() != TlsFiles::default() {
            builder = builder.tls(self.files());
        }
        if let Some((name, password)) = self.login(&variables)? {
            builder = builder.admin(name, password.expose());
        }
        let timeouts = self.timeouts()?;
        if let Some(limit) = timeouts.command {
            builder = builder.deadline(limit);
        }
        if let Some(limit) = timeouts.dial {
            builder = builder.connect_timeout(limit);
        }
        Ok(builder)
    }

    fn url(&self, endpoints: &str) -> Result<String> {
        let secure = self.files() != TlsFiles::default();
        match endpoints.split_once("://") {
            // As in etcdctl, a certificate flag enables TLS.
            None if secure => Ok(format!("https://{endpoints}")),
            None => Ok(format!("http://{endpoints}")),
            Some(("http" | "https" | "unix" | "unixs", _)) => Ok(endpoints.to_owned()),
            Some(_) => bail!(Usage(format!(
                "--endpoints: a URL must be http, https, unix or unixs: {endpoints}"
            ))),
        }
    }

    fn files(&self) -> TlsFiles {
        let variables = self.variables();
        let pair = self.cert.clone().zip(self.key.clone());
        let skip_verify = variables.get("INSECURE_SKIP_TLS_VERIFY");
        TlsFiles {
            trusted_ca: self
                .cacert
                .clone()
                .or_else(|| variables.get("CACERT").map(PathBuf::from)),
            pair: pair.or_else(|| variables.certificate()),
            skip_verify: self.insecure_skip_tls_verify
                || (self.cacert.is_none() && matches!(skip_verify, Some("true" | "1"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        server: Server,
    }

    fn url(arguments: &[&str]) -> Result<String> {
        let line = ["x"].iter().chain(arguments);
        let server = CommandLine::try_parse_from(line)?.server;
        server.url(&server.only_endpoint()?)
    }

    #[test]
    fn only_one_endpoint_is_allowed_and_a_certificate_enables_tls() {
        assert_eq!(url(&["--endpoints=h:1"]).unwrap(), "http://h:1");
        assert_eq!(url(&["--endpoints=http://h:1"]).unwrap(), "http://h:1");
        assert_eq!(url(&["--endpoints=https://h:1"]).unwrap(), "https://h:1");
        assert_eq!(
            url(&["--endpoints=h:1", "--cacert=c"]).unwrap(),
            "https://h:1"
        );
        assert_eq!(url(&["--endpoints=unixs:///a"]).unwrap(), "unixs:///a");
        assert!(url(&["--endpoints=ftp://h:1"]).is_err());
        let two = url(&["--endpoints=h:1,i:1"]).unwrap_err();
        assert!(two.to_string().contains("one selected"));
        assert!(url(&["--cert=c"]).is_err());
    }

    #[test]
    fn a_certificate_needs_an_endpoint_that_can_use_it() {
        for (endpoints, is_lawful) in [
            ("http://h:1", false),
            ("h:1", true),
            ("http://h:1,https://i:1", true),
        ] {
            let line = ["x", "--cert=c", "--key=k", "--endpoints", endpoints];
            let server = CommandLine::parse_from(line).server;
            assert_eq!(server.credentials().is_ok(), is_lawful, "{endpoints}");
        }
    }
}
