//! What a suite of `cargo xtask test` is: its commands, time limit and requirements. `suites/table.rs` lists them.

mod table;

use std::time::Duration;

use xtask::tools::{self, Tool};

pub use self::table::SUITES;
use crate::step::programs::Programs;

/// The long form of a suite has this many times its time limit.
const LONG_FACTOR: u32 = 6;

/// The suites of `cargo xtask check`.
pub const CHECK: [&str; 4] = ["fmt", "clippy", "unit", "tools"];

/// The first command that runs a suite. Each command also runs the suites of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// `cargo xtask test`. Needs only what `cargo xtask up` needs.
    Test,
    /// `.ci/run`. Up to this tier, a run uses the quick build.
    Ci,
    /// `cargo xtask test --full`.
    Full,
    /// `cargo xtask test --all`.
    All,
    /// Only `--only`, or a suite that needs it.
    ByName,
}

/// Something that two suites cannot use at the same time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// The target folder, which cargo locks.
    Cargo,
    /// Go's compiler. With one build at a time, the first peer is ready sooner.
    Go,
    /// The Kubernetes node.
    Node,
    /// Most of the machine, in bursts that no measurement before the start can foresee.
    Cores,
}

/// How a suite gets on with others. It decides which suites [wait](Kind::waits_for) for which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Builds or lints, and starts no member. The budget of a run leaves it out.
    Build,
    /// Compiles a program against the client library, and runs it.
    Compiling,
    /// Has a simulated clock, so a busy machine changes no result.
    Simulated,
    /// Runs members on the real clock, so it could miss a timeout beside a compiler.
    Timed,
}

impl Kind {
    pub fn waits_for(self, other: Kind) -> bool {
        match self {
            Kind::Build => false,
            Kind::Compiling | Kind::Simulated => other == Kind::Build,
            Kind::Timed => matches!(other, Kind::Build | Kind::Compiling),
        }
    }
}

/// What a suite needs of the machine or the checkout. Without it, the suite is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Root,
    /// The commits of all releases.
    History,
}

/// A group of commands that pass or fail together.
#[derive(Clone, Copy)]
pub struct Suite {
    pub name: &'static str,
    /// The time limit, chosen for a machine with two cores.
    pub time_limit: Duration,
    /// Commands that run one after another. The first word of each is `cargo`, `xtask`, or a test program of the
    /// workspace.
    steps: &'static str,
    /// Replaces `steps` in `cargo xtask test --all`.
    long_steps: Option<&'static str>,
    /// The names of the suites that must pass before this one starts, separated by spaces.
    needs: &'static str,
    /// What the long form needs in addition.
    long_needs: &'static str,
    /// The tools that its own steps need, besides those of `cargo xtask up`.
    tools: &'static [Tool],
    /// The tools that the long form needs in addition.
    long_tools: &'static [Tool],
    /// The tier of the run. It decides on the form and on the build.
    run: Tier,
    pub kind: Kind,
    pub resource: Option<Resource>,
    /// Its long form measures time, or needs all cores.
    is_demanding: bool,
    requirement: Option<Requirement>,
    /// The part that only root can run.
    pub root_part: Option<&'static str>,
    pub tier: Tier,
}

