//! Breaks the links of a cluster in a pattern ([`crate::pattern`]), and observes who serves.

use std::{collections::BTreeMap, fmt, net::Ipv4Addr, time::Duration};

use futures::future::join_all;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::{abuse::pages, side_by_side};
use crate::{
    cluster::{Cluster, DEFAULT_ELECTION_TIMEOUT, FAILOVER_LIMIT, Setup},
    links::Break,
    load::LoadConfig,
    options::Options,
    pattern::{Pattern, letter},
    progress::{self, REQUEST_TIMEOUT},
    session::Session,
    tally::Tally,
};

/// How long one observation takes. After the failover, the leader must stay for the rest of it.
const BROKEN_TIME: Duration = DEFAULT_ELECTION_TIMEOUT.saturating_mul(10);

/// Without `--timed`, a cluster that has not settled gets this many more observations, while its links stay
/// broken. It has settled if the leader stays for the whole of such an observation.
const LATER_OBSERVATIONS: usize = 2;

#[derive(Clone, Debug)]
struct Trial {
    pattern: Pattern,
    kind: Break,
}

#[derive(Clone, Debug)]
struct Verdict {
    trial: Trial,
    /// Since when a majority has served without a failure.
    served: Option<Duration>,
    /// The letters of the members that served after the failover.
    serving: String,
    leader_changes: Vec<Duration>,
    /// The letters of the members that were ready after the failover, but did not serve.
    wrongly_ready: Vec<char>,
}

impl Verdict {
    fn is_in_time(&self) -> bool {
        self.served.is_some_and(|time| time <= FAILOVER_LIMIT)
    }

    fn late_changes(&self) -> Vec<String> {
        let late = self
            .leader_changes
            .iter()
            .filter(|at| **at > FAILOVER_LIMIT);
        Vec::from_iter(late.map(|at| format!("a new leader after {at:.1?}")))
    }

    fn has_survived(&self) -> bool {
        self.is_in_time() && self.late_changes().is_empty()
    }

    fn must_serve(&self) -> bool {
        let Trial { pattern, kind } = &self.trial;
        pattern.shape(*kind).has_connected_majority()
    }

    fn has_passed(&self) -> bool {
        self.wrongly_ready.is_empty() && (self.has_survived() || !self.must_serve())
    }

    fn has_settled(&self) -> bool {
        self.has_passed() && (self.leader_changes.is_empty() || !self.must_serve())
    }
}

/// # Errors
/// Never: the failures are in `tally`.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut trials = Vec::new();
    for &kind in &options.flags.breaks {
        let patterns = options.flags.patterns.iter().flat_map(|set| set.0.clone());
        trials.extend(patterns.map(|pattern| Trial { pattern, kind }));
    }
    let verdicts = side_by_side::run(options, &trials, tally, run_trial);
    print_summary(&verdicts);
    Ok(())
}

async fn run_trial(options: &Options, trial: &Trial, tally: &mut Tally) -> anyhow::Result<Verdict> {
    let count = trial.pattern.members;
    let setup = Setup {
        uses_relays: true,
        ..Setup::timed(options, count as u32)
    };
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut session =
        Session::start(options, "run", &setup, LoadConfig::light(), &mut random).await?;
    sleep(DEFAULT_ELECTION_TIMEOUT).await;
    let cluster = &session.cluster;
    let (term, leader) = progress::wait_for_leader(cluster).await?;
    let member = |position: usize| (leader + position) % count;
    tally.note(format!("A is m{leader}, B is m{}, and so on", member(1)));
    let start = session.recorder.now();
    for &(from, to) in &trial.pattern.broken {
        cluster.links.set(member(from), member(to), trial.kind);
    }
    let first = observe(&session, trial, leader, term, tally).await?;
    let mut verdict = first.clone();
    if !first.has_passed() && !options.flags.timed {
        for _ in 0..LATER_OBSERVATIONS {
            let term = cluster.leadership().await.map_or(term, |(term, _)| term);
            let later = observe(&session, trial, leader, term, tally).await?;
            if later.has_settled() {
                verdict = later;
                break;
            }
        }
    }
    if verdict.must_serve() {
        let late = Vec::from_iter((!verdict.is_in_time()).then_some(&verdict));
        tally.check("a majority serves in time", &late);
        tally.check("the leader then stays", &verdict.late_changes());
    }
    tally.check(
        "a member that cannot serve is not ready",
        &verdict.wrongly_ready,
    );
    tally.check("no member exits", &session.cluster.exits(&[]));
    session.recorder.add_fault(&trial.to_string(), start);
    session.finish(tally).await?;
    Ok(first)
}

