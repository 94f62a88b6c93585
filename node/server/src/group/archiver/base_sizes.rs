//! Records the size of each base in the archive, so that any leader notices a truncated one (H2).

use backup::{History, Point, StoredObject, Timeline};
use bytes::Bytes;

use super::destination::with_timeout;
use super::error::ArchiverError;

/// The result of comparing the listed bases with their size records.
pub(super) struct BaseSizes {
    /// The bases whose size is not what was uploaded, oldest first.
    pub(super) damaged: Vec<Point>,
    /// The bases of builds that write no records.
    pub(super) unrecorded: Vec<StoredObject<Point>>,
    /// The keys of all records.
    records: Vec<String>,
}

impl BaseSizes {
    /// Lists the records, and takes the damaged bases out of `timeline`.
    pub(super) async fn exclude_damaged(
        history: &History,
        timeline: &mut Timeline,
    ) -> Result<BaseSizes, ArchiverError> {
        let directory = format!("{}/sizes", history.id());
        let listed = history
            .bucket()
            .list(&directory, "", |name| Some(name.to_owned()))
            .await?;
        let records: Vec<_> = listed
            .iter()
            .map(|record| format!("{directory}/{}", record.name))
            .collect();
        let (mut damaged, mut unrecorded) = (Vec::new(), Vec::new());
        for base in timeline
            .bases
            .iter()
            .filter(|base| !records.contains(&record_key(history, **base)))
        {
            let prefix = history.base_size_prefix(base.name);
            if base.bytes == 0 || records.iter().any(|key| key.starts_with(&prefix)) {
                damaged.push(base.name);
            } else {
                unrecorded.push(*base);
            }
        }
        timeline.bases.retain(|base| !damaged.contains(&base.name));
        Ok(BaseSizes {
            damaged,
            unrecorded,
            records,
        })
    }

    /// Returns the keys of the records of the bases before `base`.
    pub(super) fn keys_before(&self, history: &History, base: Point) -> Vec<String> {
        let end = history.base_size_prefix(base);
        self.records.iter().filter(|key| **key < end).cloned().collect()
    }
}

/// Writes the record of a base. It is an empty object, so a listing reads all records.
pub(super) async fn record(history: &History, base: StoredObject<Point>) -> Result<(), ArchiverError> {
    with_timeout(0, history.bucket().create(&record_key(history, base), Bytes::new())).await?;
    Ok(())
}

fn record_key(history: &History, base: StoredObject<Point>) -> String {
    format!("{}{}", history.base_size_prefix(base.name), base.bytes)
}
