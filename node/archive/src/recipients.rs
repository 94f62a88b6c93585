//! Finds out to which keys a history is encrypted. That needs no private key.

use backup::encryption::{PREFIX_BYTES, recipient_ids};

use crate::{BucketError, Content, History, Timeline};

impl History {
    /// Returns the key IDs of the newest base in `timeline`, and of the newest segment if it ends after that base. An
    /// entry is `None` if its object is not encrypted, and empty if its keys cannot be read.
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
            if let Content::Readable(start) = self.read_content(&key, Some(0..bytes.min(PREFIX_BYTES))).await? {
                found.push(recipient_ids(&start));
            } else {
                // Only an encrypted object has this record.
                found.push(self.bucket().size(&self.checksum_key(&key)).await?.map(|_| Vec::new()));
            }
        }
        Ok(found)
    }
}
