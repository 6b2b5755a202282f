//! Shows the worker kinds with their workers, the leading controller and recent events. Redraws at each change.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;
use std::io::IsTerminal;

use anyhow::Result;
use mainstay_client::Client;
use mainstay_client::concurrency::Leader;
use mainstay_client::controller::Objects;
use mainstay_client::reflector::Change;
use mainstay_client::resource::Resources;

use crate::fleet::{self, ELECTION, Kind, Worker};

/// How many events are shown.
const EVENTS: usize = 10;

struct Table {
    kinds: Objects<Kind>,
    workers: Objects<Worker>,
    leader: Option<String>,
    events: VecDeque<String>,
    is_terminal: bool,
}

pub async fn run(client: Client) -> Result<()> {
    let (kinds, workers): (Resources<Kind>, Resources<Worker>) =
        (client.resources(), client.resources());
    let (mut kind_keys, mut worker_keys) = (kinds.reflect(), workers.reflect());
    let mut table = Table {
        kinds: kinds.objects(&kind_keys),
        workers: workers.objects(&worker_keys),
        leader: None,
        events: VecDeque::new(),
        is_terminal: std::io::stdout().is_terminal(),
    };
    let mut leaders = client.election(ELECTION).observe();
    loop {
        let event = tokio::select! {
            change = kind_keys.next() => describe_kind(&change?),
            change = worker_keys.next() => describe_worker(&change?),
            leader = leaders.next() => Some(table.set_leader(leader?)),
        };
        if let Some(event) = event {
            table.report(event);
        }
        table.draw();
    }
}

/// Describes the change of a spec. `None` if the changed key is not a spec.
fn describe_kind(change: &Change) -> Option<String> {
    let name = |kv| fleet::name_after("fleet/kinds/", kv);
    match change {
        Change::Put { now, .. } => {
            let spec = String::from_utf8_lossy(&now.value);
            Some(format!("spec of {}: {spec}", name(now)?))
        }
        Change::Deleted { before } => Some(format!("{} deleted", name(before)?)),
        Change::Synced { .. } => None,
    }
}

fn describe_worker(change: &Change) -> Option<String> {
    match change {
        Change::Put { now, .. } => {
            fleet::decode_worker(now).map(|(name, worker)| match worker.pid {
                Some(pid) => format!("worker {name} started, process {pid}"),
                None => format!("worker {name} is starting"),
            })
        }
        Change::Deleted { before } => {
            fleet::decode_worker(before).map(|(name, _)| format!("worker {name} stopped"))
        }
        Change::Synced { .. } => None,
    }
}

impl Table {
    fn report(&mut self, event: String) {
        let time = jiff::Zoned::now().strftime("%H:%M:%S%.3f").to_string();
        let line = format!("{time}  {event}");
        if !self.is_terminal {
            println!("{line}");
        }
        self.events.push_back(line);
        if self.events.len() > EVENTS {
            self.events.pop_front();
        }
    }

    /// Stores the new leader, and returns a text that describes the change.
    fn set_leader(&mut self, leader: Option<Leader>) -> String {
        self.leader = leader.map(|leader| String::from_utf8_lossy(&leader.value).into_owned());
        match &self.leader {
            Some(leader) => format!("controller {leader} is the leader"),
            None => "no controller is the leader".to_owned(),
        }
    }

    fn draw(&self) {
        if !self.is_terminal {
            return;
        }
        // Move the cursor to the top left, draw, and clear the rest of the screen.
        print!("\x1b[H{}\x1b[J", self.render().replace('\n', "\x1b[K\n"));
    }

    fn render(&self) -> String {
        let mut processes_by_kind: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for worker in self.workers.all() {
            let Some(kind) = fleet::kind_of(&worker.name) else {
                continue;
            };
            let pid_text = match worker.spec.pid {
                Some(pid) => pid.to_string(),
                None => "...".to_owned(),
            };
            let processes = processes_by_kind.entry(kind.to_owned());
            processes.or_default().push(pid_text);
        }
        let leader = self.leader.as_deref().unwrap_or("none");
        let mut text = format!("leader: {leader}\n\n");
        text.push_str("KIND         WANTED WORKING JOB          PROCESSES\n");
        for kind in self.kinds.all() {
            let wanted = match kind.is_being_deleted() {
                true => 0,
                false => kind.spec.workers,
            };
            let processes = processes_by_kind.remove(&kind.name).unwrap_or_default();
            let working = processes
                .iter()
                .filter(|pid_text| *pid_text != "...")
                .count();
            let (name, job) = (&kind.name, &kind.spec.job);
            let list = processes.join(" ");
            let _ = writeln!(text, "{name:<12} {wanted:>6} {working:>7} {job:<12} {list}");
        }
        text.push('\n');
        for event in &self.events {
            let _ = writeln!(text, "{event}");
        }
        text
    }
}
