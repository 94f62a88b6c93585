//! The records that identify the damaged objects: the size of each base (H2), and the scrub's markers (H6).

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{BucketError, History, Point, StoredObject, Timeline};

/// The result of comparing a listing with the records.
pub struct Damage {
    /// The objects that are not what was uploaded.
    pub objects: Timeline,
    /// The bases of builds that write no records.
    pub unrecorded: Vec<StoredObject<Point>>,
    /// The keys of all records.
    records: BTreeSet<String>,
}

impl Damage {
    /// Lists the records, and takes the damaged objects out of `timeline`.
    pub async fn exclude(history: &History, timeline: &mut Timeline) -> Result<Damage, BucketError> {
        let directory = format!("{}/sizes", history.directory());
        let listed = history
            .bucket()
            .list(&directory, "", |name| Some(name.to_owned()))
            .await?;
        let records: BTreeSet<_> = listed
            .iter()
            .map(|record| format!("{directory}/{}", record.name))
            .collect();
        let mut unrecorded = Vec::new();
        let bases = timeline.bases.extract_if(.., |base| {
            if !records.contains(&record_key(history, *base)) {
                let prefix = history.base_size_prefix(base.name);
                if base.bytes == 0 || records.iter().any(|key| key.starts_with(&prefix)) {
                    return true;
                }
                unrecorded.push(*base);
            }
            records.contains(&Damage::marker_key(history, &history.base_key(base.name)))
        });
        let is_marked = |name| records.contains(&Damage::marker_key(history, &history.segment_key(name)));
        let segments = timeline.segments.extract_if(.., |segment| is_marked(segment.name));
        let objects = Timeline::new(bases.collect(), segments.collect());
        Ok(Damage {
            objects,
            unrecorded,
            records,
        })
    }

    /// Returns the keys of the records of the objects before `base`.
    #[must_use]
    pub fn keys_before(&self, history: &History, base: Point) -> Vec<String> {
        let end = history.base_size_prefix(base);
        self.records.iter().filter(|key| **key < end).cloned().collect()
    }

    /// Writes the record of a base. It is an empty object, so a listing reads all records.
    pub async fn record_size(history: &History, base: StoredObject<Point>) -> Result<(), BucketError> {
        history
            .bucket()
            .create(&record_key(history, base), Bytes::new())
            .await?;
        Ok(())
    }

    /// Returns the key of the empty object that marks the base or segment `key` as damaged.
    #[must_use]
    pub fn marker_key(history: &History, key: &str) -> String {
        let name = key.rsplit('/').next().unwrap_or(key);
        format!("{}/sizes/{name}.damaged", history.directory())
    }
}

fn record_key(history: &History, base: StoredObject<Point>) -> String {
    format!("{}{}", history.base_size_prefix(base.name), base.bytes)
}
