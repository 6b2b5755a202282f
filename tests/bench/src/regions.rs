//! `cargo xtask bench regions`: three members that are 30, 70 and 90 ms apart. Each client is beside its member.

mod calls;
mod members;

use std::time::Duration;

use anyhow::{Context, Result};

use crate::client::block_on;
use crate::product::{ETCD, Product, clear_folder};
use crate::readings::Readings;
use crate::report::{collect_pairs, compare_values, describe_run};
use crate::rounds::{self, Plan};
use calls::{Call, Loss};
use members::{Members, NAMES, nearest};

/// The numbers of clients, and how long they call. A single client needs longer for a steady mean.
const LOADS: [(usize, Duration); 2] = [
    (1, Duration::from_millis(1400)),
    (50, Duration::from_millis(700)),
];

#[derive(Clone, Copy)]
struct Row {
    leader: usize,
    work: Work,
}

#[derive(Clone, Copy)]
enum Work {
    Calls {
        call: Call,
        at: usize,
        clients: usize,
        time: Duration,
    },
    Lose(Loss),
}

impl Row {
    /// The losses come last, so that no restart disturbs the calls.
    fn all() -> Vec<Row> {
        let mut rows = Vec::new();
        for leader in 0..NAMES.len() {
            for call in [Call::Put, Call::Read] {
                for at in [leader, nearest(leader)] {
                    let works = LOADS.map(|(clients, time)| Work::Calls {
                        call,
                        at,
                        clients,
                        time,
                    });
                    rows.extend(works.map(|work| Row { leader, work }));
                }
            }
        }
        for loss in [Loss::Kill, Loss::Stop] {
            let work = Work::Lose(loss);
            rows.extend((0..NAMES.len()).map(|leader| Row { leader, work }));
        }
        rows
    }

    /// The first cells of the row. They are also the key of its reading.
    fn title(&self) -> String {
        let quantity = match self.work {
            Work::Calls {
                call, at, clients, ..
            } => {
                let call = match call {
                    Call::Put => "put",
                    Call::Read => "linearizable read",
                };
                let place = match at == self.leader {
                    true => "the leader".to_owned(),
                    false => format!("follower {}", NAMES[at]),
                };
                let plural = if clients == 1 { "" } else { "s" };
                format!("{call} at {place}, {clients} client{plural}")
            }
            Work::Lose(Loss::Kill) => "pause of writes, killed leader".to_owned(),
            Work::Lose(Loss::Stop) => "pause of writes, stopped leader".to_owned(),
        };
        format!("{} | {quantity}", NAMES[self.leader])
    }

    fn measure(&self, members: &mut Members, scale: f64) -> Result<Duration> {
        block_on(members.move_leader(self.leader))?;
        match self.work {
            Work::Calls {
                call,
                at,
                clients,
                time,
            } => block_on(calls::mean_latency(
                &members.all[at],
                call,
                clients,
                time.mul_f64(scale),
            )),
            Work::Lose(loss) => {
                let [leader, follower] = [self.leader, nearest(self.leader)];
                let pause = calls::pause(&members.all[leader], loss, &members.all[follower]);
                let pause = block_on(pause)?;
                members.restart(leader)?;
                Ok(pause)
            }
        }
    }
}

/// Returns the report.
pub fn measure(plan: &Plan) -> Result<String> {
    let (products, rows) = (rounds::products(plan.reference.as_deref())?, Row::all());
    let mut rounds = Vec::new();
    for round in 0..plan.rounds {
        let mut readings = [Readings::default(), Readings::default()];
        for index in rounds::order(round) {
            println!("round {}, {}", round + 1, products[index].name);
            readings[index] = measure_product(&products[index], &rows, plan.scale)?;
        }
        rounds.push(readings);
    }
    let mut table = format!(
        "| leader | quantity | {} | Mainstay | ratio (min to max) |\n|---|---|---|---|---|\n",
        *ETCD
    );
    for title in rows.iter().map(Row::title) {
        let compared = compare_values(&collect_pairs(&title, &rounds), 0, "ms");
        let (cells, _) = compared.context("a row was not measured")?;
        table += &format!("| {title} | {cells} |\n");
    }
    Ok(format!(
        "{table}\nThe round trips are {}. A round measures the mean time of a call.{}",
        members::describe_round_trips(),
        describe_run(rounds.len(), plan.scale)
    ))
}

fn measure_product(product: &Product, rows: &[Row], scale: f64) -> Result<Readings> {
    let mut members = Members::start(product)?;
    let mut readings = Readings::default();
    for row in rows {
        let title = row.title();
        let time = row.measure(&mut members, scale);
        let milliseconds = time.with_context(|| title.clone())?.as_secs_f64() * 1000.0;
        println!("  {title:<56} {milliseconds:>8.1} ms");
        readings.set(&title, milliseconds);
    }
    drop(members);
    clear_folder(product.name)?;
    Ok(readings)
}
