//! Finds out to which keys a history is encrypted. That needs no private key.

use backup::encryption::{PREFIX_BYTES, recipient_ids};

use crate::{BucketError, BucketErrorKind, History, Timeline};

impl History {
    /// Returns the key IDs of the newest base in `timeline`, and of the newest segment if it ends after that base. An
    /// entry is `None` if its object is not encrypted.
    pub async fn newest_recipients(&self, timeline: &Timeline) -> Result<Vec<Option<Vec<String>>>, BucketError> {
        let base = timeline.bases.last();
        let segment = timeline.segments.iter().max_by_key(|segment| segment.name.last);
        let segment = segment.filter(|segment| base.is_none_or(|base| base.name.slot < segment.name.last));
        let objects = [
            base.map(|base| (self.base_key(base.name), base.bytes)),
            segment.map(|segment| (self.segment_key(segment.name), segment.bytes)),
        ];
        let mut found = Vec::new();
        for object in objects {
            let Some((key, bytes @ 1..)) = object else { continue };
            match self.bucket().get_range(&key, 0..bytes.min(PREFIX_BYTES)).await {
                Ok(start) => found.push(recipient_ids(&start)),
                // A lifecycle rule that has moved the base of an idle keyspace must not stop its archive.
                Err(error) if error.kind == BucketErrorKind::ColdStorage => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }
}
