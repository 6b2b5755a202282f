//! `kubectl mainstay doctor`: explains what is wrong with a cluster, what the operator does next, and what the user can do.
//!
//! If the user has the necessary rights, the plugin itself runs the operator's planner (`planner.rs`). Otherwise the diagnosis
//! comes from the status and the events that the operator wrote. The last line of the output says which source was used.

mod advice;
mod backups;
mod members;
mod outcome;
mod planner;
mod resources;
mod rights;
mod step;

use anyhow::Result;
use kube::ResourceExt;
use mainstay_cli::{Exit, Output};
use mainstay_doctor::Finding;
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};
use mainstay_operator_plan::observed::Observed;
use mainstay_operator_plan::step::Plan;

use super::{Target, condition, events};

/// The number of warning events that are shown.
const EVENTS_MAX: usize = 5;

const STANDBY_NOTE: &str = "spec.auth, users, roles, key sets and stores wait until `kubectl mainstay migrate switch` opens the cluster.\n  \
    The lag is unknown or grows while no `mainstay migrate run` runs, and after the data has moved away.";

/// `target` is an error if the kubeconfig cannot be used.
pub async fn run(target: Result<Target>, name: &str, output: &Output) -> Result<Exit> {
    let found = match &target {
        Ok(target) => resources::check(target, name).await,
        Err(_) => resources::Findings::default(),
    };
    let read = async {
        let target = target?;
        let cluster = target.cluster(name).await?;
        anyhow::Ok((diagnose(&target, &cluster).await, cluster))
    };
    let (diagnosis, cluster, shown) = match read.await {
        Ok((mut diagnosis, cluster)) => {
            diagnosis.problems.extend(found.problems.clone());
            let shown = text(&cluster, &diagnosis);
            (diagnosis, Some(cluster), shown)
        }
        Err(error) => {
            eprintln!("Error: {error:?}");
            let diagnosis = Diagnosis {
                problems: found.problems.clone(),
                not_checked: vec![format!("{error:#}")],
                ..Diagnosis::default()
            };
            (diagnosis, None, found.problems_as_text())
        }
    };
    output.print(&diagnosis.fields(cluster.as_ref()), shown)?;
    Ok(diagnosis.exit())
}

async fn diagnose(target: &Target, cluster: &MainstayCluster) -> Diagnosis {
    let name = &cluster.name_any();
    let planned = planner::run(target, cluster).await;
    let mut diagnosis = match &planned {
        Ok((observed, plan)) => diagnose_from_plan(observed, plan),
        Err(why) => diagnose_from_status(cluster, &format!("{why:#}")),
    };
    diagnosis
        .problems
        .extend(backups::problems(target, name).await);
    // If the user is not allowed to read events, show the error in their place, and still show the diagnosis.
    let events = events::warnings(target, name).await;
    diagnosis.events = events.unwrap_or_else(|error| vec![format!("{error:#}")]);
    if planned.is_ok() {
        match members::measure(target, name).await {
            Ok(findings) => diagnosis.measured = findings,
            Err(error) => diagnosis
                .not_checked
                .push(format!("the metrics of the members: {error:#}")),
        }
    }
    diagnosis
}

/// The diagnosis, from the planner or from the status.
#[derive(Clone, Debug, Default)]
struct Diagnosis {
    status: MainstayClusterStatus,
    /// Reason and message of each problem, the most serious first.
    problems: Vec<(String, String)>,
    /// What the metrics of the members show.
    measured: Vec<Finding>,
    /// What could hide a problem.
    not_checked: Vec<String>,
    next_step: String,
    events: Vec<String>,
    /// Where the diagnosis comes from.
    source: String,
}

impl Diagnosis {
    fn advice(&self, cluster: &MainstayCluster) -> Vec<advice::Advice> {
        let status = &self.status;
        let standby = status.standby().filter(|_| status.is_standby());
        let reasons = self.problems.iter().map(|(reason, _)| reason.clone());
        let reasons = Vec::from_iter(reasons.chain(standby.map(|it| it.reason.clone())));
        advice::for_reasons(&reasons, cluster, status)
    }
}

fn diagnose_from_plan(observed: &Observed, plan: &Plan) -> Diagnosis {
    let findings = mainstay_operator_plan::findings(observed).into_iter();
    let mut problems: Vec<_> = findings
        .map(|finding| {
            let message = as_operator_says(observed, finding.reason, &finding.message);
            (finding.reason.to_string(), message.to_owned())
        })
        .collect();
    problems.dedup();
    // The condition `Degraded` joins the messages of all findings, and has the reason of the first one.
    let is_new = |known: &[(String, String)], (reason, message): &(String, String)| {
        !known
            .iter()
            .any(|known| known.0 == *reason || known.1 == *message)
    };
    for problem in problems_in(&plan.status) {
        if is_new(&problems, &problem) {
            problems.push(problem);
        }
    }
    let next_step = match &plan.step {
        Some(step) => format!("The operator {}.", step::describe(step, observed)),
        None => "The operator changes nothing now.".to_owned(),
    };
    Diagnosis {
        status: plan.status.clone(),
        problems,
        next_step,
        events: Vec::new(),
        measured: Vec::new(),
        not_checked: Vec::new(),
        source: format!(
            "This diagnosis comes from the planner of kubectl-mainstay {}, which has read the current state of Kubernetes \
             and the members.",
            env!("CARGO_PKG_VERSION")
        ),
    }
}

/// What happens to a member that is down depends on the operator's permissions for nodes and volumes, not on the user's.
fn as_operator_says<'a>(observed: &'a Observed, reason: Reason, message: &'a str) -> &'a str {
    let status = observed.status.as_ref();
    let reported = status.and_then(|status| condition(status, ConditionType::Degraded));
    let member = message.split_inclusive(':').next().unwrap_or(message);
    let is_about_member = matches!(reason, Reason::MemberUnavailable | Reason::VolumeLost);
    reported
        .filter(|it| is_about_member && it.status == "True")
        .filter(|it| it.message.contains(member))
        .map_or(message, |it| &it.message)
}

