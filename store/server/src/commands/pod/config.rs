//! The description of the cluster in the chart's ConfigMap, and connections to that cluster.
//!
//! During an upgrade a program can read the file of another release, so unknown fields are ignored.

use std::env::VarError;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mainstay_client::{Client, TlsFiles};
use mainstay_proto::peer::MembersResponse;
use mainstay_raft::{Dialler, fetch_members};
use mainstay_transport::{HostUrl, MemberTlsFiles, Resolver, Side, Tls, TlsPolicy};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use zeroize::Zeroizing;

pub const PATH: &str = "/etc/mainstay/pod/config.json";
const NAME_VARIABLE: &str = "POD_NAME";
/// The time limit for connecting to a member and asking it a question.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Without a leader, a member that runs answers only after two election timeouts.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    pub members: Vec<Member>,
    /// Where the volume of a member is mounted.
    pub volume: PathBuf,
    /// The directory or the URL of the scheduled backups.
    pub backups: Option<PathBuf>,
    /// Whether backups or an archive may exist. `None` if the chart does not tell.
    pub has_backups: Option<bool>,
    /// Whether the restore, if there is one, reads backups that no other release uses.
    #[serde(default)]
    pub owns_backups: bool,
    /// The URL of the Service, which leads to the ready members.
    endpoint: String,
    /// Set if authentication is enabled.
    root_password_file: Option<PathBuf>,
    /// Directories with `ca.crt`, `tls.crt` and `tls.key`.
    client_tls: Option<PathBuf>,
    peer_tls: Option<PathBuf>,
    /// Whether the members ask their clients for a certificate.
    #[serde(default)]
    needs_client_certificate: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    pub name: String,
    pub host: String,
    pub peer_url: String,
    /// See `setup_port.rs`.
    pub setup_port: u16,
}

/// The JSON in a variable that the chart sets. `None` if the variable is not set.
pub fn from_variable<T: DeserializeOwned>(name: &'static str) -> Result<Option<T>> {
    match std::env::var(name) {
        Err(VarError::NotPresent) => Ok(None),
        text => serde_json::from_str(&text.context(name)?).context(name),
    }
}

impl Config {
    pub fn read(path: &Path) -> Result<Config> {
        let read = || Ok(serde_json::from_slice(&fs::read(path)?)?);
        let config: Result<Config> = read();
        config.with_context(|| path.display().to_string())
    }

    /// The member that gets the first data of a new cluster.
    pub fn first_member(&self) -> Result<&Member> {
        self.members.first().context("the list of members is empty")
    }

    /// The member of this pod.
    pub fn own_member(&self) -> Result<&Member> {
        let name = std::env::var(NAME_VARIABLE).context(NAME_VARIABLE)?;
        let found = self.members.iter().find(|member| member.name == name);
        found.with_context(|| {
            format!("{name:?} is not a member; to add members, raise the value replicaCount")
        })
    }

    /// The password of root, without a line break at its end. `None` if authentication is disabled.
    pub fn root_password(&self) -> Result<Option<Zeroizing<String>>> {
        let Some(path) = &self.root_password_file else {
            return Ok(None);
        };
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        let text = Zeroizing::new(text);
        let password = text.trim_end_matches(['\r', '\n']);
        ensure!(!password.is_empty(), "{} is empty", path.display());
        Ok(Some(Zeroizing::new(password.to_owned())))
    }

    /// Connects to a ready member as root. Each call has one attempt, with this deadline.
    pub async fn connect(&self, deadline: Duration) -> Result<Client> {
        let mut builder = Client::builder()
            .endpoint(&self.endpoint)
            .deadline(deadline)
            .connect_timeout(ANSWER_TIMEOUT)
            .resolver(Resolver::system()?);
        if let Some(dir) = &self.client_tls {
            let pair = (dir.join("tls.crt"), dir.join("tls.key"));
            builder = builder.tls(TlsFiles {
                trusted_ca: Some(dir.join("ca.crt")),
                pair: self.needs_client_certificate.then_some(pair),
                skip_verify: false,
            });
        }
        if let Some(password) = self.root_password()? {
            builder = builder.user(mainstay_auth::ROOT, password.as_str());
        }
        Ok(builder.connect_to_first().await?)
    }

    /// What a member needs to talk to the others. As on the peer port, the other side must have the certificate of the members.
    pub fn dialler(&self) -> Result<Dialler> {
        let resolver = Resolver::system()?;
        let open = |dir: &PathBuf| {
            let files = MemberTlsFiles {
                cert: dir.join("tls.crt"),
                key: dir.join("tls.key"),
                trusted_ca: Some(dir.join("ca.crt")),
                ..MemberTlsFiles::default()
            };
            let policy = TlsPolicy {
                client_cert_auth: true,
                allowed_hostnames: vec![self.first_member()?.host.clone()],
                ..TlsPolicy::default()
            };
            let tls = Tls::open(Side::Peer, files, policy, resolver.clone());
            let tls = tls.context("the certificate of the members")?;
            tokio::spawn(tls.clone().watch_files());
            anyhow::Ok(tls)
        };
        let tls = self.peer_tls.as_ref().map(open).transpose()?;
        Ok(Dialler::new(resolver, tls, ANSWER_TIMEOUT))
    }
}

impl Member {
    /// The cluster as this member knows it. Only a member that runs, and so has data, answers. It needs no quorum.
    pub async fn cluster(&self, dialler: &Dialler) -> Result<MembersResponse> {
        let url = HostUrl::parse(&self.peer_url)?;
        let mut fetch = std::pin::pin!(fetch_members(dialler, &self.peer_url));
        let mut answer = timeout(ANSWER_TIMEOUT, &mut fetch).await;
        if answer.is_err()
            && let Some(port) = url.port
            && let Ok(Ok(_)) =
                timeout(CONNECT_TIMEOUT, dialler.resolver.connect(&url.host, port)).await
        {
            answer = timeout(LEADERLESS_TIMEOUT, fetch).await;
        }
        let context = || format!("{} does not answer", self.name);
        answer.with_context(context)?.with_context(context)
    }
}
