//! The objects of one keyspace.

use backup::encryption::is_encrypted;
use bytes::Bytes;
use paxos::Slot;

use crate::{
    Bucket, BucketError, Content, HistoryId, Import, Point, Segment, SegmentName, StoredObject, Timeline, Upload,
};

/// The objects of one keyspace in an archive.
#[derive(Clone)]
pub struct History {
    bucket: Bucket,
    id: HistoryId,
    directory: HistoryId,
}

impl History {
    /// Returns the history in the directory with this ID, which need not exist yet. After a recovery, only
    /// [`History::locate`] finds the objects.
    #[must_use]
    pub fn new(bucket: Bucket, id: HistoryId) -> History {
        let directory = id.clone();
        History { bucket, id, directory }
    }

    /// Returns this history with its objects in the directory of another cluster ID.
    #[must_use]
    pub fn stored_under(mut self, cluster_id: u64) -> History {
        self.directory.cluster_id = cluster_id;
        self
    }

    /// Returns the same history in another bucket.
    pub(crate) fn in_bucket(&self, bucket: Bucket) -> History {
        History { bucket, ..self.clone() }
    }

    /// Lists the histories of all clusters, ordered by their IDs.
    pub async fn list(bucket: &Bucket) -> Result<Vec<History>, BucketError> {
        let mut histories = Vec::new();
        // Other clusters at a previous URL have nothing to do with this archive.
        let own = bucket.without_previous();
        let directories = own.as_ref().unwrap_or(bucket).list_directories("").await?;
        for directory in &directories {
            let Some((cluster, cluster_id)) = HistoryId::parse_directory_name(directory) else {
                continue;
            };
            for id in History::list_cluster(bucket, cluster, cluster_id).await? {
                // A history can only continue the directory of another cluster ID.
                histories.push(match directories.len() {
                    1 => History::new(bucket.clone(), id),
                    _ => History::locate(bucket.clone(), id).await?,
                });
            }
        }
        histories.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(histories)
    }

    /// Lists the IDs of one cluster's histories.
    pub async fn list_cluster(bucket: &Bucket, cluster: &str, cluster_id: u64) -> Result<Vec<HistoryId>, BucketError> {
        let directory = HistoryId::directory_name(cluster, cluster_id);
        let names = bucket.list_directories(&directory).await?;
        let keyspaces = names.iter().filter_map(|name| HistoryId::parse_directory_name(name));
        let ids = keyspaces.map(|(keyspace, id)| HistoryId {
            cluster: cluster.to_owned(),
            cluster_id,
            keyspace: keyspace.to_owned(),
            id,
        });
        Ok(ids.collect())
    }

    /// Returns the ID.
    #[must_use]
    pub fn id(&self) -> &HistoryId {
        &self.id
    }

    /// Returns the ID that is in the keys and contents of the objects. H16: it is an earlier one of a keyspace that has
    /// lost nothing in a recovery.
    #[must_use]
    pub fn directory(&self) -> &HistoryId {
        &self.directory
    }

    /// Returns the bucket.
    #[must_use]
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Returns the key of a base.
    #[must_use]
    pub fn base_key(&self, point: Point) -> String {
        format!("{}/bases/{}", self.directory, point.base_name())
    }

    /// Returns the key of the object that records the size of a base, without the number of bytes at its end.
    #[must_use]
    pub fn base_size_prefix(&self, point: Point) -> String {
        format!("{}/sizes/{}-", self.directory, point.encode())
    }

    /// Returns the key of a segment.
    #[must_use]
    pub fn segment_key(&self, name: SegmentName) -> String {
        format!("{}/log/{}", self.directory, name.file_name())
    }

    /// Writes a segment. Returns `false` if an unusable object has its name, and could not be replaced.
    pub async fn put_segment(&self, name: SegmentName, bytes: Bytes) -> Result<bool, BucketError> {
        let key = self.segment_key(name);
        let (payload, checksum) = self.bucket.encrypt(bytes);
        if let Some(checksum) = checksum {
            self.record_checksum(&key, checksum).await?;
        }
        let error = match self.bucket.put_payload(&key, payload).await {
            Err(error) if self.bucket.may_be_stored(&error) => error,
            written => return written.map(|()| true),
        };
        // H10: an earlier attempt, or another node, may have stored the same entries with other marks or another ciphertext.
        Ok(match self.read_content(&key, None).await {
            Ok(Content::Readable(stored)) if is_encrypted(&stored) => {
                self.matches_checksum(&key, crc32c::crc32c(&stored)).await? == Some(true)
            }
            Ok(Content::Readable(stored)) => Segment::decode(&self.directory, name, &stored).is_ok(),
            Ok(Content::Cold | Content::Refused) => false,
            Ok(Content::Missing) | Err(_) => return Err(error),
        })
    }

    /// Begins to write a base, which is a backup file of the state at `point`.
    #[must_use]
    pub fn upload_base(&self, point: Point) -> Upload {
        self.bucket.upload(&self.base_key(point))
    }

    /// Records a stage of an import.
    pub async fn put_import(&self, import: Import) -> Result<(), BucketError> {
        if let Some(name) = import.marker_name() {
            self.bucket
                .create(&format!("{}/bases/{name}", self.directory), Bytes::new())
                .await?;
        }
        Ok(())
    }

    /// Lists the bases, oldest first.
    pub async fn bases(&self) -> Result<Vec<StoredObject<Point>>, BucketError> {
        Ok(self.timeline_without_segments().await?.bases)
    }

    async fn timeline_without_segments(&self) -> Result<Timeline, BucketError> {
        let parse = |name: &str| Some((Point::parse_base_name(name), Import::parse_marker_name(name)));
        let mut timeline = Timeline::default();
        for object in self
            .bucket
            .list(&format!("{}/bases", self.directory), "", parse)
            .await?
        {
            let ((base, import), bytes) = (object.name, object.bytes);
            timeline.bases.extend(base.map(|name| StoredObject { name, bytes }));
            timeline.import = timeline.import.max(import.unwrap_or_default());
        }
        timeline.bases.sort_by_key(|base| base.name);
        Ok(timeline)
    }

    /// Lists the segments that end after `slot`, ordered by their first slots.
    pub async fn segments_after(&self, slot: Slot) -> Result<Vec<StoredObject<SegmentName>>, BucketError> {
        let (directory, offset) = (format!("{}/log", self.directory), SegmentName::listing_offset(slot));
        let mut segments = self.bucket.list(&directory, &offset, SegmentName::parse).await?;
        segments.sort_by_key(|segment| segment.name);
        Ok(segments)
    }

    /// Lists all bases and segments.
    pub async fn timeline(&self) -> Result<Timeline, BucketError> {
        let mut timeline = self.timeline_without_segments().await?;
        timeline.segments = self.segments_after(Slot::ZERO).await?;
        Ok(timeline)
    }

    /// Lists all bases, but only the segments after the newest base. Only the end of the last window is meaningful.
    pub async fn recent_timeline(&self) -> Result<Timeline, BucketError> {
        let mut timeline = self.timeline_without_segments().await?;
        let newest = timeline.bases.last().map_or(Slot::ZERO, |base| base.name.slot);
        timeline.segments = self.segments_after(newest).await?;
        Ok(timeline)
    }
}
