//! The flags with which a command connects to running members. They and their variables are those of etcdctl.

pub mod backup;
pub mod namespace;
mod reach;
mod source;

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_client::{Builder, Client, Resolver, TlsFiles};
use zeroize::Zeroizing;

pub use source::SourceFlags;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const PASSWORD_VARIABLE: &str = "MAINSTAY_PASSWORD";
const SOURCE_PASSWORD_VARIABLE: &str = "MAINSTAY_FROM_PASSWORD";
const PASSWORD_FILE_BYTES_MAX: u64 = 1 << 16;

#[derive(Debug, Args)]
pub struct Server {
    /// The member to connect to. All commands but those that save a backup take several, separated by commas.
    /// Unless this is given, each missing flag comes from etcdctl's variable, such as `ETCDCTL_ENDPOINTS` [default: 127.0.0.1:2379]
    #[arg(long)]
    endpoints: Option<String>,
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
    /// User name, or `name:password`. Commands that manage the cluster need the role root.
    #[arg(long)]
    user: Option<Secret>,
    /// Password of the user. Others can see it in the list of processes, so prefer a file, or the variable `MAINSTAY_PASSWORD`.
    #[arg(long)]
    password: Option<Secret>,
    /// A file with the password in its first line.
    #[arg(long, value_name = "FILE", conflicts_with = "password")]
    password_file: Option<PathBuf>,
    /// Made from [`SourceFlags`].
    #[arg(skip)]
    is_source: bool,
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
    /// Reads `ETCDCTL_<name>`. An empty variable counts as not set. So do all if `--endpoints` is given: the variables may
    /// then belong to another cluster.
    fn variable(&self, name: &str) -> Option<String> {
        let value = std::env::var(format!("ETCDCTL_{name}")).ok();
        value.filter(|value| !value.is_empty() && self.endpoints.is_none())
    }

    pub fn endpoints(&self) -> Vec<String> {
        let given = self
            .endpoints
            .clone()
            .or_else(|| self.variable("ENDPOINTS"));
        let list = given.as_deref().unwrap_or(DEFAULT_ENDPOINT);
        Vec::from_iter(list.split(',').map(|endpoint| endpoint.trim().to_owned()))
    }

    /// The variable usually has all members.
    fn first_endpoint(&self) -> String {
        self.endpoints().into_iter().next().unwrap_or_default()
    }

    /// Connects to the only endpoint, and logs in if a user is set. Each call has one attempt, with this deadline.
    pub async fn connect(&self, deadline: Duration) -> Result<Client> {
        self.connect_to(&self.only_endpoint()?, deadline).await
    }

    fn only_endpoint(&self) -> Result<String> {
        if let Some(endpoints) = self.endpoints.as_ref().filter(|given| given.contains(',')) {
            bail!("snapshot must be requested to one selected node, not multiple {endpoints}");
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
                mainstay_client::reach::Obstacle::is_lasting,
            )
            .await?;
        let builder = builder.endpoint(url).deadline(deadline);
        let builder = builder
            .connect_timeout(CONNECT_TIMEOUT)
            .resolver(Resolver::system()?);
        Ok(builder.connect_to_first().await?)
    }

    /// A client of all endpoints.
    pub fn client(&self) -> Result<Client> {
        Ok(self.credentials()?.endpoints(self.endpoints()).build()?)
    }

    /// A builder without endpoints.
    pub fn credentials(&self) -> Result<Builder> {
        let mut builder = Client::builder();
        if self.files() != TlsFiles::default() {
            builder = builder.tls(self.files());
        }
        let own_variable = std::env::var(if self.is_source {
            SOURCE_PASSWORD_VARIABLE
        } else {
            PASSWORD_VARIABLE
        })
        .ok();
        let in_variable = own_variable.or_else(|| self.variable("PASSWORD"));
        if let Some((name, Secret(password))) = self.login(in_variable)? {
            builder = builder.admin(name, password.as_str());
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
            Some(_) => bail!("--endpoints: a URL must be http, https, unix or unixs: {endpoints}"),
        }
    }

