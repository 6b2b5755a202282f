//! Reads the page `/metrics` of a member of Mainstay or etcd.

use mainstay_ids::MemberId;

/// The metric whose label `server_id` is the id of the member.
pub const ID: &str = "etcd_server_id";

/// The text of the page. It has thousands of lines, so only the requested ones are parsed.
#[derive(Clone, Debug, Default)]
pub struct Metrics(String);

/// One line of the page.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    labels: &'a str,
    pub value: f64,
}

impl<'a> Sample<'a> {
    /// Empty if there is none. The value must not contain a comma or a brace.
    pub fn label(&self, name: &str) -> &'a str {
        let mut pairs = self.labels.split(['{', ',', '}']);
        pairs
            .find_map(|pair| {
                pair.strip_prefix(name)?
                    .strip_prefix("=\"")?
                    .strip_suffix('"')
            })
            .unwrap_or_default()
    }

    /// The value of a label that contains the hexadecimal id of a member.
    pub fn id(&self, label: &str) -> Option<MemberId> {
        u64::from_str_radix(self.label(label), 16)
            .ok()
            .map(MemberId)
    }
}

impl Metrics {
    pub fn new(page: String) -> Metrics {
        Metrics(page)
    }

    pub fn page(&self) -> &str {
        &self.0
    }

    /// All samples of a metric, except those that are not finite numbers.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Sample<'a>> {
        self.0.lines().filter_map(move |line| {
            let (labels, value) = line
                .strip_prefix(name)
                .filter(|rest| rest.starts_with([' ', '{']))?
                .rsplit_once(' ')?;
            Some(Sample {
                labels,
                value: value.parse().ok().filter(|value: &f64| value.is_finite())?,
            })
        })
    }

    /// The value of the first sample.
    pub fn get(&self, name: &str) -> Option<f64> {
        self.all(name).next().map(|sample| sample.value)
    }

    pub fn member_id(&self) -> Option<MemberId> {
        self.all(ID).next()?.id("server_id")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_only_its_own_finite_samples() {
        let page = "# HELP a 1\na_total 2\na{x=\"p q\",y=\"r\"} 3\na{x=\"s\"} NaN\na 1e9\n";
        let metrics = Metrics::new(page.to_owned());
        let found = Vec::from_iter(metrics.all("a").map(|it| (it.label("x"), it.value)));
        assert_eq!(found, [("p q", 3.0), ("", 1e9)]);
        assert_eq!(
            (metrics.get("a_total"), metrics.get("b")),
            (Some(2.0), None)
        );
    }
}
