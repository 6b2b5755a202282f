//! Reads the hosts file and `resolv.conf`, and reads them again when they change.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::ProtoError;
use hickory_resolver::proto::rr::Name;
use hickory_resolver::system_conf::parse_resolv_conf;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::ResolveError;
use super::hosts::Hosts;

/// Longest time that a DNS record or the answer "not found" is cached, whatever its time to live.
///
/// A new pod already runs before its name resolves to its new address. The member in that pod cannot become
/// ready until the other members find this address, so they must not keep an old answer for long.
///
/// For records, the hickory resolver rounds this limit down to whole seconds, which gives zero. So in
/// practice only "not found" is cached.
const CACHE_TTL_MAX: Duration = Duration::from_millis(200);
/// The files are checked at most this often, because a check wakes another thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// If the files cannot be checked in this time, a lookup uses their previous content.
const CHECK_TIMEOUT: Duration = Duration::from_millis(50);
/// The C library ignores further name servers.
const SERVERS_MAX: usize = 3;

/// Where the settings are.
pub(super) struct Sources {
    pub hosts: PathBuf,
    pub resolv_conf: PathBuf,
    /// The port of all name servers.
    pub port: u16,
}

impl Sources {
    pub fn system() -> Sources {
        Sources {
            hosts: "/etc/hosts".into(),
            resolv_conf: "/etc/resolv.conf".into(),
            port: 53,
        }
    }

    fn stamps(&self) -> [Option<Stamp>; 2] {
        [&self.hosts, &self.resolv_conf].map(|path| {
            let file = path.metadata().ok()?;
            Some((
                file.dev(),
                file.ino(),
                file.len(),
                file.ctime(),
                file.ctime_nsec(),
            ))
        })
    }
}

/// Changes when a file is written or replaced.
type Stamp = (u64, u64, u64, i64, i64);

/// The content of both files at one moment.
pub(super) struct Settings {
    pub hosts: Hosts,
    /// One client for each name server, in the order of the file. Never empty.
    pub servers: Vec<Arc<TokioResolver>>,
    search: Vec<Name>,
    ndots: usize,
}

impl Settings {
    fn parse(hosts: &str, resolv_conf: &str, port: u16) -> Result<Settings, ResolveError> {
        // Without a name server in the file, the C library asks the local machine.
        let with_default = || parse_resolv_conf(format!("{resolv_conf}\nnameserver 127.0.0.1\n"));
        let parsed = parse_resolv_conf(resolv_conf).or_else(|_| with_default());
        let (config, mut options) = parsed.map_err(settings_error)?;
        options.timeout = options.timeout.max(Duration::from_secs(1));
        // hickory counts only the attempts after the first one.
        options.attempts = options.attempts.saturating_sub(1);
        options.use_hosts_file = ResolveHosts::Never;
        options.positive_max_ttl = Some(CACHE_TTL_MAX);
        options.negative_max_ttl = Some(CACHE_TTL_MAX);
        let mut option_lines = resolv_conf.lines().filter(|it| it.starts_with("options"));
        let only_tcp = option_lines.any(|line| line.split_whitespace().any(|it| it == "use-vc"));
        let mut servers = Vec::new();
        for mut server in config.name_servers.into_iter().take(SERVERS_MAX) {
            if only_tcp {
                server = NameServerConfig::tcp(server.ip);
            }
            servers.push(client(server, port, options.clone())?);
        }
        let mut search = config.search;
        if search.is_empty() {
            search.extend(config.domain);
        }
        Ok(Settings {
            hosts: Hosts::parse(hosts),
            servers,
            search,
            ndots: options.ndots,
        })
    }

    /// The full names that a name can stand for, in the order of `resolv.conf(5)`.
    pub fn candidates(&self, name: &str) -> Result<Vec<Name>, ProtoError> {
        let relative = dns_name(name)?;
        let mut absolute = relative.clone();
        absolute.set_fqdn(true);
        let mut candidates = Vec::new();
        if relative.is_fqdn() || usize::from(relative.num_labels()) > self.ndots {
            candidates.push(absolute.clone());
        }
        // A name that becomes too long with a domain is left out.
        let domains = self.search.iter().filter(|_| !relative.is_fqdn());
        let searched = domains.filter_map(|domain| relative.clone().append_domain(domain).ok());
        for candidate in searched.chain([absolute]) {
            if !candidates.contains(&candidate) {
                candidates.push(candidate);
            }
        }
        Ok(candidates)
    }
}

