//! Sums the fsyncs of all journals of a node. They share its disk, so one histogram is enough for any number of
//! keyspaces.

use std::collections::BTreeMap;

use prometheus::proto::{Histogram, MetricFamily};

const NAME: &str = "synod_journal_sync_seconds";

/// The running sum of the fsyncs of the keyspaces other than `default`. It keeps the fsyncs of a journal that is
/// closed, because Prometheus would take a sum that decreases for a restart, and count all of it again.
#[derive(Default)]
pub struct JournalSyncSum {
    total: SyncCounts,
    /// The counts of each keyspace at the previous scrape.
    previous: BTreeMap<String, SyncCounts>,
    /// The same at this scrape.
    current: BTreeMap<String, SyncCounts>,
}

#[derive(Clone, Default)]
struct SyncCounts {
    /// The count of each bucket, including those below it, and then the count of all.
    cumulative: Vec<u64>,
    seconds: f64,
}

impl JournalSyncSum {
    /// Adds the fsyncs of a keyspace since the previous scrape. `own` are its metrics, if it is served.
    pub(super) fn record(&mut self, keyspace: &str, own: &[MetricFamily]) {
        let before = self.previous.remove(keyspace).unwrap_or_default();
        let family = own.iter().find(|family| family.name() == NAME);
        let series = family.and_then(|family| family.get_metric().first());
        let now = series.map_or_else(|| before.clone(), |series| SyncCounts::of(series.get_histogram()));

        // A journal that was opened again starts at zero.
        let added = now.since(&before).unwrap_or_else(|| now.clone());
        let length = added.cumulative.len().max(self.total.cumulative.len());
        self.total.cumulative.resize(length, 0);
        for (total, added) in self.total.cumulative.iter_mut().zip(&added.cumulative) {
            *total += added;
        }
        self.total.seconds += added.seconds;
        self.current.insert(keyspace.to_owned(), now);
    }

    /// Ends a scrape, and adds the sum to the histogram of `default` in `page`.
    pub(super) fn add_to(&mut self, page: &mut [MetricFamily]) {
        self.previous = std::mem::take(&mut self.current);
        let family = page.iter_mut().find(|family| family.name() == NAME);
        let series = family.and_then(|family| family.mut_metric().first_mut());
        let (Some(series), Some(count)) = (series, self.total.cumulative.last()) else {
            return;
        };

        let mut histogram = series.get_histogram().clone();
        let mut buckets = histogram.get_bucket().to_vec();
        for (bucket, added) in buckets.iter_mut().zip(&self.total.cumulative) {
            bucket.set_cumulative_count(bucket.cumulative_count() + added);
        }
        histogram.set_bucket(buckets);
        histogram.set_sample_count(histogram.get_sample_count() + count);
        histogram.set_sample_sum(histogram.get_sample_sum() + self.total.seconds);
        series.set_histogram(histogram);
    }
}

impl SyncCounts {
    fn of(histogram: &Histogram) -> SyncCounts {
        let buckets = histogram.get_bucket().iter().map(|bucket| bucket.cumulative_count());
        SyncCounts {
            cumulative: buckets.chain([histogram.get_sample_count()]).collect(),
            seconds: histogram.get_sample_sum(),
        }
    }

    /// Returns the growth since `earlier`, or `None` if these counts do not continue those.
    fn since(&self, earlier: &SyncCounts) -> Option<SyncCounts> {
        let earlier_counts = earlier.cumulative.iter().chain(std::iter::repeat(&0));
        let pairs = self.cumulative.iter().zip(earlier_counts);
        let growth = pairs.map(|(now, earlier)| now.checked_sub(*earlier));
        let cumulative: Vec<u64> = growth.collect::<Option<_>>()?;
        let seconds = self.seconds - earlier.seconds;
        (cumulative.is_sorted() && seconds >= 0.0).then_some(SyncCounts { cumulative, seconds })
    }
}

#[cfg(test)]
mod tests {
    use prometheus::HistogramOpts;
    use prometheus::core::Collector as _;

    use super::*;

    fn journal(syncs: &[f64]) -> Vec<MetricFamily> {
        let options = HistogramOpts::new(NAME, "help").buckets(vec![1.0]);
        let histogram = prometheus::Histogram::with_opts(options).expect("valid options");
        syncs.iter().for_each(|seconds| histogram.observe(*seconds));
        histogram.collect()
    }

    #[test]
    fn the_sum_never_decreases_when_keyspaces_are_reopened_or_deleted() {
        let mut sum = JournalSyncSum::default();
        let mut scrape = |keyspaces: &[(&str, Vec<MetricFamily>)]| {
            let mut page = journal(&[0.5]);
            keyspaces.iter().for_each(|(name, own)| sum.record(name, own));
            sum.add_to(&mut page);
            let counts = SyncCounts::of(page[0].get_metric()[0].get_histogram());
            (counts.cumulative, counts.seconds)
        };
        assert_eq!(scrape(&[]), (vec![1, 1], 0.5));
        let both = [("a", journal(&[0.5, 2.0])), ("b", journal(&[2.0]))];
        assert_eq!(scrape(&both), (vec![2, 4], 5.0));
        assert_eq!(scrape(&[("a", Vec::new()), both[1].clone()]), (vec![2, 4], 5.0));
        assert_eq!(scrape(&both), (vec![2, 4], 5.0));
        assert_eq!(scrape(&[("a", journal(&[0.5]))]), (vec![3, 5], 5.5));
        assert_eq!(scrape(&[]), (vec![3, 5], 5.5));
    }
}
