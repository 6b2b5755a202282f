//! Chooses the suites of a run.

use anyhow::Result;
use xtask::release::{self, RELEASES};
use xtask::tools::Tool;
use xtask::{setup, tasks};

use crate::suites::{Requirement, SUITES, Suite, Tier};

pub struct Plan {
    pub tier: Tier,
    /// Whether it has all suites of its tier.
    pub is_whole: bool,
    /// The suites to run and those that they need, in the order of the table.
    pub suites: Vec<Suite>,
    /// The chosen suites that cannot run here.
    pub skipped: Vec<(Suite, Requirement)>,
}

/// Whether this machine and this checkout meet the requirement.
pub fn is_met(requirement: Requirement) -> bool {
    match requirement {
        Requirement::Root => setup::is_root(),
        Requirement::History => RELEASES.into_iter().all(release::is_available),
    }
}

/// All suites, in the form that they have in a run of this tier.
fn forms(tier: Tier) -> impl DoubleEndedIterator<Item = Suite> {
    SUITES.iter().map(move |suite| suite.in_run(tier))
}

/// The suites in `only`, or all suites of the tier if `only` is empty.
pub fn choose(tier: Tier, only: &[String]) -> Result<Vec<Suite>> {
    let names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
    tasks::check_names("suite", only, &names)?;
    let is_chosen = |suite: &Suite| match only {
        [] => suite.tier <= tier,
        _ => only.iter().any(|name| name == suite.name),
    };
    Ok(forms(tier).filter(is_chosen).collect())
}

impl Plan {
    /// The plan for the suites of [`choose`].
    pub fn new(tier: Tier, only: &[String], is_met: impl Fn(Requirement) -> bool) -> Result<Plan> {
        Ok(Plan::of(tier, &choose(tier, only)?, is_met))
    }

    /// Adds the suites that the chosen ones need. So no old programs are tested.
    pub fn of(tier: Tier, chosen: &[Suite], is_met: impl Fn(Requirement) -> bool) -> Plan {
        let mut needed = Vec::from_iter(chosen.iter().map(|suite| suite.name));
        let mut plan = Plan {
            tier,
            is_whole: SUITES
                .iter()
                .all(|suite| suite.tier > tier || needed.contains(&suite.name)),
            suites: Vec::new(),
            skipped: Vec::new(),
        };
        // A suite needs only suites that stand before it.
        for suite in forms(tier).rev() {
            if !needed.contains(&suite.name) {
                continue;
            }
            match suite.requirements().find(|needed| !is_met(*needed)) {
                Some(missing) => plan.skipped.insert(0, (suite, missing)),
                None => {
                    needed.extend(suite.needs());
                    plan.suites.insert(0, suite);
                }
            }
        }
        plan
    }