fn client(
    mut server: NameServerConfig,
    port: u16,
    options: ResolverOpts,
) -> Result<Arc<TokioResolver>, ResolveError> {
    for connection in &mut server.connections {
        connection.port = port;
    }
    let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
    let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let client = builder.with_options(options).build();
    client.map(Arc::new).map_err(settings_error)
}

/// Parses any name that DNS allows. Underscores are invalid in host names, but people use them.
fn dns_name(name: &str) -> Result<Name, ProtoError> {
    Name::from_utf8(name).or_else(|_| {
        let labels = name.trim_end_matches('.').split('.');
        let mut parsed = Name::from_labels(labels.map(str::as_bytes))?;
        parsed.set_fqdn(name.ends_with('.'));
        Ok(parsed)
    })
}

fn settings_error(error: impl ToString) -> ResolveError {
    ResolveError::Settings(error.to_string())
}

/// Keeps [`Settings`] equal to the files.
pub(super) struct SettingsFiles {
    sources: Sources,
    current: Mutex<Arc<Settings>>,
    /// Locked during a check, so that a disk that hangs occupies only one thread.
    checked: Arc<tokio::sync::Mutex<Checked>>,
}

#[derive(Default)]
struct Checked {
    /// The stamps of the files from which the current settings were read.
    stamps: Option<[Option<Stamp>; 2]>,
    has_failed: bool,
    at: Option<Instant>,
}

impl SettingsFiles {
    pub fn open(sources: Sources) -> Result<SettingsFiles, ResolveError> {
        let mut files = SettingsFiles {
            current: Mutex::new(Arc::new(Settings::parse("", "", sources.port)?)),
            sources,
            checked: Arc::default(),
        };
        let mut checked = Checked::default();
        files.check(&mut checked);
        files.checked = Arc::new(checked.into());
        Ok(files)
    }

    /// The caller may be the consensus thread, so another thread looks at the files.
    pub async fn current(self: &Arc<Self>) -> Arc<Settings> {
        let files = self.clone();
        let check = async move {
            let mut checked = files.checked.clone().lock_owned().await;
            if checked.at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL) {
                drop(spawn_blocking(move || files.check(&mut checked)).await);
            }
        };
        let _ = timeout(CHECK_TIMEOUT, check).await;
        self.current.lock().clone()
    }

    fn check(&self, checked: &mut Checked) {
        checked.at = Some(Instant::now());
        let stamps = Some(self.sources.stamps());
        if stamps == checked.stamps {
            return;
        }
        let result = self.reload();
        match &result {
            Ok(()) => checked.stamps = stamps,
            Err(_) if checked.has_failed => {}
            Err(error) => tracing::warn!(%error, "name resolution keeps its previous settings"),
        }
        checked.has_failed = result.is_err();
    }

    fn reload(&self) -> Result<(), ResolveError> {
        let Sources {
            hosts,
            resolv_conf,
            port,
        } = &self.sources;
        let (hosts, resolv_conf) = (read(hosts)?, read(resolv_conf)?);
        let settings = Settings::parse(&hosts, &resolv_conf, *port).or_else(|error| {
            tracing::warn!(%error, "ignoring the search list of resolv.conf");
            let is_search = |line: &&str| line.starts_with("search") || line.starts_with("domain");
            let others: Vec<_> = resolv_conf.lines().filter(|it| !is_search(it)).collect();
            Settings::parse(&hosts, &others.join("\n"), *port)
        })?;
        *self.current.lock() = Arc::new(settings);
        Ok(())
    }
}

/// A file that is missing or forbidden counts as empty. Other errors may be temporary.
fn read(path: &Path) -> Result<String, ResolveError> {
    let is_lasting = |error: &io::Error| {
        use ErrorKind::{IsADirectory, NotFound, PermissionDenied};
        matches!(error.kind(), NotFound | PermissionDenied | IsADirectory)
    };
    match std::fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if is_lasting(&error) => Ok(String::new()),
        Err(error) => Err(settings_error(format!("{}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_list_is_used_as_by_the_c_library() {
        let conf = "domain ignored\nsearch a.test b.test\noptions ndots:2";
        let settings = Settings::parse("", conf, 53).unwrap();
        assert_eq!(settings.servers.len(), 1);
        for (name, expected) in [
            ("my_db", "my_db.a.test. my_db.b.test. my_db."),
            ("x.y", "x.y.a.test. x.y.b.test. x.y."),
            ("x.y.1", "x.y.1. x.y.1.a.test. x.y.1.b.test."),
            ("x.", "x."),
        ] {
            let candidates = settings.candidates(name).unwrap();
            let candidates: Vec<_> = candidates.iter().map(Name::to_ascii).collect();
            assert_eq!(candidates.join(" "), expected);
        }
    }
}