    fn files(&self) -> TlsFiles {
        let path = |name| self.variable(name).map(PathBuf::from);
        let pair = self.cert.clone().zip(self.key.clone());
        let skip_verify = self.variable("INSECURE_SKIP_TLS_VERIFY");
        TlsFiles {
            trusted_ca: self.cacert.clone().or_else(|| path("CACERT")),
            pair: pair.or_else(|| path("CERT").zip(path("KEY"))),
            skip_verify: self.insecure_skip_tls_verify
                || (self.cacert.is_none() && matches!(skip_verify.as_deref(), Some("true" | "1"))),
        }
    }

    /// The user's name and password. A flag comes before the variable.
    fn login(&self, password_in_variable: Option<String>) -> Result<Option<(String, Secret)>> {
        let in_variable = || self.variable("USER").map(|user| Secret(user.into()));
        let Some(Secret(user)) = self.user.clone().or_else(in_variable) else {
            if self.password.is_some() || self.password_file.is_some() {
                bail!("a password needs --user or ETCDCTL_USER");
            }
            return Ok(None);
        };
        let in_file = self
            .password_file
            .as_deref()
            .map(read_password)
            .transpose()?;
        Ok(Some(
            match (
                in_file.or(self.password.clone()),
                user.split_once(':'),
                password_in_variable,
            ) {
                (Some(password), _, _) => (user.to_string(), password),
                (None, Some((name, password)), _) => (name.to_owned(), password.into()),
                (None, None, Some(password)) => (user.to_string(), Secret(password.into())),
                (None, None, None) if self.is_source => bail!(
                    "--from-user needs --from-password-file, {SOURCE_PASSWORD_VARIABLE}, or user:password"
                ),
                (None, None, None) => bail!(
                    "the user {} of --user or ETCDCTL_USER needs --password, --password-file, {PASSWORD_VARIABLE}, or user:password",
                    user.as_str()
                ),
            },
        ))
    }
}

fn read_password(path: &Path) -> Result<Secret> {
    let (shown, mut text) = (path.display(), Zeroizing::new(String::new()));
    let read = File::open(path)
        .and_then(|file| file.take(PASSWORD_FILE_BYTES_MAX).read_to_string(&mut text));
    read.with_context(|| format!("--password-file: cannot read {shown}"))?;
    let line = text
        .trim_start_matches('\u{feff}')
        .lines()
        .next()
        .filter(|line| !line.is_empty());
    Ok(line
        .with_context(|| format!("--password-file: the first line of {shown} is empty"))?
        .into())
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
    fn a_password_comes_from_a_flag_a_file_or_the_variable() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let in_file = format!("--password-file={}", file.path().display());
        let password = |flags: &[&str], variable: Option<&str>| {
            let server = CommandLine::try_parse_from(["x"].iter().chain(flags))
                .unwrap()
                .server;
            let login = server.login(variable.map(str::to_owned)).ok().flatten();
            login.map(|(name, Secret(password))| format!("{name}/{}", password.as_str()))
        };
        assert_eq!(password(&["--user=a", &in_file], Some("v")), None);
        for saved in ["p w", "p w\n", "\u{feff}p w\r\n\r\n"] {
            std::fs::write(file.path(), saved).unwrap();
            assert_eq!(
                password(&["--user=a", &in_file], Some("v")).unwrap(),
                "a/p w"
            );
        }
        assert_eq!(password(&["--user=a"], Some("v")).unwrap(), "a/v");
        assert_eq!(password(&["--user=a:b"], Some("v")).unwrap(), "a/b");
        assert_eq!(password(&["--user=a"], None), None);
    }

    #[test]
    fn a_password_without_a_user_is_refused() {
        for flag in ["--password=p", "--password-file=f"] {
            let line = CommandLine::try_parse_from(["x", "--endpoints=h:1", flag]).unwrap();
            let error = line.server.login(None).unwrap_err();
            assert!(error.to_string().contains("needs --user"), "{error}");
        }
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
}
