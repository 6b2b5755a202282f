use std::env;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use xtask::tools::{self, Tool};
use xtask::{clients, peers, server, setup};

/// The flags of the command line, besides those of every Rust test.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Compare etcd with itself
    #[arg(long = "self")]
    pub etcd_as_subject: bool,
    /// Use TLS with client certificates on both servers (random, script, json, lock, auth, apiserver)
    #[arg(long)]
    pub tls: bool,
    /// Also run cases that take a minute or more
    #[arg(long)]
    pub long: bool,
    /// Also fail if a login is slow while others guess passwords, or a switch pauses writes for long or notices a lifted fence late; needs an idle machine (auth, regions, migrate)
    #[arg(long)]
    pub timed: bool,
    /// Number of seeds (mainstay-client, controllers, random, json, within-limits, memory-mix, old-data, stores)
    #[arg(long, default_value_t = 20)]
    pub seeds: u64,
    /// First seed (random, json, memory-mix, old-data)
    #[arg(long, default_value_t = 1)]
    pub start_seed: u64,
    /// Run only this seed (random, json, memory-mix, old-data)
    #[arg(long, conflicts_with_all = ["seeds", "start_seed"])]
    pub seed: Option<u64>,
    /// Number of operations per seed (random, json)
    #[arg(long, default_value_t = 300)]
    pub ops: usize,
    /// Duration of the loads for each size and seed; 40 by default, and 600 with --long (memory-mix)
    #[arg(long)]
    pub seconds: Option<u64>,
    /// Print every request and response (random, json), or the loads of every round (memory-mix)
    #[arg(long)]
    pub trace: bool,
    /// Print what the requests covered (random, only with at least 15 seeds and 200 operations)
    #[arg(long)]
    pub report: bool,
    /// Copy the directory of one stopped etcd member and its member list into this folder (old-data)
    #[arg(long)]
    pub freeze: Option<PathBuf>,
    /// Run without users and authentication (languages)
    #[arg(long)]
    pub plain: bool,
    /// Number of ConfigMaps to create (apiserver)
    #[arg(long, default_value_t = 5000)]
    pub objects: usize,
    /// Use the API server of another version of Kubernetes in `tests/peers`, such as 1.38 (apiserver, diagnostics)
    #[arg(long, value_name = "VERSION")]
    pub kubernetes: Option<String>,
}

impl Flags {
    /// The seeds to run.
    pub fn seeds(&self) -> Range<u64> {
        match self.seed {
            Some(seed) => seed..seed + 1,
            None => self.start_seed..self.start_seed + self.seeds,
        }
    }

    /// Prints a time. Enforces its limit only with `--timed`, because a busy machine can exceed any limit.
    pub fn check_time(&self, what: &str, took: Duration, limit: Duration) -> Result<()> {
        println!("{what} took {took:.2?}");
        if self.timed && took > limit {
            bail!("{what} took {took:.2?}; the limit is {limit:?}");
        }
        Ok(())
    }
}

/// The flags, and the programs that the cases run.
#[derive(Clone, Debug)]
pub struct Options {
    pub flags: Flags,
    /// The server under test.
    pub subject: PathBuf,
    /// Folder with the reference programs: etcd, etcdctl and the Kubernetes binaries.
    pub peers: PathBuf,
    /// The API server that `--kubernetes` selects.
    pub api_server: Option<PathBuf>,
    /// Folder with the programs of `tests/wire/clients`.
    pub clients: PathBuf,
    /// Folder with the built examples of `store/client`. In the suite `last-release`, the program of that
    /// release's demo is in the parent folder.
    pub examples: PathBuf,
}

impl Options {
    /// Finds the programs that the suites need. Builds each program, unless an environment variable
    /// gives its path.
    pub fn prepare(flags: Flags, suites: &[&str]) -> Result<Options> {
        let env_path = |name: &str| env::var_os(name).map(PathBuf::from);
        let needs = |names: &[&str]| suites.iter().any(|suite| names.contains(suite));
        if env_path("MAINSTAY_BIN").is_none() || env_path("MAINSTAY_PEERS").is_none() {
            let more = [Tool::Go, Tool::Ip, Tool::Jq, Tool::Openssl];
            setup::install_missing(&[tools::SERVER, &more].concat())?;
        }
        let peers = match env_path("MAINSTAY_PEERS") {
            Some(folder) => folder,
            None if needs(&[
                "apiserver",
                "within-limits",
                "histories",
                "migrate",
                "diagnostics",
                "stores",
                "regions",
            ]) =>
            {
                peers::ensure(peers::STORE)?
            }
            None => peers::ensure(peers::ETCD)?,
        };
        let clients = match env_path("MAINSTAY_CLIENTS") {
            Some(folder) => folder,
            None if needs(&["languages"]) => clients::ensure(&[])?,
            None => {
                for (suite, client) in [("drop-in", "go"), ("buckets", "azurite")] {
                    if needs(&[suite]) {
                        clients::ensure(&[client])?;
                    }
                }
                clients::folder()?
            }
        };
        let examples = match env_path("MAINSTAY_EXAMPLES") {
            None if needs(&["mainstay-client"]) => server::examples()?,
            folder => folder.unwrap_or_default(),
        };
        let subject = match flags.etcd_as_subject {
            true => peers.join("etcd"),
            false => server::dev_build()?,
        };
        let version = flags.kubernetes.as_deref();
        let options = Options {
            api_server: version.map(peers::ensure_api_server).transpose()?,
            flags,
            subject,
            peers,
            clients,
            examples,
        };
        for needed in [&options.subject, &options.etcd()] {
            if !needed.is_file() {
                bail!("{} is missing", needed.display());
            }
        }
        Ok(options)
    }

    pub fn etcd(&self) -> PathBuf {
        self.peers.join("etcd")
    }

    pub fn program(&self, name: &str) -> Result<PathBuf> {
        let path = self.peers.join(name);
        if !path.is_file() {
            bail!("{} is missing", path.display());
        }
        Ok(path)
    }

    /// The binaries of etcd and of the subject, each with the label that messages use for it.
    pub fn servers(&self) -> [(PathBuf, &'static str); 2] {
        [(self.etcd(), "etcd"), (self.subject.clone(), "subject")]
    }

    pub fn subject(&self) -> &Path {
        &self.subject
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        flags: Flags,
    }

    #[test]
    fn the_flags_select_one_seed_or_a_range() {
        let seeds = |line: &str| CommandLine::parse_from(line.split(' ')).flags.seeds();
        assert_eq!(seeds("wire --seed 9"), 9..10);
        assert_eq!(seeds("wire --start-seed 21 --seeds 10"), 21..31);
    }
}
