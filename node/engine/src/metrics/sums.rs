//! Helpers that derive metrics from other metrics.

use std::collections::BTreeMap;

use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};

/// The name and value of a label.
pub(super) type Label<'a> = (&'a str, String);

/// Relabels the series of a family. Series that get the same labels are summed, and those for which `labels` returns
/// `None` are omitted.
pub(super) fn sum_by_labels<'a>(
    from: &'a MetricFamily,
    kind: MetricType,
    labels: impl Fn(&'a [LabelPair]) -> Option<Vec<Label<'a>>>,
) -> Vec<Metric> {
    let mut groups: BTreeMap<Vec<Label<'a>>, Vec<&Metric>> = BTreeMap::new();
    for metric in from.get_metric() {
        if let Some(labels) = labels(metric.get_label()) {
            groups.entry(labels).or_default().push(metric);
        }
    }
    let metrics = groups.into_iter().map(|(labels, group)| {
        let mut metric = Metric::from_label(labels.into_iter().map(pair).collect());
        let sum = || group.iter().map(|metric| value(metric, from.get_field_type())).sum();
        match kind {
            MetricType::HISTOGRAM => metric.set_histogram(sum_histograms(&group)),
            MetricType::COUNTER => {
                let mut counter = Counter::default();
                counter.set_value(sum());
                metric.set_counter(counter);
            }
            _ => metric.set_gauge(gauge(sum())),
        }
        metric
    });
    metrics.collect()
}

fn value(metric: &Metric, kind: MetricType) -> f64 {
    match kind {
        MetricType::COUNTER => metric.get_counter().get_value(),
        _ => metric.get_gauge().get_value(),
    }
}

/// Sums histograms of one family, which all have the same buckets.
fn sum_histograms(group: &[&Metric]) -> Histogram {
    let mut all = Histogram::default();
    all.set_sample_count(
        group
            .iter()
            .map(|metric| metric.get_histogram().get_sample_count())
            .sum(),
    );
    all.set_sample_sum(group.iter().map(|metric| metric.get_histogram().get_sample_sum()).sum());
    let bounds = group
        .first()
        .map_or(&[][..], |metric| metric.get_histogram().get_bucket());
    let buckets = bounds.iter().enumerate().map(|(place, first)| {
        let counts = group
            .iter()
            .map(|metric| metric.get_histogram().get_bucket()[place].cumulative_count());
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(first.upper_bound());
        bucket.set_cumulative_count(counts.sum());
        bucket
    });
    all.set_bucket(buckets.collect());
    all
}

fn gauge(value: f64) -> Gauge {
    let mut gauge = Gauge::default();
    gauge.set_value(value);
    gauge
}

fn pair((name, value): Label<'_>) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value);
    pair
}

/// Returns a gauge with these labels and this value.
pub(super) fn gauge_of(labels: Vec<Label<'_>>, value: f64) -> Metric {
    let mut metric = Metric::from_label(labels.into_iter().map(pair).collect());
    metric.set_gauge(gauge(value));
    metric
}

pub(super) fn family(name: &str, help: &str, kind: MetricType, metrics: Vec<Metric>) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(help.to_owned());
    family.set_field_type(kind);
    family.set_metric(metrics);
    family
}
