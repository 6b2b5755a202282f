//! Connects the commands `snapshot save`, `archive run`, `store` and `usage` to running members. The flags are those of etcdctl.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use mainstay_client::{Builder, Client, Resolver, TlsFiles};
use zeroize::Zeroizing;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct Server {
    /// The member to connect to. All commands but those that save a backup take several, separated by commas.
    #[arg(long, default_value = "127.0.0.1:2379")]
    endpoints: String,
    /// PEM file with the CAs that verify the member's certificate; the CAs of the system by default.
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, requires = "key")]
    cert: Option<PathBuf>,
    /// Key of the client certificate.
    #[arg(long, requires = "cert")]
    key: Option<PathBuf>,
    /// Does not verify the member's certificate.
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// User name, or `name:password`. The user needs the role root.
    #[arg(long)]
    user: Option<Secret>,
    /// Password of the user.
    #[arg(long, requires = "user")]
    password: Option<Secret>,
}

/// A text that is never printed.
#[derive(Clone)]
struct Secret(Zeroizing<String>);

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        Secret(Zeroizing::new(text.to_owned()))
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl Server {
    /// Connects to the only endpoint, and logs in if a user is set. Each call has one attempt, with this deadline.
    pub async fn connect(&self, deadline: Duration) -> Result<Client> {
        self.connect_to(self.only_endpoint()?, deadline).await
    }

    fn only_endpoint(&self) -> Result<&str> {
        let endpoints = &self.endpoints;
        if endpoints.contains(',') {
            bail!("snapshot must be requested to one selected node, not multiple {endpoints}");
        }
        Ok(endpoints)
    }

    /// Like [`Server::connect`], for each endpoint.
    pub async fn connect_to_each(&self, deadline: Duration) -> Result<Vec<Client>> {
        let endpoints = self.endpoints.split(',').map(str::trim);
        futures::future::try_join_all(endpoints.map(|endpoint| self.connect_to(endpoint, deadline)))
            .await
    }

    pub fn has_certificate(&self) -> bool {
        self.cert.is_some()
    }

    pub fn uses_tls(&self) -> bool {
        self.url(&self.endpoints)
            .is_ok_and(|url| url.starts_with("https") || url.starts_with("unixs"))
    }

    async fn connect_to(&self, endpoint: &str, deadline: Duration) -> Result<Client> {
        let url = self.url(endpoint)?;
        let builder = self.credentials()?.endpoint(url).deadline(deadline);
        let builder = builder
            .connect_timeout(CONNECT_TIMEOUT)
            .resolver(Resolver::system()?);
        Ok(builder.connect_to_first().await?)
    }

    /// A client of all endpoints.
    pub fn client(&self) -> Result<Client> {
        let endpoints = self.endpoints.split(',').map(str::trim);
        Ok(self.credentials()?.endpoints(endpoints).build()?)
    }

    fn credentials(&self) -> Result<Builder> {
        let mut builder = Client::builder();
        if self.files() != TlsFiles::default() {
            builder = builder.tls(self.files());
        }
        if let Some((name, password)) = self.login()? {
            builder = builder.user(name, password);
        }
        Ok(builder)
    }

    fn url(&self, endpoints: &str) -> Result<String> {
        let secure = self.cacert.is_some() || self.cert.is_some() || self.insecure_skip_tls_verify;
        match endpoints.split_once("://") {
            // As in etcdctl, a certificate flag enables TLS.
            None if secure => Ok(format!("https://{endpoints}")),
            None => Ok(format!("http://{endpoints}")),
            Some(("http" | "https" | "unix" | "unixs", _)) => Ok(endpoints.to_owned()),
            Some(_) => bail!("--endpoints: a URL must be http, https, unix or unixs: {endpoints}"),
        }
    }

    fn files(&self) -> TlsFiles {
        TlsFiles {
            trusted_ca: self.cacert.clone(),
            pair: self.cert.clone().zip(self.key.clone()),
            skip_verify: self.insecure_skip_tls_verify,
        }
    }

    /// The user's name and password.
    fn login(&self) -> Result<Option<(&str, &str)>> {
        let Some(Secret(user)) = &self.user else {
            return Ok(None);
        };
        Ok(Some(match (&self.password, user.split_once(':')) {
            (Some(Secret(password)), _) => (user.as_str(), password.as_str()),
            (None, Some((name, password))) => (name, password),
            (None, None) => bail!(
                "--user {} needs --password, or user:password",
                user.as_str()
            ),
        }))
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
        server.url(server.only_endpoint()?)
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
        assert!(url(&["--password=p"]).is_err());
    }
}
