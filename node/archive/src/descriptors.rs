//! Stores the descriptor of a history.
//!
//! H9: each base has a copy of the same age, and any copy serves a restore. Older builds read only `keyspace.json`.

use bytes::Bytes;

use crate::{BucketError, Content, Descriptor, FormatError, History, Point};

impl History {
    /// Returns the key of `keyspace.json`.
    #[must_use]
    pub fn descriptor_key(&self) -> String {
        format!("{}/keyspace.json", self.directory())
    }

    /// Returns the key of the copy that belongs to a base.
    #[must_use]
    pub fn base_descriptor_key(&self, base: Point) -> String {
        format!("{}/bases/{}", self.directory(), base.descriptor_name())
    }

    /// Lists the bases for which a copy exists, oldest first.
    pub async fn list_base_descriptors(&self) -> Result<Vec<Point>, BucketError> {
        let listed = self
            .bucket()
            .list(&format!("{}/bases", self.directory()), "", Point::parse_descriptor_name)
            .await?;
        let mut bases: Vec<_> = listed.into_iter().map(|copy| copy.name).collect();
        bases.sort_unstable();
        Ok(bases)
    }

    /// Writes `keyspace.json` unless it is usable. Returns `false` if the bucket refuses to replace it.
    pub async fn put_descriptor(&self, descriptor: &Descriptor) -> Result<bool, BucketError> {
        let decode = |bytes: &[u8]| Descriptor::decode(self.directory(), bytes);
        self.put_unless_usable(&self.descriptor_key(), descriptor.encode(), decode)
            .await
    }

    /// Like [`History::put_descriptor`], for the copy that belongs to a base.
    pub async fn put_base_descriptor(&self, base: Point, descriptor: &Descriptor) -> Result<bool, BucketError> {
        let decode = |bytes: &[u8]| Descriptor::decode_with_checksum(self.directory(), bytes);
        self.put_unless_usable(
            &self.base_descriptor_key(base),
            descriptor.encode_with_checksum(),
            decode,
        )
        .await
    }

    async fn put_unless_usable(
        &self,
        key: &str,
        content: Bytes,
        decode: impl Fn(&[u8]) -> Result<Descriptor, FormatError>,
    ) -> Result<bool, BucketError> {
        let found = self.read_content(key, None).await?;
        if let Content::Readable(bytes) = &found
            && matches!(decode(bytes), Ok(_) | Err(FormatError::Newer(_)))
        {
            return Ok(true);
        }
        match self.bucket().put(key, content).await {
            Err(error) if found != Content::Missing && !error.kind.is_transient() => Ok(false),
            written => written.map(|()| true),
        }
    }
}
