//! Formats the report: the medians of etcd and of Mainstay, their ratio, and the lowest and highest ratio of a round.

use crate::product::ETCD;
use crate::readings::{Better, QUANTITIES, Quantity, Readings};
use crate::workloads::Workload;

/// The key of a reading after the name of its load, its title, its decimals and its unit.
pub type Figure = (&'static str, &'static str, usize, &'static str);

/// A Markdown table with each of these figures that was measured for a load.
pub fn table_of_loads(loads: &[Workload], figures: &[Figure], rounds: &[[Readings; 2]]) -> String {
    let mut table = format!(
        "| load | quantity | {} | Mainstay | ratio (min to max) |\n|---|---|---|---|---|",
        *ETCD
    );
    for load in loads {
        for (key, name, decimals, unit) in figures {
            let pairs = collect_pairs(&format!("{}.{key}", load.name), rounds);
            if let Some((cells, _)) = compare_values(&pairs, *decimals, unit) {
                table += &format!("\n| {} | {name} | {cells} |", load.about);
            }
        }
    }
    table
}

/// A Markdown table of every quantity that was measured for both products. In each element of
/// `rounds`, etcd comes first.
pub fn table(rounds: &[[Readings; 2]], scale: f64) -> String {
    let mut lines = vec![
        format!(
            "| load | quantity | {} | Mainstay | ratio (min to max) | goal |",
            *ETCD
        ),
        "|---|---|---|---|---|---|".to_owned(),
    ];
    lines.extend(
        QUANTITIES
            .iter()
            .filter_map(|quantity| line(quantity, rounds)),
    );
    lines.push(describe_run(rounds.len(), scale));
    lines.join("\n")
}

/// The last line of a report.
pub fn describe_run(rounds: usize, scale: f64) -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let size = match scale {
        1.0 => String::new(),
        _ => format!(", with {scale} times the usual number of requests"),
    };
    format!(
        "\n{rounds} rounds{size}, three members each on loopback, {cores} cores shared with the \
         client. Values are medians."
    )
}

fn line(quantity: &Quantity, rounds: &[[Readings; 2]]) -> Option<String> {
    let pairs = collect_pairs(quantity.key, rounds);
    let (cells, ratio) = compare_values(&pairs, quantity.decimals, quantity.unit)?;
    let (load, name) = (quantity.load, quantity.name);
    let goal = describe_goal(quantity.goal, quantity.better, ratio);
    Some(format!("| {load} | {name} | {cells} | {goal} |"))
}

/// The values of etcd and Mainstay for `key`: one pair for each round in which it was measured.
pub fn collect_pairs(key: &str, rounds: &[[Readings; 2]]) -> Vec<[f64; 2]> {
    let pair = |[etcd, ours]: &[Readings; 2]| Some([etcd.get(key)?, ours.get(key)?]);
    rounds.iter().filter_map(pair).collect()
}

/// The goal for a ratio, and whether it is reached. Empty if there is no goal.
pub fn describe_goal(goal: Option<f64>, better: Better, ratio: f64) -> String {
    let Some(goal) = goal else {
        return String::new();
    };
    let reached = match better {
        Better::Higher => ratio >= goal,
        Better::Lower => ratio <= goal,
    };
    format!("{goal} x, {}", describe_outcome(reached))
}

fn describe_outcome(reached: bool) -> &'static str {
    if reached { "reached" } else { "not reached" }
}

/// The cells of a table row: the medians of the reference and of our product, and the ratio. Also
/// returns that ratio. In each pair, the reference comes first.
pub fn compare_values(pairs: &[[f64; 2]], decimals: usize, unit: &str) -> Option<(String, f64)> {
    let spread = |of: fn(&[f64; 2]) -> f64| Spread::of(pairs.iter().map(of).collect());
    let (reference, ours) = (
        spread(|pair| pair[0])?.median,
        spread(|pair| pair[1])?.median,
    );
    let Spread { min, max, .. } = spread(|pair| pair[1] / pair[0])?;
    let ratio = ours / reference;
    // Small ratios need a third decimal: `bench threads` compares one of our threads with all threads of
    // etcd.
    let digits = if ratio < 0.2 { 3 } else { 2 };
    let cells = format!(
        "{reference:.decimals$} {unit} | {ours:.decimals$} {unit} | **{ratio:.digits$}** \
         ({min:.digits$} to {max:.digits$})"
    );
    Some((cells.replace("  |", " |"), ratio))
}

/// Minimum, median and maximum of some values.
#[derive(Debug, PartialEq)]
pub struct Spread {
    pub min: f64,
    pub median: f64,
    pub max: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    pub fn of(mut values: Vec<f64>) -> Option<Spread> {
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let lower = values.get((values.len() - 1) / 2)?;
        let upper = values.get(values.len() / 2)?;
        Some(Spread {
            min,
            median: f64::midpoint(*lower, *upper),
            max,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(etcd: f64, ours: f64) -> [Readings; 2] {
        [etcd, ours].map(|value| {
            let mut readings = Readings::default();
            readings.set("put.rate", value);
            readings
        })
    }

    #[test]
    fn the_ratio_fits_its_row() {
        let rounds = [round(100.0, 150.0), round(50.0, 150.0), round(10.0, 25.0)];
        let text = table(&rounds, 1.0);
        let row = "| throughput | 50 /s | 150 /s | **3.00** (1.50 to 3.00) | 3 x, reached |";
        assert!(text.contains(row), "{text}");
        assert!(
            !text.contains("range one key"),
            "a quantity that was not measured must have no row: {text}"
        );
    }

    #[test]
    fn the_median_of_two_values_is_their_mean() {
        assert_eq!(Spread::of(vec![]), None);
        let spread = Spread::of(vec![4.0, 1.0]).unwrap();
        assert_eq!((spread.min, spread.median, spread.max), (1.0, 2.5, 4.0));
    }
}
