//! Collects the samples for one page of metrics. The crate `prometheus` writes them in the text format.

use std::collections::BTreeMap;

use num_traits::AsPrimitive;
use prometheus::TextEncoder;
use prometheus::core::Metric as _;
use prometheus::proto::{self, Metric, MetricFamily, MetricType};

use super::{Histogram, Registry};

/// A page of metrics, sorted by name. Several calls with the same name add to the same metric.
#[derive(Default)]
pub struct MetricsText(BTreeMap<String, MetricFamily>);

/// Adds samples to one metric.
pub struct Family<'a>(&'a mut MetricFamily);

/// The name and the value of each label.
type Labels<'a> = &'a [(&'a str, &'a str)];

impl MetricsText {
    /// Starts a page with all metrics of these registries.
    pub fn of(registries: &[&Registry]) -> MetricsText {
        let families = registries.iter().flat_map(|registry| registry.0.gather());
        MetricsText(
            families
                .map(|family| (family.name().to_owned(), family))
                .collect(),
        )
    }

    pub fn counter(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::COUNTER)
    }

    pub fn gauge(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::GAUGE)
    }

    pub fn histogram(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::HISTOGRAM)
    }

    /// Adds a summary without observations.
    pub fn empty_summary(&mut self, name: &str, help: &str) {
        let mut family = self.family(name, help, MetricType::SUMMARY);
        family.push(&[], Metric::default());
    }

    pub fn finish(self) -> String {
        let mut text = String::new();
        for family in self.0.into_values() {
            // Encoding fails only for a metric without samples. The encoder then writes nothing.
            let _ = TextEncoder.encode_utf8(&[family], &mut text);
        }
        text
    }

    fn family(&mut self, name: &str, help: &str, kind: MetricType) -> Family<'_> {
        Family(self.0.entry(name.to_owned()).or_insert_with(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(help.to_owned());
            family.set_field_type(kind);
            family
        }))
    }
}

impl Family<'_> {
    /// Adds a sample without labels to a counter or a gauge.
    pub fn value(&mut self, value: impl AsPrimitive<f64>) {
        self.labelled(&[], value);
    }

    /// Adds a sample to a counter or a gauge.
    pub fn labelled(&mut self, labels: Labels<'_>, value: impl AsPrimitive<f64>) {
        // The encoder reads the value that matches the type of the metric.
        let (mut counter, mut gauge) = (proto::Counter::default(), proto::Gauge::default());
        counter.set_value(value.as_());
        gauge.set_value(value.as_());
        let mut metric = Metric::from_gauge(gauge);
        metric.set_counter(counter);
        self.push(labels, metric);
    }

    /// Adds the samples of a histogram.
    pub fn buckets(&mut self, labels: Labels<'_>, histogram: &Histogram) {
        self.push(labels, histogram.0.metric());
    }

    /// Adds the samples of a histogram that another crate counts. `buckets` has each upper bound with
    /// the number of observations up to it. `count` can be lower than the number in the last bucket,
    /// because it is read at another moment. Then the higher number is used.
    pub fn snapshot(&mut self, labels: Labels<'_>, buckets: &[(f64, u64)], count: u64, sum: f64) {
        let bucket = |&(bound, count): &(f64, u64)| {
            let mut bucket = proto::Bucket::default();
            bucket.set_upper_bound(bound);
            bucket.set_cumulative_count(count);
            bucket
        };
        let mut histogram = proto::Histogram::default();
        histogram.set_bucket(buckets.iter().map(bucket).collect());
        histogram.set_sample_count(buckets.last().map_or(count, |last| count.max(last.1)));
        histogram.set_sample_sum(sum);
        let mut metric = Metric::default();
        metric.set_histogram(histogram);
        self.push(labels, metric);
    }

    fn push(&mut self, labels: Labels<'_>, mut metric: Metric) {
        let pair = |&(name, value): &(&str, &str)| {
            let mut pair = proto::LabelPair::default();
            pair.set_name(name.to_owned());
            pair.set_value(value.to_owned());
            pair
        };
        metric.set_label(labels.iter().map(pair).collect());
        self.0.mut_metric().push(metric);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metrics::Buckets;

    #[test]
    fn the_output_is_in_the_format_of_prometheus() {
        let registry = Registry::default();
        let histogram = registry.histogram("b_seconds", "How long.", Buckets(0.5, 2));
        histogram.observe(Duration::from_millis(750));
        let mut text = MetricsText::of(&[&registry]);
        text.counter("a", "How many.").value(3);
        text.counter("a", "How many.").labelled(&[("to", "\"")], 4);
        text.gauge("c", "Has no samples.");
        let expected = "# HELP a How many.\n\
            # TYPE a counter\n\
            a 3\n\
            a{to=\"\\\"\"} 4\n\
            # HELP b_seconds How long.\n\
            # TYPE b_seconds histogram\n\
            b_seconds_bucket{le=\"0.5\"} 0\n\
            b_seconds_bucket{le=\"1\"} 1\n\
            b_seconds_bucket{le=\"+Inf\"} 1\n\
            b_seconds_sum 0.75\n\
            b_seconds_count 1\n";
        assert_eq!(text.finish(), expected);
    }
}
