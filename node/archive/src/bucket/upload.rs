//! Uploads a large object with bounded memory.

use backup::encryption::Encryptor;
use bytes::Bytes;
use object_store::PutPayload;

use super::multipart::Multipart;
use super::{Bucket, BucketError};

/// The size of each part except the last. Some servers require equal parts, and S3 accepts 10,000 of them.
const PART_BYTES: usize = 16 << 20;
/// This many bytes at the end identify a backup file, because they contain its hash or its authentication tag.
const TAIL_BYTES: usize = 64;

/// An object that is being written. It is invisible until [`Upload::finish`] succeeds. After an error, the parts are
/// removed, and the upload must not be used again.
pub struct Upload {
    bucket: Bucket,
    key: String,
    encryptor: Encryptor,
    /// The number of bytes after encryption.
    size: u64,
    checksum: Option<u32>,
    buffer: Vec<Bytes>,
    buffered: usize,
    tail: Vec<u8>,
    /// `None` while the object fits into one request.
    multipart: Option<Multipart>,
}

impl Upload {
    pub(super) fn new(bucket: Bucket, key: &str) -> Upload {
        Upload {
            encryptor: Encryptor::new(&bucket.recipients),
            size: 0,
            checksum: (!bucket.recipients.is_empty()).then_some(0),
            bucket,
            key: key.to_owned(),
            buffer: Vec::new(),
            buffered: 0,
            tail: Vec::new(),
            multipart: None,
        }
    }

    /// Appends bytes, and sends each part that they complete.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), BucketError> {
        let stored = self.encryptor.update(bytes);
        self.append(stored).await
    }

    async fn append(&mut self, mut bytes: Bytes) -> Result<(), BucketError> {
        self.size += bytes.len() as u64;
        self.checksum = self.checksum.map(|sum| crc32c::crc32c_append(sum, &bytes));
        self.tail
            .extend_from_slice(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        while !bytes.is_empty() {
            if self.buffered == PART_BYTES {
                let sent = self.send_part().await;
                self.abort_on_error(sent).await?;
            }
            let head = bytes.split_to(bytes.len().min(PART_BYTES - self.buffered));
            self.buffered += head.len();
            self.buffer.push(head);
        }
        Ok(())
    }

    /// Returns the size that the object will have. Nothing may be written afterwards.
    pub async fn end_content(&mut self) -> Result<u64, BucketError> {
        let end = std::mem::take(&mut self.encryptor).finish();
        self.append(end).await.map(|()| self.size)
    }

    /// Returns the CRC-32C of the ciphertext so far, or `None` without encryption.
    #[must_use]
    pub fn checksum(&self) -> Option<u32> {
        self.checksum
    }

    /// Sends the rest, and makes the object visible. Returns its stored size.
    pub async fn finish(mut self) -> Result<u64, BucketError> {
        self.end_content().await?;
        match self.send_rest().await {
            Err(error) if !(self.bucket.may_be_stored(&error) && self.is_stored().await) => Err(error),
            _ => Ok(self.size),
        }
    }

    /// H10: returns whether the bucket has this object, although the response was lost.
    async fn is_stored(&mut self) -> bool {
        let tail = self.size - self.tail.len() as u64..self.size;
        self.bucket.size(&self.key).await == Ok(Some(self.size))
            && self
                .bucket
                .get_range(&self.key, tail)
                .await
                .is_ok_and(|tail| tail == self.tail)
    }

    async fn send_rest(&mut self) -> Result<(), BucketError> {
        if self.multipart.is_none() {
            let payload = self.take_buffer();
            return self.bucket.put_payload(&self.key, payload).await;
        }
        let mut sent = self.send_part().await;
        if let (Ok(()), Some(multipart)) = (&sent, &mut self.multipart) {
            sent = multipart.complete(&self.bucket, &self.key, self.size).await;
        }
        self.abort_on_error(sent).await
    }

    /// Removes the parts that were sent.
    pub async fn abort(mut self) {
        self.remove_parts().await;
    }

    fn take_buffer(&mut self) -> PutPayload {
        self.buffered = 0;
        self.buffer.drain(..).collect()
    }

    async fn send_part(&mut self) -> Result<(), BucketError> {
        let payload = self.take_buffer();
        let (bucket, key) = (&self.bucket, self.key.as_str());
        let multipart = match self.multipart.take() {
            Some(multipart) => multipart,
            None => Multipart::start(bucket, key).await?,
        };
        self.multipart.insert(multipart).put_part(bucket, key, payload).await
    }

    async fn abort_on_error(&mut self, result: Result<(), BucketError>) -> Result<(), BucketError> {
        if result.is_err() {
            self.remove_parts().await;
        }
        result
    }

    async fn remove_parts(&mut self) {
        if let Some(multipart) = self.multipart.take() {
            // If this fails too, the parts stay invisible until `remove_partial_uploads` removes them.
            let _ = multipart.abort(&self.bucket, &self.key).await;
        }
    }
}
