//! What a suite of `cargo xtask test` is: its commands, time limit and requirements. `suites/table.rs` lists them.

mod table;

use std::time::Duration;

use xtask::peers;

pub use table::SUITES;

/// The long form of a suite has this many times its time limit.
const LONG_FACTOR: u32 = 6;

/// The first command that runs a suite. Each command also runs the suites of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// `cargo xtask check`. Needs neither Go nor root.
    Check,
    /// `cargo xtask test`.
    Test,
    /// `cargo xtask test --all`.
    All,
    /// Only `--only`.
    ByName,
}

/// How much of a suite runs when the user is not root.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WithoutRoot {
    Complete,
    /// All except the named part.
    Except(&'static str),
    Skipped,
}

/// A group of commands that pass or fail together.
#[derive(Clone, Copy)]
pub struct Suite {
    pub name: &'static str,
    /// The time limit, chosen for a machine with two cores.
    pub time_limit: Duration,
    /// Commands that run one after another. The first word of each is `cargo`, `cargo-deny`, or a test program of the
    /// workspace, which the suite [`PROGRAMS`] builds.
    steps: &'static str,
    /// Replaces `steps` in `cargo xtask test --all`.
    long_steps: Option<&'static str>,
    /// Needs programs from outside the workspace: [`peers::STORE`], or the pinned version of cargo-deny.
    pub needs_external: bool,
    /// Needs these peers in addition to [`peers::STORE`].
    pub more_peers: &'static [&'static str],
    /// Needs the programs of `tests/wire/clients`.
    pub needs_clients: bool,
    pub without_root: WithoutRoot,
    pub tier: Tier,
    /// No other suite runs at the same time, because this suite needs two cores or measures time.
    pub runs_alone: bool,
}

/// The suite that builds the server and the test programs.
pub const PROGRAMS: &str = "programs";

/// If one of these suites fails, no further suite runs: the later suites would fail too, or would test old programs.
pub const BUILDS: &[&str] = &["build", PROGRAMS];

impl Suite {
    pub fn steps(&self) -> impl Iterator<Item = &'static str> {
        self.steps.split(" && ")
    }

    pub fn long_form(self) -> Suite {
        match self.long_steps {
            Some(steps) => Suite {
                steps,
                time_limit: self.time_limit * LONG_FACTOR,
                // The long tests on the node measure time.
                runs_alone: self.runs_alone || self.more_peers == peers::NODE,
                ..self
            },
            None => self,
        }
    }

    const fn long(mut self, steps: &'static str) -> Suite {
        self.long_steps = Some(steps);
        self
    }

    const fn tier(mut self, tier: Tier) -> Suite {
        self.tier = tier;
        self
    }

    const fn without_root(mut self, part: WithoutRoot) -> Suite {
        self.without_root = part;
        self
    }

    const fn with_clients(mut self) -> Suite {
        self.needs_clients = true;
        self
    }

    const fn with_peers(mut self, peers: &'static [&'static str]) -> Suite {
        self.more_peers = peers;
        self
    }

    const fn on_node(self) -> Suite {
        self.with_peers(peers::NODE)
            .without_root(WithoutRoot::Skipped)
    }

    /// Whether it runs programs that the suite [`PROGRAMS`] builds.
    pub fn runs_programs(&self) -> bool {
        let runs = |step: &str| step.starts_with("mainstay-") || step.starts_with("cargo xtask ");
        self.steps().any(runs)
    }

    pub fn runs_cargo_deny(&self) -> bool {
        self.steps().any(|step| step.starts_with("cargo-deny "))
    }
}

/// A suite that runs exclusively and needs no programs from outside the workspace.
const fn local(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        name,
        time_limit: Duration::from_secs(60 * minutes),
        steps,
        long_steps: None,
        needs_external: false,
        more_peers: &[],
        needs_clients: false,
        without_root: WithoutRoot::Complete,
        tier: Tier::Test,
        runs_alone: true,
    }
}

/// A suite that needs the peers and runs exclusively.
const fn exclusive(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        needs_external: true,
        ..local(name, minutes, steps)
    }
}

/// A suite that needs the peers and may run in parallel with others.
const fn parallel(name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        runs_alone: false,
        ..exclusive(name, minutes, steps)
    }
}