impl Suite {
    pub fn steps(&self) -> impl Iterator<Item = &'static str> {
        self.steps.split(" && ")
    }

    /// The suites that must pass before this one starts.
    pub fn needs(&self) -> impl Iterator<Item = &'static str> + use<> {
        let long_needs = if self.is_long() { self.long_needs } else { "" };
        let names = self
            .needs
            .split_whitespace()
            .chain(long_needs.split_whitespace());
        self.programs()
            .map(Programs::suite)
            .into_iter()
            .chain(names)
    }

    /// The programs of the workspace that it runs.
    pub fn programs(&self) -> Option<Programs> {
        let prefixes = [
            "mainstay-",
            "xtask kube",
            "xtask installed",
            "xtask last-release",
            "xtask step outside",
            "xtask step readme",
        ];
        let runs = |step: &str| prefixes.iter().any(|prefix| step.starts_with(prefix));
        let needs_them = self.kind != Kind::Build && self.steps().any(runs);
        needs_them.then_some(match self.tier.max(self.run) {
            Tier::Test => Programs::Core,
            Tier::Ci => Programs::Quick,
            _ => Programs::Optimised,
        })
    }

    pub fn requirements(&self) -> impl Iterator<Item = Requirement> {
        let of_node = (self.resource == Some(Resource::Node)).then_some(Requirement::Root);
        of_node.into_iter().chain(self.requirement)
    }

    pub fn tools(&self) -> Vec<Tool> {
        let of_long_form = if self.is_long() { self.long_tools } else { &[] };
        let of_resource = match self.resource {
            Some(Resource::Cargo) => tools::SERVER,
            Some(Resource::Go) => &[Tool::Go],
            Some(Resource::Node) => tools::NODE,
            Some(Resource::Cores) | None => &[],
        };
        [self.tools, of_long_form, of_resource].concat()
    }

    /// Whether no other suite may run at the same time.
    pub fn runs_alone(&self) -> bool {
        self.is_long() && self.is_demanding
    }

    fn is_long(&self) -> bool {
        self.run == Tier::All
    }

    /// The form that it has in a run of this tier.
    pub fn in_run(mut self, tier: Tier) -> Suite {
        self.run = tier;
        if self.is_long()
            && let Some(steps) = self.long_steps
        {
            self.steps = steps;
            self.time_limit *= LONG_FACTOR;
        }
        self
    }

    const fn long(mut self, steps: &'static str) -> Suite {
        self.long_steps = Some(steps);
        self
    }

    const fn after(mut self, names: &'static str) -> Suite {
        self.needs = names;
        self
    }

    const fn long_after(mut self, names: &'static str) -> Suite {
        self.long_needs = names;
        self
    }

    const fn with(mut self, tools: &'static [Tool]) -> Suite {
        self.tools = tools;
        self
    }

    const fn long_with(mut self, tools: &'static [Tool]) -> Suite {
        self.long_tools = tools;
        self
    }

    const fn requires(mut self, requirement: Requirement) -> Suite {
        self.requirement = Some(requirement);
        self
    }

    const fn root_part(mut self, part: &'static str) -> Suite {
        self.root_part = Some(part);
        self
    }

    const fn uses(mut self, resource: Resource) -> Suite {
        self.resource = Some(resource);
        self
    }

    const fn of_kind(mut self, kind: Kind) -> Suite {
        self.kind = kind;
        self
    }

    const fn on_node(self) -> Suite {
        self.uses(Resource::Node)
    }
}

const fn suite(tier: Tier, name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        name,
        time_limit: Duration::from_secs(60 * minutes),
        steps,
        long_steps: None,
        needs: "",
        long_needs: "",
        tools: &[],
        long_tools: &[],
        run: Tier::Test,
        kind: Kind::Timed,
        resource: None,
        is_demanding: false,
        requirement: None,
        root_part: None,
        tier,
    }
}

/// A suite that runs alone in `cargo xtask test --all`.
const fn demanding(tier: Tier, name: &'static str, minutes: u64, steps: &'static str) -> Suite {
    Suite {
        is_demanding: true,
        ..suite(tier, name, minutes, steps)
    }
}

/// A suite that builds or lints. With an empty cache it takes long.
const fn compiler(tier: Tier, name: &'static str, steps: &'static str) -> Suite {
    suite(tier, name, 75, steps).of_kind(Kind::Build)
}

/// A suite that installs or builds programs for other suites.
const fn peers(name: &'static str, steps: &'static str) -> Suite {
    compiler(Tier::ByName, name, steps).uses(Resource::Go)
}

/// A suite that builds programs of the workspace for other suites.
const fn programs(programs: Programs, steps: &'static str) -> Suite {
    compiler(Tier::ByName, programs.suite(), steps).uses(Resource::Cargo)
}