fn diagnose_from_status(cluster: &MainstayCluster, why: &str) -> Diagnosis {
    let status = cluster.status.clone().unwrap_or_default();
    let mut problems = problems_in(&status);
    let generation = cluster.metadata.generation;
    if status.observed_generation < generation {
        let message = "the operator has not processed the newest spec yet. If this does not change, check whether the \
                       operator runs: kubectl get pods -A -l app.kubernetes.io/name=mainstay-operator";
        problems.push(("NotObserved".to_owned(), message.to_owned()));
    }
    Diagnosis {
        problems,
        status,
        next_step: "Only the planner knows the next step.".to_owned(),
        events: Vec::new(),
        measured: Vec::new(),
        not_checked: vec!["the current state of the members".to_owned()],
        source: format!(
            "This diagnosis comes from the last status that the operator wrote. The plugin could not run the planner: {why}."
        ),
    }
}

/// Reason and message of each bad condition, without duplicates. Skips a condition if the operator is already working
/// on its reason, or if the reason needs no action by the user.
fn problems_in(status: &MainstayClusterStatus) -> Vec<(String, String)> {
    const MOST_SERIOUS_FIRST: [ConditionType; 7] = [
        ConditionType::QuorumLost,
        ConditionType::Degraded,
        ConditionType::TlsReady,
        ConditionType::Available,
        ConditionType::Ready,
        ConditionType::SpaceLow,
        ConditionType::Colocated,
    ];
    const WARNINGS: [&str; 2] = ["CertificatesExpiring", "AuthorityChanging"];
    let reconciling = condition(status, ConditionType::Reconciling);
    let reconciling = reconciling.filter(|reconciling| reconciling.status == "True");
    let mut found: Vec<(String, String)> = Vec::new();
    for kind in MOST_SERIOUS_FIRST {
        let Some(condition) = condition(status, kind) else {
            continue;
        };
        let is_good = match kind {
            ConditionType::QuorumLost
            | ConditionType::Degraded
            | ConditionType::SpaceLow
            | ConditionType::Colocated => condition.status == "False",
            _ => condition.status == "True" && !WARNINGS.contains(&&*condition.reason),
        };
        let problem = (condition.reason.clone(), condition.message.clone());
        let is_in_progress = reconciling.is_some_and(|reconciling| reconciling.reason == problem.0);
        let needs_no_action = is_in_progress || advice::needs_no_action(&problem.0);
        if !is_good && !needs_no_action && !found.iter().any(|(reason, _)| *reason == problem.0) {
            found.push(problem);
        }
    }
    found
}

/// What the operator works on or waits for.
fn unfinished_change(status: &MainstayClusterStatus) -> Option<&str> {
    let kinds = [ConditionType::Stalled, ConditionType::Reconciling];
    let mut conditions = kinds.into_iter().filter_map(|kind| condition(status, kind));
    let active = conditions.find(|condition| condition.status == "True")?;
    Some(&active.message)
}

fn text(cluster: &MainstayCluster, diagnosis: &Diagnosis) -> String {
    let status = &diagnosis.status;
    let phase = status.phase.map(|phase| phase.to_string());
    let mut lines = vec![format!(
        "{}/{}: {}, {} members ready",
        cluster.namespace().unwrap_or_default(),
        cluster.name_any(),
        phase.as_deref().unwrap_or("not processed yet"),
        status.ready.as_deref().unwrap_or("0"),
    )];
    let problems = diagnosis.problems.iter();
    section(
        &mut lines,
        "What is wrong",
        problems.map(|(reason, message)| format!("{reason}: {message}")),
    );
    if diagnosis.problems.is_empty() {
        lines.push(match unfinished_change(status) {
            Some(message) => format!("\nA change is not complete: {message}"),
            None => "\nNothing is wrong.".to_owned(),
        });
    }
    section(
        &mut lines,
        "What slows or limits the members",
        diagnosis
            .measured
            .iter()
            .map(|finding| format!("{} {}", finding.text, finding.next_step)),
    );
    section(
        &mut lines,
        "Not checked",
        diagnosis.not_checked.iter().cloned(),
    );
    let standby = status.standby().filter(|_| status.is_standby());
    let rows = standby
        .iter()
        .flat_map(|it| [it.message.as_str(), STANDBY_NOTE]);
    section(&mut lines, "Standby", rows.map(str::to_owned));
    let why = condition(status, ConditionType::Reconciling)
        .map(|condition| format!("{}: {}", condition.reason, condition.message));
    section(
        &mut lines,
        "What happens next",
        [diagnosis.next_step.clone()].into_iter().chain(why),
    );
    let advice = diagnosis.advice(cluster);
    section(
        &mut lines,
        "What you can do",
        advice
            .iter()
            .map(|advice| format!("# {}\n  {}", advice.purpose, advice.command)),
    );
    section(
        &mut lines,
        "Last warnings",
        diagnosis
            .events
            .iter()
            .rev()
            .take(EVENTS_MAX)
            .rev()
            .cloned(),
    );
    lines.push(format!("\n{}", diagnosis.source));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Adds a title with rows below it, if there are any rows.
fn section(lines: &mut Vec<String>, title: &str, rows: impl Iterator<Item = String>) {
    let mut rows = rows.map(|row| format!("  {row}")).peekable();
    if rows.peek().is_some() {
        lines.push(format!("\n{title}:"));
        lines.extend(rows);
    }
}

#[cfg(test)]
mod tests;
