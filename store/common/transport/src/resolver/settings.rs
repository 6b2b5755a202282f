//! Reads the hosts file and `resolv.conf`, and reads them again when they change.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::lookup::Lookup;
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{RData, RecordType};
use hickory_resolver::system_conf::parse_resolv_conf;
use hickory_resolver::{Hosts, TokioResolver};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::ResolveError;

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
    hosts: Hosts,
    /// One resolver for each name server, in the order of the file. Never empty.
    pub servers: Vec<TokioResolver>,
}

impl Settings {
    fn parse(hosts_file: &str, resolv_conf: &str, port: u16) -> Result<Settings, ResolveError> {
        let mut hosts = Hosts::default();
        (hosts.read_hosts_conf(hosts_file.as_bytes())).map_err(settings_error)?;
        // Without a name server in the file, the C library asks the local machine.
        let with_default = || parse_resolv_conf(format!("{resolv_conf}\nnameserver 127.0.0.1\n"));
        let parsed = parse_resolv_conf(resolv_conf).or_else(|_| with_default());
        let (mut config, mut options) = parsed.map_err(settings_error)?;
        options.timeout = options.timeout.max(Duration::from_secs(1));
        // hickory counts only the attempts after the first one.
        options.attempts = options.attempts.saturating_sub(1);
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        options.use_hosts_file = ResolveHosts::Never;
        options.positive_max_ttl = Some(CACHE_TTL_MAX);
        options.negative_max_ttl = Some(CACHE_TTL_MAX);
        let mut option_lines = resolv_conf.lines().filter(|it| it.starts_with("options"));
        let only_tcp = option_lines.any(|line| line.split_whitespace().any(|it| it == "use-vc"));
        // The domain of this machine applies only without a search list.
        config.domain.take_if(|_| !config.search.is_empty());
        let mut servers = Vec::new();
        for mut server in config.name_servers.into_iter().take(SERVERS_MAX) {
            if only_tcp {
                server = NameServerConfig::tcp(server.ip);
            }
            for connection in &mut server.connections {
                connection.port = port;
            }
            let (domain, search) = (config.domain.clone(), config.search.clone());
            let config = ResolverConfig::from_parts(domain, search, vec![server]);
            let builder = TokioResolver::builder_with_config(config, Default::default());
            let resolver = builder.with_options(options.clone()).build();
            servers.push(resolver.map_err(settings_error)?);
        }
        Ok(Settings { hosts, servers })
    }

    pub fn in_hosts_file(&self, name: &str, kind: RecordType) -> Vec<RData> {
        let query = name.parse().ok().map(|name| Query::query(name, kind));
        let found = query.and_then(|query| self.hosts.lookup_static_host(&query));
        let records = found.iter().flat_map(Lookup::answers);
        records.map(|record| record.data.clone()).collect()
    }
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
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).replace('\u{feff}', "")),
        Err(error) if is_lasting(&error) => Ok(String::new()),
        Err(error) => Err(settings_error(format!("{}: {error}", path.display()))),
    }
}
