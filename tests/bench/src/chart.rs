//! Draws the main results as an SVG image: for each figure, one bar for etcd and one for Mainstay.

use crate::readings::{Better, QUANTITIES, Readings};
use crate::report::{Spread, collect_pairs};

/// The quantities in the chart, with their titles.
const FIGURES: [(&str, &str); 6] = [
    ("put.rate", "Puts, 1000 clients"),
    ("range.rate", "Linearizable reads, 1000 clients"),
    ("list.rate", "Lists of 10,000 keys"),
    ("put.cpu", "Server CPU for a put"),
    ("put-one.p50", "Latency of one client's put"),
    ("memory.rss", "Memory with a million keys"),
];
const PRODUCTS: [(&str, &str); 2] = [("etcd", "#9aa5b1"), ("Mainstay", "#1f6feb")];
const FIGURE_HEIGHT: usize = 46;
const BAR_START: f64 = 250.0;
const BAR_WIDTH_MAX: f64 = 300.0;

pub fn draw(rounds: &[[Readings; 2]]) -> String {
    let (mut body, mut top) = (String::new(), 12);
    for (key, title) in FIGURES {
        if let Some(figure) = figure(key, title, rounds) {
            body += &format!("<g transform=\"translate(0 {top})\">\n{figure}</g>\n");
            top += FIGURE_HEIGHT;
        }
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"700\" height=\"{top}\" font-family=\"sans-serif\" \
         font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{body}</svg>\n"
    )
}

/// `None` if the quantity was not measured.
fn figure(key: &str, title: &str, rounds: &[[Readings; 2]]) -> Option<String> {
    let quantity = QUANTITIES.iter().find(|quantity| quantity.key == key)?;
    let pairs = collect_pairs(key, rounds);
    let median = |product: usize| Spread::of(pairs.iter().map(|pair| pair[product]).collect());
    let values = [median(0)?.median, median(1)?.median];
    let better = match quantity.better {
        Better::Higher => "more is better",
        Better::Lower => "less is better",
    };
    let mut text = format!(
        "<text x=\"12\" y=\"13\">{title}</text>\n\
         <text x=\"12\" y=\"29\" font-size=\"11\" fill=\"#57606a\">{better}</text>\n"
    );
    for (((name, colour), value), top) in PRODUCTS.into_iter().zip(values).zip([0, 18]) {
        let width = BAR_WIDTH_MAX * value / values[0].max(values[1]);
        let (x, y) = (BAR_START + width + 6.0, top + 13);
        let (decimals, unit) = (quantity.decimals, quantity.unit);
        text += &format!(
            "<rect x=\"{BAR_START}\" y=\"{top}\" width=\"{width:.0}\" height=\"16\" fill=\"{colour}\"/>\n\
             <text x=\"{x:.0}\" y=\"{y}\">{name}: {value:.decimals$} {unit}</text>\n"
        );
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bars_of_a_measured_figure_are_proportional_to_its_values() {
        let chart = draw(&[[100.0, 400.0].map(|rate| Readings::of(&[("put.rate", rate)]))]);
        for part in [
            "width=\"75\"",
            "width=\"300\"",
            "etcd: 100 /s",
            "Mainstay: 400 /s",
        ] {
            assert!(chart.contains(part), "{part} is not in {chart}");
        }
        assert_eq!(chart.matches("<g ").count(), 1);
    }
}