    pub fn tools(&self) -> Vec<Tool> {
        self.suites.iter().flat_map(Suite::tools).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn plan(tier: Tier, only: &str, is_met: impl Fn(Requirement) -> bool) -> Plan {
        let only: Vec<String> = only.split_terminator(',').map(str::to_owned).collect();
        Plan::new(tier, &only, is_met).unwrap()
    }

    fn names(plan: &Plan) -> String {
        Vec::from_iter(plan.suites.iter().map(|suite| suite.name)).join(",")
    }

    #[test]
    fn programs_are_built_before_the_first_suite_that_runs_them() {
        for (only, expected) in [
            ("fmt,clippy", "fmt,clippy"),
            ("fmt,random,http", "fmt,quick-programs,etcd,random,http"),
            ("planted", "quick-programs,etcd,planted"),
            ("quick-programs,random", "quick-programs,etcd,random"),
            ("leaders", "core-programs,leaders"),
            ("unit", "build,unit"),
            ("installed", "programs,installed"),
        ] {
            assert_eq!(names(&plan(Tier::Test, only, |_| true)), expected);
        }
    }

    #[test]
    fn check_needs_neither_peers_nor_root() {
        let plan = plan(Tier::Test, &crate::suites::CHECK.join(","), |_| false);
        assert!(plan.skipped.is_empty() && !plan.tools().contains(&Tool::Go));
        assert!(plan.suites.iter().all(|suite| suite.root_part.is_none()));
    }

    #[test]
    fn the_first_tier_needs_only_what_up_needs() {
        let plan = plan(Tier::Test, "", |_| false);
        assert!(plan.skipped.is_empty());
        assert!(plan.suites.iter().all(|suite| suite.root_part.is_none()));
        assert!(
            plan.tools()
                .iter()
                .all(|tool| xtask::tools::SERVER.contains(tool))
        );
    }

    #[test]
    fn each_costly_build_begins_in_its_tier() {
        let has = |tier, name| {
            plan(tier, "", |_| true)
                .suites
                .iter()
                .any(|suite| suite.name == name)
        };
        for (name, without, with) in [
            ("quick-programs", Tier::Test, Tier::Ci),
            ("programs", Tier::Ci, Tier::Full),
            ("old-servers", Tier::Ci, Tier::Full),
        ] {
            assert!(!has(without, name) && has(with, name), "{name}");
        }
    }

    #[test]
    fn a_plan_has_the_tools_of_its_suites_and_of_their_builds() {
        let tools = plan(Tier::Test, "manual,installed,operator", |_| false).tools();
        for tool in [
            Tool::Jq,
            Tool::Systemd,
            Tool::Go,
            Tool::Protoc,
            Tool::Libclang,
        ] {
            assert!(tools.contains(&tool), "{tool:?}");
        }
        assert!(!tools.contains(&Tool::Containerd), "the node is skipped");
    }

    #[test]
    fn a_full_run_tests_the_optimised_programs() {
        assert_eq!(
            names(&plan(Tier::Full, "leaders,chaos", |_| true)),
            "programs,leaders,chaos"
        );
    }

    #[test]
    fn all_runs_the_long_forms() {
        let steps = |tier| {
            let half = plan(tier, "half", |_| true).suites.pop().unwrap();
            half.steps().collect::<String>()
        };
        assert!(steps(Tier::Test).contains("--seeds 4 "));
        assert!(steps(Tier::All).contains("--seeds 200 "));
    }

    #[test]
    fn only_the_long_forms_install_the_clients_of_other_languages() {
        assert!(!names(&plan(Tier::Full, "", |_| true)).contains("other-clients"));
        assert!(names(&plan(Tier::All, "drop-in", |_| true)).contains("other-clients"));
    }

    #[test]
    fn nothing_is_built_for_a_skipped_suite() {
        let plan = plan(Tier::Test, "operator,last-release,fmt", |_| false);
        assert_eq!(names(&plan), "fmt");
        let skipped = Vec::from_iter(plan.skipped.iter().map(|(suite, why)| (suite.name, *why)));
        let expected = [
            ("operator", Requirement::Root),
            ("last-release", Requirement::History),
        ];
        assert_eq!(skipped, expected);
    }

    #[test]
    fn every_suite_has_a_unique_name_a_time_limit_and_steps() {
        for (index, suite) in SUITES.iter().enumerate() {
            let name = suite.name;
            assert!(suite.time_limit > Duration::ZERO, "{name}");
            assert!(suite.steps().all(|step| !step.is_empty()), "{name}");
            let mut later = SUITES.iter().skip(index + 1);
            assert!(later.all(|other| other.name != name), "{name}");
        }
    }

    #[test]
    fn a_suite_needs_only_earlier_suites_that_are_never_skipped() {
        for (index, suite) in SUITES.iter().enumerate() {
            for name in suite.in_run(Tier::All).needs() {
                let needed = SUITES[..index].iter().find(|other| other.name == name);
                let can_run = needed.is_some_and(|needed| needed.requirements().count() == 0);
                assert!(can_run, "{} needs {name}", suite.name);
            }
        }
    }
}
