//! The command line, and the programs that the scenarios run.

use std::{env, fs, path::PathBuf, process, time::Duration};

use anyhow::bail;
use clap::Args;
use mainstay_model::Rule;
use xtask::{
    server, setup,
    tools::{self, Tool},
};

use crate::{
    disk,
    links::{Break, Regions},
    pattern::Selection,
    volume,
};

/// The flags of the command line, besides those of every Rust test. The names in parentheses are the suites that use a flag.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Seed of all random choices
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// How long faults are injected (run, application, stores, quorum, half, regions)
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Size of the cluster (run, planted, malformed, disk-full)
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub members: u32,
    /// How many members are replaced (replace)
    #[arg(long, default_value_t = 6)]
    pub rounds: u64,
    /// Size of the data (snapshot)
    #[arg(long, default_value_t = 200)]
    pub megabytes: u64,
    /// Ten times as many clients for ten times as long (abuse, unauthenticated); more cases and more data (disks); each kill in each move (migrate)
    #[arg(long)]
    pub long: bool,
    /// Send a heartbeat every 10 ms, and fail after 50 ms without one; needs an idle machine (abuse, unauthenticated)
    #[arg(long)]
    pub strict_heartbeats: bool,
    /// Also fail if a failover, a response or the expiry of a lease is slow; needs an idle machine
    #[arg(long)]
    pub timed: bool,
    /// How many schedules run; their seeds count up from --seed (half, histories)
    #[arg(long, default_value_t = 3)]
    pub seeds: u64,
    /// How many clusters run at the same time (patterns, half, disks, files, names; at most 2 in migrate, and 2 for each core in histories)
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=24))]
    pub jobs: u32,
    /// all, three, five, one-way, named, a name such as chained, or broken links such as '3:AB,C>A'; can be repeated (patterns)
    #[arg(long = "pattern", default_value = "named", value_parser = Selection::parse)]
    pub patterns: Vec<Selection>,
    /// How links break: cut, black-hole, slow or lossy; can be repeated (patterns)
    #[arg(long = "break", default_values = ["cut", "black-hole"], value_parser = Break::parse)]
    pub breaks: Vec<Break>,
    /// The round trip between two regions, in milliseconds (regions, histories)
    #[arg(long, default_value_t = 80)]
    pub round_trip_millis: u64,
    /// Every second member runs this server program, such as that of the previous release. Both programs lead in turn (application)
    #[arg(long, value_name = "PROGRAM")]
    pub mixed_with: Option<PathBuf>,
    /// The `history.jsonl` of a failed run (check)
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Directory for data, logs and failure reports; by default a new temporary directory
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Keep the directory also after success
    #[arg(long)]
    pub keep: bool,
    /// Do not mount file systems, as if the user were not root
    #[arg(long)]
    pub no_mounts: bool,
}

impl Flags {
    /// Whether file systems can be mounted for power cuts and full disks.
    #[must_use]
    pub fn can_mount(&self) -> bool {
        !self.no_mounts && disk::can_mount()
    }

    /// Whether members can get volumes that are slow, hung, full or failing.
    #[must_use]
    pub fn has_volumes(&self) -> bool {
        !self.no_mounts && volume::is_available()
    }

    /// Two regions. The members from `first_far` on lie in the far one.
    #[must_use]
    pub fn regions(&self, first_far: usize) -> Regions {
        Regions {
            first_far,
            round_trip: Duration::from_millis(self.round_trip_millis),
        }
    }

    /// Enforces a time limit only with `--timed`, because a busy machine can exceed any limit.
    ///
    /// # Errors
    /// With `--timed`, if `what` took longer than `limit`.
    pub fn check_time(&self, what: &str, took: Duration, limit: Duration) -> anyhow::Result<()> {
        if self.timed && took > limit {
            bail!("{what} took {took:.2?}; the limit is {limit:?}");
        }
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub struct Options {
    pub flags: Flags,
    pub seed: u64,
    pub directory: PathBuf,
    /// See [`Flags::can_mount`].
    pub can_mount: bool,
    /// The server.
    pub bin: PathBuf,
    /// The server with planted faults.
    pub planted_bin: PathBuf,
}

impl Options {
    /// Chooses the directory, and builds the servers that `suites` need. A server is not built if
    /// its path is given in `MAINSTAY_BIN` or `MAINSTAY_PLANTED_BIN`.
    ///
    /// # Errors
    /// If a build fails, or the directory is not empty.
    pub fn prepare(flags: Flags, suites: &[&str]) -> anyhow::Result<Options> {
        let seed = flags.seed;
        let directory = match &flags.dir {
            Some(directory) => directory.clone(),
            None => env::temp_dir().join(format!("mainstay-chaos-{}", process::id())),
        };
        // The directory must be empty, because every history must begin with an empty store. The suite `check`
        // is an exception: it starts no members, and the file that it reads may be in this directory.
        if suites != ["check"]
            && directory
                .read_dir()
                .is_ok_and(|mut entries| entries.next().is_some())
        {
            if flags.dir.is_some() {
                bail!("{} is not empty", directory.display());
            }
            fs::remove_dir_all(&directory)?;
        }
        println!("seed {seed}");
        if env::var_os("MAINSTAY_BIN").is_none() {
            setup::install_missing(&[tools::SERVER, &[Tool::Mkfs]].concat())?;
        }
        let mut options = Options {
            seed,
            directory,
            can_mount: flags.can_mount(),
            flags,
            bin: server::dev_build()?,
            planted_bin: PathBuf::new(),
        };
        let needs_planted = suites.contains(&"planted") || suites.contains(&"migrate");
        options.planted_bin = match env::var_os("MAINSTAY_PLANTED_BIN") {
            Some(program) => program.into(),
            None if needs_planted && !options.is_etcd() => server::planted_build()?,
            None => options.bin.clone(),
        };
        if !options.bin.is_file() {
            bail!("{} is missing", options.bin.display());
        }
        Ok(options)
    }

    /// Whether the server is etcd. A run against etcd verifies the tests themselves.
    #[must_use]
    pub fn is_etcd(&self) -> bool {
        self.bin.file_name().is_some_and(|name| name == "etcd")
    }

    /// Rules whose violations are only printed.
    #[must_use]
    pub fn excused_rules(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        if self.is_etcd() {
            // In etcd 3.7.1, a former leader reports a time to live of zero when it gets a keep-alive for a
            // lease that the new leader has granted.
            rules.push(Rule::LeaseDenied);
        }
        if !self.flags.timed {
            // A busy machine causes elections that are not in the history, and each one extends all leases.
            rules.push(Rule::LeaseLate);
        }
        rules
    }
}
