//! `cargo xtask bench wide`: the server's CPU time for each kind of request, on one member, at two sizes.
//!
//! A member gets its data in stages (`data.rs`), and each row runs after its stage. Read next: `rows.rs`.

mod auth;
mod commands;
mod cpu_clock;
mod data;
mod leases;
mod maintenance;
mod reads;
mod rows;
mod session;
mod table;
mod watches;
mod writes;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mainstay_harness::interrupt;
use xtask::{paths, tasks};

use self::cpu_clock::CpuClock;
use self::data::{Size, Stage};
use self::rows::Row;
use self::session::Session;
use crate::client::block_on_without_limit;
use crate::product::{Product, RunningCluster};
use crate::readings::Readings;
use crate::rounds;
use crate::workloads::ClusterSetup;

/// A row is repeated until the server has used this much CPU time, or until [`ENOUGH_TIME`] has passed.
const ENOUGH_CPU: Duration = Duration::from_millis(30);
const ENOUGH_TIME: Duration = Duration::from_millis(400);
/// A row that takes longer probably waits for an event that will never come.
const ROW_LIMIT: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub struct Options {
    /// Print only this many rows of the table
    #[arg(long, value_name = "COUNT")]
    worst: Option<usize>,
}

pub fn run(common: &crate::Options, options: &Options) -> Result<()> {
    let mut rows = rows::all();
    if common.list {
        for Row { name, about, .. } in rows {
            println!("{name:<32} {about}");
        }
        return Ok(());
    }
    let mut names = Vec::from_iter(rows.iter().flat_map(Row::selectors));
    names.sort_unstable();
    names.dedup();
    tasks::check_names("row", &common.rows, &names)?;
    rows.retain(|row| row.selectors().any(|name| common.is_selected(name)));
    interrupt::listen()?;

    let products = rounds::products(common.against.as_deref())?;
    let clock = CpuClock::build()?;
    let sizes = Size::both(common.scale);
    let mut rounds = Vec::new();
    for round in 0..common.rounds {
        let mut readings = [Readings::default(), Readings::default()];
        for size in sizes {
            for index in rounds::order(round) {
                let product = &products[index];
                println!("round {}, {}, {size} keys", round + 1, product.name);
                // etcd lacks our commands. Another build of Mainstay is measured with its own.
                let commands = match common.against {
                    Some(_) => &product.program,
                    None => &products[1].program,
                };
                measure_member(product, commands, size, &clock, &rows, &mut readings[index])?;
            }
        }
        rounds.push(readings);
    }
    common.print_report(&table::format(&rows, sizes, &rounds, options.worst)?);
    Ok(())
}

/// Starts a member, and measures all rows at one size.
fn measure_member(
    product: &Product,
    commands: &Path,
    size: Size,
    clock: &CpuClock,
    rows: &[Row],
    readings: &mut Readings,
) -> Result<()> {
    let cluster = RunningCluster::start(product, ClusterSetup::OneMember, &paths::peers()?, 1.0)?;
    block_on_without_limit(async {
        let mut session = Session::open(cluster, clock.clone(), commands, size).await?;
        let last_stage = rows.iter().map(|row| row.stage).max();
        for stage in Stage::ALL {
            if Some(stage) > last_stage {
                break;
            }
            let prepared = stage.prepare(&mut session).await;
            prepared.with_context(|| format!("cannot prepare the stage {stage:?}"))?;
            for row in rows.iter().filter(|row| row.stage == stage) {
                let measured = tokio::time::timeout(ROW_LIMIT, measure_row(row, &mut session));
                let cpu = measured.await.unwrap_or_else(|late| Err(late.into()));
                let cpu = cpu.with_context(|| format!("row {}", row.name))?;
                let millis = cpu.as_secs_f64() * 1e3;
                println!("  {:<40} {millis:>12.3} ms", row.name);
                readings.set(&row.reading(size), millis);
            }
        }
        session.close()
    })
}

/// The server's CPU time for one repetition.
async fn measure_row(row: &Row, session: &mut Session) -> Result<Duration> {
    let begin = Instant::now();
    session.begin_row()?;
    loop {
        (row.work)(session).await?;
        session.repetition += 1;
        // A reading of the clock takes longer than a cheap request.
        let is_reading_due = session.repetition.is_power_of_two();
        if !row.is_repeatable
            || begin.elapsed() > ENOUGH_TIME
            || (is_reading_due && session.used_cpu()? > ENOUGH_CPU)
        {
            break;
        }
    }
    session.pause().await?;
    Ok(session.used_cpu()? / u32::try_from(session.repetition)?)
}
