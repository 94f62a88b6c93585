//! The journal's metrics.

use prometheus::{Error, Histogram, HistogramOpts, IntGauge, Registry, exponential_buckets};

/// A handle to the statistics of a journal's syncs. It does not keep the journal open.
#[derive(Clone, Debug)]
pub struct SyncStats {
    seconds: Histogram,
    bytes: Histogram,
}

/// Sums over a journal's syncs.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub struct SyncTotals {
    /// The number of syncs.
    pub count: u64,
    /// Their duration in seconds.
    pub seconds: f64,
    /// The bytes that they made durable.
    pub bytes: f64,
}

impl SyncStats {
    /// Returns the sums since the journal was opened.
    #[must_use]
    pub fn totals(&self) -> SyncTotals {
        SyncTotals {
            count: self.seconds.get_sample_count(),
            seconds: self.seconds.get_sample_sum(),
            bytes: self.bytes.get_sample_sum(),
        }
    }
}

/// The journal's metrics, registered on the node's registry.
pub(super) struct JournalMetrics {
    pub(super) sync_seconds: Histogram,
    pub(super) batch_writes: Histogram,
    pub(super) batch_bytes: Histogram,
    pub(super) queue_bytes: IntGauge,
    pub(super) trimmed: IntGauge,
    pub(super) log_entries: IntGauge,
    pub(super) log_bytes: IntGauge,
}

impl JournalMetrics {
    pub(super) fn sync_stats(&self) -> SyncStats {
        SyncStats {
            seconds: self.sync_seconds.clone(),
            bytes: self.batch_bytes.clone(),
        }
    }

    pub(super) fn register(registry: &Registry) -> Result<JournalMetrics, Error> {
        let histogram = |name: &str, help: &str, buckets: Vec<f64>| -> Result<Histogram, Error> {
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?;
            registry.register(Box::new(histogram.clone()))?;
            Ok(histogram)
        };
        let gauge = |name: &str, help: &str| -> Result<IntGauge, Error> {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok(gauge)
        };

        // The fastest disks need some 20 microseconds; after three seconds a disk counts as failed.
        let mut seconds = vec![0.000_02, 0.000_05];
        seconds.extend(exponential_buckets(0.000_1, 2.0, 16)?);
        Ok(JournalMetrics {
            sync_seconds: histogram(
                "synod_journal_sync_seconds",
                "Time to make one batch of writes durable.",
                seconds,
            )?,
            batch_writes: histogram(
                "synod_journal_batch_writes",
                "Number of writes per sync.",
                exponential_buckets(1.0, 2.0, 14)?,
            )?,
            batch_bytes: histogram(
                "synod_journal_batch_bytes",
                "Number of bytes per sync.",
                exponential_buckets(256.0, 4.0, 10)?,
            )?,
            queue_bytes: gauge("synod_journal_queue_bytes", "Size of the queued writes, in bytes.")?,
            trimmed: gauge(
                "synod_journal_trimmed_slot",
                "Last slot that was trimmed from the journal.",
            )?,
            log_entries: gauge(
                "synod_journal_log_entries",
                "Slots between the trimmed prefix and the highest slot written by this process.",
            )?,
            log_bytes: gauge(
                "synod_journal_log_bytes",
                "Bytes of the journal on the disk and in its buffers.",
            )?,
        })
    }
}
