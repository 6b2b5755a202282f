//! The verdict, the table of members and the findings.

use std::collections::BTreeMap;
use std::fmt;
use std::time::SystemTime;

use mainstay_cli::text;
use mainstay_ids::MemberId;
use serde::Serialize;

use crate::facts::{Facts, Member};
use crate::metrics;
use crate::rules::{Finding, Kind, findings, time_left};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Healthy,
    /// All members serve, but there is a finding.
    Warning,
    Degraded,
    Down,
    Unknown,
}

#[derive(Debug, Serialize)]
pub struct Diagnosis {
    pub verdict: Verdict,
    summary: String,
    members: Vec<Row>,
    pub findings: Vec<Finding>,
    pub not_checked: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Row {
    id: String,
    name: String,
    /// Its role, or why it does not answer.
    state: String,
    serves: Option<bool>,
    #[serde(skip)]
    cells: Vec<String>,
}

pub fn diagnose(facts: &Facts, now: SystemTime) -> Diagnosis {
    let findings = findings(facts, now);
    let (verdict, summary) = judge(facts, &findings);
    let mut members = Vec::from_iter(
        facts
            .members
            .iter()
            .map(|(id, member)| row(facts, *id, member, now)),
    );
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Diagnosis {
        verdict,
        summary,
        members,
        findings,
        not_checked: not_checked(facts),
    }
}

fn judge(facts: &Facts, findings: &[Finding]) -> (Verdict, String) {
    if facts.members.is_empty() {
        let has_cause = findings.iter().any(|finding| finding.member.is_some());
        return (
            if has_cause {
                Verdict::Down
            } else {
                Verdict::Unknown
            },
            "no member answers.".to_owned(),
        );
    }
    // Unlike etcd, Mainstay gives a new member its vote only when it has caught up.
    let is_mainstay = facts
        .members
        .values()
        .any(|member| member.get("mainstay_build_info").is_some());
    let voters = Vec::from_iter(
        facts
            .members
            .iter()
            .filter(|(_, member)| !(member.is_learner || (is_mainstay && member.is_unstarted)))
            .map(|(id, _)| facts.serves(*id)),
    );
    let count = |state: Option<bool>| voters.iter().filter(|it| **it == state).count();
    let serving = count(Some(true));
    let has = |kinds: &[Kind]| findings.iter().any(|finding| kinds.contains(&finding.kind));
    let (verdict, more) = match (count(Some(false)), count(None)) {
        _ if has(&[Kind::NoLeader]) => (Verdict::Down, " There is no quorum."),
        _ if has(&[Kind::Minority]) => (Verdict::Down, " The others may serve elsewhere."),
        _ if has(&[Kind::TwoLeaders]) => (Verdict::Degraded, " The cluster has split."),
        (0, _) if has(&[Kind::HungDisk, Kind::Stuck, Kind::VolumeFull]) => {
            (Verdict::Degraded, " Writes can fail.")
        }
        _ if has(&[Kind::NoSpace, Kind::Corrupt, Kind::OldAlarm, Kind::Fenced]) => {
            (Verdict::Degraded, " They refuse writes.")
        }
        (0, 0) if findings.is_empty() && facts.members.values().any(|member| member.is_unsure) => {
            (Verdict::Unknown, " Only their metrics were read.")
        }
        (0, 0) if findings.is_empty() => (Verdict::Healthy, ""),
        (0, 0) => (Verdict::Warning, ""),
        (0, _) if findings.is_empty() => {
            (Verdict::Unknown, " The others cannot be asked from here.")
        }
        (0, _) => (Verdict::Warning, " The others cannot be asked from here."),
        (_, 0) if serving == 0 => (Verdict::Down, ""),
        (_, unknown) if serving + unknown == voters.len() / 2 + 1 => {
            (Verdict::Degraded, " One more failure stops the cluster.")
        }
        _ => (Verdict::Degraded, ""),
    };
    (
        verdict,
        format!("{serving} of {} members serve.{more}", voters.len()),
    )
}

fn row(facts: &Facts, id: MemberId, member: &Member, now: SystemTime) -> Row {
    let serves = facts.serves(id);
    let reason = member.obstacle.as_ref().map_or(String::new(), |obstacle| {
        format!(": {}: {obstacle}", member.url)
    });
    let state = match serves {
        None => &format!("not reachable from here{reason}"),
        _ if member.samples.is_none() => "does not answer",
        _ if !member.is(metrics::HAS_LEADER) => "no leader",
        _ if member.is(metrics::IS_LEADER) => "leader",
        _ if member.is(metrics::IS_REPLICA) => "replica",
        _ if member.is_learner => "learner",
        _ => "follower",
    };
    let restart = facts
        .restarted(member, now)
        .map(|seconds| format!("restarted {seconds:.0} s ago"));
    let cells = [
        facts.behind(member).map(|entries| entries.to_string()),
        member.sync().map(|mean| mean.to_string()),
        facts
            .round_trips(member)
            .first()
            .map(|(_, mean)| mean.to_string()),
        member
            .percent(metrics::SIZE, metrics::QUOTA)
            .map(|percent| format!("{percent:.0} %")),
        member
            .certificate_ends()
            .into_values()
            .min()
            .map(|end| time_left(end, now)),
    ];
    Row {
        id: id.to_string(),
        name: text::line(&member.name),
        state: text::line(state),
        serves,
        cells: cells
            .into_iter()
            .filter(|_| member.samples.is_some())
            .map(|cell| cell.unwrap_or("-".to_owned()))
            .chain(restart)
            .collect(),
    }
}

fn not_checked(facts: &Facts) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in facts.members.values() {
        let is_etcd =
            member.get(metrics::STARTED).is_some() && member.get("mainstay_build_info").is_none();
        let of_etcd = is_etcd
            .then_some("the free space and the certificates for peers, which etcd does not report");
        for reason in member.not_checked.iter().map(String::as_str).chain(of_etcd) {
            by_reason.entry(reason).or_default().push(&member.name);
        }
    }
    let of_members = by_reason
        .iter()
        .map(|(reason, names)| format!("on {}: {reason}", names.join(", ")));
    facts
        .failed_urls
        .iter()
        .map(|visit| {
            let reasons = visit
                .obstacle
                .iter()
                .map(ToString::to_string)
                .chain(visit.read_error.clone())
                .chain(visit.not_checked.clone());
            format!("{}: {}", visit.url, Vec::from_iter(reasons).join("; "))
        })
        .chain(of_members)
        .map(text::line)
        .collect()
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {}",
            format!("{:?}", self.verdict).to_uppercase(),
            self.summary
        )?;
        if !self.members.is_empty() {
            let head = [
                "NAME",
                "ROLE",
                "BEHIND",
                "SYNC",
                "ROUND TRIP",
                "QUOTA",
                "CERTIFICATE",
            ]
            .map(str::to_owned)
            .to_vec();
            let rows = self.members.iter().map(|row| {
                [&row.name, &row.state]
                    .into_iter()
                    .chain(&row.cells)
                    .cloned()
                    .collect()
            });
            let rows = Vec::from_iter([head].into_iter().chain(rows));
            f.write_str(&text::table(&rows, &[]))?;
        }
        if self
            .members
            .iter()
            .flat_map(|row| &row.cells)
            .any(|cell| cell.ends_with('*'))
        {
            writeln!(f, "* the mean since the member's start")?;
        }
        for Finding {
            text,
            next_step,
            page,
            ..
        } in &self.findings
        {
            writeln!(f, "\n{text}\n  {next_step} See docs/{page}")?;
        }
        if !self.findings.is_empty() {
            writeln!(
                f,
                "\nThe folder docs is in the source of Mainstay. The Debian package installs it in /usr/share/doc/mainstay."
            )?;
        }
        self.not_checked
            .iter()
            .try_for_each(|reason| writeln!(f, "\nNot checked: {reason}"))
    }
}
