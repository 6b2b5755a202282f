//! The figures of a run, and the table that compares products and sizes.

use super::MIB;
use crate::product::ETCD;

#[derive(Clone, Copy)]
enum Kind {
    Time,
    Rate,
    Size,
    Share,
}

struct Figure {
    name: &'static str,
    kind: Kind,
    value: f64,
}

impl Figure {
    fn cell(&self) -> String {
        match self.kind {
            Kind::Time => format!("{:.2}", self.value),
            Kind::Rate | Kind::Size | Kind::Share => format!("{:.1}", self.value),
        }
    }

    /// What a gigabyte costs. For a rate, that is the time for one object or update.
    fn cost(&self, gigabytes: f64) -> f64 {
        match self.kind {
            Kind::Time | Kind::Size => self.value / gigabytes,
            Kind::Rate => self.value.recip(),
            Kind::Share => self.value,
        }
    }
}

/// The figures of one product at one size. Each is printed when it is added.
#[derive(Default)]
pub struct Figures(Vec<Figure>);

impl Figures {
    pub fn time(&mut self, name: &'static str, seconds: f64) {
        self.add(name, Kind::Time, seconds);
    }

    pub fn rate(&mut self, name: &'static str, per_second: f64) {
        self.add(name, Kind::Rate, per_second);
    }

    pub fn size(&mut self, name: &'static str, bytes: u64) {
        self.add(name, Kind::Size, bytes as f64 / MIB);
    }

    pub fn share(&mut self, name: &'static str, percent: f64) {
        self.add(name, Kind::Share, percent);
    }

    fn add(&mut self, name: &'static str, kind: Kind, value: f64) {
        let figure = Figure { name, kind, value };
        println!("  {name}: {}", figure.cell());
        self.0.push(figure);
    }

    fn get(&self, name: &str) -> Option<&Figure> {
        self.0.iter().find(|figure| figure.name == name)
    }
}

/// The figures at one size.
pub struct Comparison {
    pub gigabytes: f64,
    pub etcd: Option<Figures>,
    pub mainstay: Figures,
}

impl Comparison {
    fn titles(&self, suffix: &str) -> Vec<String> {
        let ours = format!("Mainstay{suffix}");
        match self.etcd {
            Some(_) => vec![format!("{}{suffix}", *ETCD), ours, "ratio".to_owned()],
            None => vec![ours],
        }
    }

    fn cells(&self, name: &str) -> Vec<String> {
        let cell = |figure: Option<&Figure>| figure.map(Figure::cell).unwrap_or_default();
        let ours = self.mainstay.get(name);
        let Some(etcd) = &self.etcd else {
            return vec![cell(ours)];
        };
        let theirs = etcd.get(name);
        let values = ours
            .zip(theirs)
            .map(|(ours, theirs)| (ours.value, theirs.value));
        vec![cell(theirs), cell(ours), ratio(values)]
    }

    fn cost(&self, name: &str) -> Option<f64> {
        Some(self.mainstay.get(name)?.cost(self.gigabytes))
    }
}

fn ratio(values: Option<(f64, f64)>) -> String {
    let values = values.filter(|(_, divisor)| *divisor > 0.0);
    values
        .map(|(dividend, divisor)| format!("{:.2}", dividend / divisor))
        .unwrap_or_default()
}

/// With several sizes, the last column is Mainstay's cost per gigabyte at the last size, divided by that at the first.
/// For example, 2 s at 1 GB and 30 s at 10 GB give 1.5. A step that grows no faster than the data has at most 1.
pub fn table(sizes: &[Comparison]) -> String {
    let (Some(first), Some(last)) = (sizes.first(), sizes.last()) else {
        return String::new();
    };
    let has_growth = sizes.len() > 1;
    let head = if has_growth {
        let titles = sizes
            .iter()
            .flat_map(|size| size.titles(&format!(", {} GB", size.gigabytes)));
        [
            vec!["measurement".to_owned()],
            titles.collect(),
            vec!["growth per GB".to_owned()],
        ]
        .concat()
    } else {
        [vec![format!("{} GB", first.gigabytes)], first.titles("")].concat()
    };
    let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
    let mut table = line(&head) + &"|---".repeat(head.len()) + "|\n";
    for Figure { name, .. } in &first.mainstay.0 {
        let mut row = vec![(*name).to_owned()];
        row.extend(sizes.iter().flat_map(|size| size.cells(name)));
        row.extend(has_growth.then(|| ratio(last.cost(name).zip(first.cost(name)))));
        table += &line(&row);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_compares_the_cost_of_a_gigabyte() {
        let size = |gigabytes, seconds, per_second| {
            let mut mainstay = Figures::default();
            mainstay.time("time", seconds);
            mainstay.rate("rate", per_second);
            Comparison {
                gigabytes,
                etcd: None,
                mainstay,
            }
        };
        let table = table(&[size(1.0, 2.0, 100.0), size(10.0, 30.0, 50.0)]);
        let rows = "| time | 2.00 | 30.00 | 1.50 |\n| rate | 100.0 | 50.0 | 2.00 |\n";
        assert!(table.ends_with(rows), "{table}");
    }
}