/// Observes the cluster for [`BROKEN_TIME`]. The member `first_leader` has the letter A. Leaders of a later
/// term than `term` count as changes.
async fn observe(
    session: &Session,
    trial: &Trial,
    first_leader: usize,
    term: u64,
    tally: &mut Tally,
) -> anyhow::Result<Verdict> {
    let count = trial.pattern.members;
    let member = |position: usize| (first_leader + position) % count;
    let (seen, leader_changes, ready) = tokio::join!(
        progress::observe(session, BROKEN_TIME),
        progress::leader_changes(&session.cluster, term, BROKEN_TIME),
        ready_after_failover(&session.cluster),
    );
    let seen = seen?;
    tally.note(format!(
        "the machine delayed this test by up to {:.1?}",
        seen.longest_stall
    ));
    let serves = |position: &usize| seen.has_served_after(member(*position), FAILOVER_LIMIT);
    let wrong = (0..count).filter(|position| ready[member(*position)] && !serves(position));
    Ok(Verdict {
        trial: trial.clone(),
        served: seen.majority_serves_since(),
        serving: (0..count).filter(serves).map(letter).collect(),
        leader_changes,
        wrongly_ready: wrong.map(letter).collect(),
    })
}

/// Whether each member says that it is ready. As for a kubelet, no response in time means no.
async fn ready_after_failover(cluster: &Cluster) -> Vec<bool> {
    sleep(FAILOVER_LIMIT + DEFAULT_ELECTION_TIMEOUT).await;
    let members = cluster.members.iter();
    join_all(members.map(async |member| {
        let page = pages::get(Ipv4Addr::LOCALHOST, member.client_port, "/readyz");
        matches!(timeout(REQUEST_TIMEOUT, page).await, Ok(Ok(_)))
    }))
    .await
}

/// Prints one line for each group of similar patterns, and the patterns that were not survived.
fn print_summary(verdicts: &[Verdict]) {
    let mut groups: BTreeMap<_, Vec<&Verdict>> = BTreeMap::new();
    for verdict in verdicts {
        let Trial { pattern, kind } = &verdict.trial;
        let set = (pattern.is_one_way(), pattern.members, pattern.shape(*kind));
        let group = groups.entry((kind.to_string(), set)).or_default();
        group.push(verdict);
    }
    for ((kind, (is_one_way, members, shape)), group) in groups {
        let (survived, lost): (Vec<&Verdict>, Vec<&Verdict>) =
            group.iter().partition(|verdict| verdict.has_survived());
        let slowest = survived.iter().filter_map(|verdict| verdict.served).max();
        println!(
            "{kind}, {members} members{}; {}: survived {} of {}{}",
            if is_one_way { ", one-way" } else { "" },
            shape.description(),
            survived.len(),
            group.len(),
            slowest.map_or_else(String::new, |time| format!(", slowest {}", seconds(time))),
        );
        if !lost.is_empty() && (!survived.is_empty() || shape.has_connected_majority()) {
            let lost = lost.iter().map(|verdict| verdict.trial.pattern.to_string());
            println!("        not survived: {}", Vec::from_iter(lost).join(" "));
        }
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

impl fmt::Display for Trial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:<10} {:<31}", self.kind, self.pattern)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let served = self.served.map_or_else(|| "never".to_owned(), seconds);
        write!(
            formatter,
            "majority served: {served:<6} members: {:<5} leader changes: {}{}",
            self.serving,
            self.leader_changes.len(),
            if self.must_serve() {
                ""
            } else {
                "  (no connected majority)"
            },
        )
    }
}
