//! Saves a member's state to a file.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use client::connection;
use proto::etcdserverpb::SnapshotRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::ArchiveError;
use super::FORMAT_HEADER;
use super::decoder::Decoder;
use super::file::{BackupSummary, read};
use super::partial_file::{PartialFile, PartialFileWriter};

/// The timeout for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Saves the state of the member at `endpoint` (`host:port`). The file at `path` appears only once it is verified and
/// durable. `progress` receives the number of bytes received and the approximate total.
pub async fn save(
    endpoint: &str,
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BackupSummary, ArchiveError> {
    let (part, mut file) = PartialFile::create(path)?;
    receive(endpoint, &part, &mut file, progress).await?;
    verify_and_commit(part, file)
}

/// Saves a snapshot from any source. `fetch` downloads the snapshot, and passes its bytes to the callback that it
/// receives.
pub fn save_from<E: From<ArchiveError>>(
    path: &Path,
    fetch: impl FnOnce(&mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E>,
) -> Result<BackupSummary, E> {
    let (part, mut file) = PartialFile::create(path)?;
    fetch(&mut |bytes| file.write_all(bytes).map_err(|error| part.write_error(error).into()))?;
    Ok(verify_and_commit(part, file)?)
}

fn verify_and_commit(part: PartialFile, file: BufWriter<PartialFileWriter>) -> Result<BackupSummary, ArchiveError> {
    part.sync(file)?;
    // The file is read back to verify what is on disk.
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.commit()?;
    Ok(facts)
}

async fn receive(
    endpoint: &str,
    part: &PartialFile,
    file: &mut impl Write,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), ArchiveError> {
    let call_failed = |status| ArchiveError::Call {
        endpoint: endpoint.to_owned(),
        status: Box::new(status),
    };
    let invalid = |cause| ArchiveError::InvalidStream {
        endpoint: endpoint.to_owned(),
        cause,
    };
    let channel = connection::channel(endpoint, CONNECT_TIMEOUT).await?;
    let mut client = MaintenanceClient::new(channel);
    let mut request = Request::new(SnapshotRequest {});
    request
        .metadata_mut()
        .insert(FORMAT_HEADER, MetadataValue::from_static("1"));
    let answer = client.snapshot(request).await;
    let mut stream = answer.map_err(call_failed)?.into_inner();
    let (mut decoder, mut bytes) = (Decoder::default(), 0);
    while let Some(response) = stream.message().await.map_err(call_failed)? {
        if bytes == 0 {
            // The member's size estimate includes obsolete data, so require free space for only half of it.
            part.require_space(response.remaining_bytes / 2)?;
        }
        decoder
            .feed(&response.blob, &mut |_| Ok(()), &mut |_, _| Ok(()))
            .map_err(invalid)?;
        file.write_all(&response.blob)
            .map_err(|error| part.write_error(error))?;
        bytes += response.blob.len() as u64;
        progress(bytes, bytes + response.remaining_bytes);
    }
    decoder.finish().map_err(invalid)?;
    Ok(())
}
