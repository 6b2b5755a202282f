//! Formats the report, with the worst row first.

use anyhow::{Context, Result};

use super::data::Size;
use super::rows::Row;
use crate::product::ETCD;
use crate::readings::Readings;
use crate::report::{Spread, collect_pairs, compare_values};

fn head() -> String {
    format!(
        "| row | load | size | {} | Mainstay | ratio (min to max) | growth (limit) |\n|---|---|---|---|---|---|---|",
        *ETCD
    )
}

/// Shorter times get decimals.
const SHORT_MILLIS: f64 = 10.0;

struct Line {
    text: String,
    ratio: f64,
    grows_too_much: bool,
}

/// The table has only the `worst` rows. The summary below it counts all rows.
pub fn format(
    rows: &[Row],
    sizes: [Size; 2],
    rounds: &[[Readings; 2]],
    worst: Option<usize>,
) -> Result<String> {
    let measured = |row: &Row| {
        line(row, sizes, rounds).with_context(|| format!("the row {} has no readings", row.name))
    };
    let mut lines = rows.iter().map(measured).collect::<Result<Vec<_>>>()?;
    lines.sort_by(|one, other| other.ratio.total_cmp(&one.ratio));
    let shown = lines.iter().take(worst.unwrap_or(lines.len()));
    let shown = Vec::from_iter(shown.map(|line| line.text.as_str())).join("\n");
    let behind = lines.iter().filter(|line| line.ratio > 1.0).count();
    let growing = lines.iter().filter(|line| line.grows_too_much).count();
    Ok(format!(
        "{}\n{shown}\n\nOf {} rows, {behind} have a ratio above 1, and {growing} grow more than their limit. Values are \
         the CPU time of one member, as medians of {} rounds. Each row shows the size with the higher ratio.",
        head(),
        lines.len(),
        rounds.len()
    ))
}

fn line(row: &Row, sizes: [Size; 2], rounds: &[[Readings; 2]]) -> Option<Line> {
    let at_size = |size: Size| {
        let pairs = collect_pairs(&row.reading(size), rounds);
        let ours = Spread::of(pairs.iter().map(|[_, ours]| *ours).collect())?.median;
        let is_short = pairs
            .as_flattened()
            .iter()
            .any(|millis| *millis < SHORT_MILLIS);
        let decimals = if is_short { 3 } else { 0 };
        let (cells, ratio) = compare_values(&pairs, decimals, "ms")?;
        Some((ours, ratio, format!("{size} | {cells}")))
    };
    let [usual, large] = sizes.map(at_size);
    let ((usual_cpu, usual_ratio, usual_cells), (large_cpu, large_ratio, large_cells)) =
        (usual?, large?);
    let cells = match usual_ratio > large_ratio {
        true => usual_cells,
        false => large_cells,
    };
    let (growth, limit) = (large_cpu / usual_cpu, row.answer.growth_limit());
    let grows_too_much = growth > limit;
    let verdict = if grows_too_much { ", too much" } else { "" };
    let Row { name, about, .. } = row;
    Some(Line {
        text: format!("| `{name}` | {about} | {cells} | {growth:.1} ({limit}){verdict} |"),
        ratio: usual_ratio.max(large_ratio),
        grows_too_much,
    })
}

#[cfg(test)]
mod tests {
    use super::super::data::Stage;
    use super::super::rows::{Answer, row};
    use super::*;

    #[test]
    fn the_worst_row_is_first_with_its_worse_size() {
        let rows =
            ["a", "b"].map(|name| row(name, "", Stage::Written, Answer::Same, async |_| Ok(())));
        let readings = |[a, large_a, b, large_b]: [f64; 4]| {
            Readings::of(&[
                ("a 10,000", a),
                ("a 100,000", large_a),
                ("b 10,000", b),
                ("b 100,000", large_b),
            ])
        };
        let round = [readings([20.0; 4]), readings([10.0, 10.0, 10.0, 60.0])];
        let text = format(&rows, Size::both(1.0), &[round], Some(1)).unwrap();
        let worst = "| 100,000 | 20 ms | 60 ms | **3.00** (3.00 to 3.00) | 6.0 (2), too much |";
        assert!(text.contains(worst) && !text.contains("`a`"), "{text}");
        assert!(
            text.contains("Of 2 rows, 1 have a ratio above 1, and 1 grow"),
            "{text}"
        );
    }
}
