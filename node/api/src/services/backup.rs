//! This member's state as an etcd backup, for clients that know no other format.
//!
//! Such a file has its rows in the order of revisions, and its first page contains the number of pages. So all rows are sorted on disk,
//! beside the state, before any are sent.

use std::io::{self, ErrorKind, Write};

use archive::{Exporter, FORMAT};
use base::space::Reserve;
use bytes::{Bytes, BytesMut};
use etcd_backup::Laid;
use proto::etcdserverpb::{ResponseHeader, SnapshotResponse};
use status::NodeStatus;
use storage::machine::Revision;
use storage::snapshot::Verifier;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::maintenance::{BLOB, origin};
use crate::error::of_unread;
use crate::{Api, ETCD_VERSION};

/// Approximate memory for sorting rows.
const MEMORY: usize = 16 << 20;

/// Whether a client wants Synod's own format. Released builds of Synod do not request it, but are recognised by their gRPC library.
pub(crate) fn wants_own(metadata: &MetadataMap) -> bool {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    metadata.contains_key(FORMAT) || agent.is_some_and(|agent| agent.starts_with("tonic/"))
}

impl Api {
    /// Sorts and sends; it waits for a slow client, and ends if the client is gone.
    pub(crate) fn stream_backup(&self, sender: &mpsc::Sender<Result<SnapshotResponse, Status>>) {
        let sent = self.sort_backup(sender).and_then(|sorted| match sorted {
            Some((laid, revision)) => self.send_backup(&laid, revision, sender),
            None => Ok(()),
        });
        if let Err(status) = sent {
            // The client may be gone.
            let _ = sender.blocking_send(Err(status));
        }
    }

    /// A backup of the present state, ready to be sent, with its revision; `None` if the client is gone.
    fn sort_backup(
        &self,
        sender: &mpsc::Sender<Result<SnapshotResponse, Status>>,
    ) -> Result<Option<(Laid, Revision)>, Status> {
        let status = Api::status(self);
        if !has_room(&status) {
            return Err(Status::resource_exhausted(
                "synod: this member's disk has too little room to sort an etcd backup: ask another member, or use \
                 `synod snapshot save`",
            ));
        }
        // The state may compress far better than that check assumes.
        let reserve = Reserve::new(self.inner.store.folder(), status.disk.reserve_bytes);
        let mut exporter = Exporter::new(reserve.dir(), MEMORY).keeping(&reserve);
        let (mut verifier, mut fault) = (Verifier::new(), None);
        let read = self.inner.store.snapshot(origin(&status), &mut |_, piece| {
            let taken = verifier.take(&piece, &mut |key, value| exporter.row(key, value));
            fault = taken.err();
            fault.is_none() && !sender.is_closed()
        });
        read.map_err(|unread| of_unread(unread, &status))?;
        if let Some(fault) = fault {
            return Err(unsorted(&fault));
        }
        let Some(summary) = verifier.summary() else {
            return Ok(None);
        };
        let progress = summary.header.progress;
        let (laid, _) = exporter.finish(progress).map_err(|error| unsorted(&error))?;
        Ok(Some((laid, progress.revision)))
    }

    fn send_backup(
        &self,
        laid: &Laid,
        revision: Revision,
        sender: &mpsc::Sender<Result<SnapshotResponse, Status>>,
    ) -> Result<(), Status> {
        let mut blobs = Blobs {
            sender,
            header: self.header(revision),
            left: laid.len(),
            blob: BytesMut::new(),
        };
        match laid.write(&mut blobs).and_then(|()| blobs.flush()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(unsorted(&error)),
            _ => Ok(()),
        }
    }
}

/// Whether the disk has room for a copy of the state, beside the reserve. The known size is that of the compressed
/// state, so twice as much is required.
fn has_room(status: &NodeStatus) -> bool {
    let disk = status.disk;
    let room = disk.free_bytes.saturating_sub(disk.reserve_bytes);
    disk.enough && (disk.total_bytes == 0 || room / 2 >= status.store_live_bytes)
}

/// The error is from the disk, or from damage in the state, which the scrub will find as well.
fn unsorted(error: &dyn std::fmt::Display) -> Status {
    Status::unavailable(format!("synod: the backup cannot be made: {error}"))
}

/// Sends the written bytes in messages of one length.
struct Blobs<'s> {
    sender: &'s mpsc::Sender<Result<SnapshotResponse, Status>>,
    header: ResponseHeader,
    /// Bytes that are not sent yet.
    left: u64,
    blob: BytesMut,
}

impl Blobs<'_> {
    fn send(&mut self, blob: Bytes) -> io::Result<()> {
        self.left -= blob.len() as u64;
        let response = SnapshotResponse {
            header: Some(self.header),
            remaining_bytes: self.left,
            blob,
            version: ETCD_VERSION.to_owned(),
        };
        let sent = self.sender.blocking_send(Ok(response));
        sent.map_err(|_| io::Error::from(ErrorKind::BrokenPipe))
    }
}

impl Write for Blobs<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.blob.extend_from_slice(bytes);
        while self.blob.len() >= BLOB {
            let blob = self.blob.split_to(BLOB).freeze();
            self.send(blob)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.blob.is_empty() {
            return Ok(());
        }
        let blob = self.blob.split().freeze();
        self.send(blob)
    }
}
