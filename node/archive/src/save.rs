//! Saves a member's state to a file.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use client::reach;
use proto::etcdserverpb::SnapshotRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::FORMAT;
use super::decoder::Decoder;
use super::file::{Facts, read};
use super::part::{Part, PartWriter};

/// Timeout for the connection to a member.
const CONNECT: Duration = Duration::from_secs(5);

/// Saves the state of the member at `endpoint` (`host:port`). The file at `path` exists only after everything was
/// checked and is durable. `progress` gets the number of received bytes, and the approximate total.
///
/// # Errors
/// A sentence.
pub async fn save(endpoint: &str, path: &Path, progress: &mut dyn FnMut(u64, u64)) -> Result<Facts, String> {
    let (part, mut file) = Part::create(path)?;
    receive(endpoint, &part, &mut file, progress).await?;
    keep(part, file)
}

/// Saves a file that `fetch` passes on in parts.
///
/// # Errors
/// A sentence, or that of `fetch`.
pub fn save_from(
    path: &Path,
    fetch: impl FnOnce(&mut dyn FnMut(&[u8]) -> Result<(), String>) -> Result<(), String>,
) -> Result<Facts, String> {
    let (part, mut file) = Part::create(path)?;
    let named = |error: std::io::Error| part.explain(&error);
    fetch(&mut |bytes| file.write_all(bytes).map_err(named))?;
    keep(part, file)
}

fn keep(part: Part, file: BufWriter<PartWriter>) -> Result<Facts, String> {
    part.sync(file)?;
    // The file is read back, so the content on disk is checked.
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.keep()?;
    Ok(facts)
}

async fn receive(
    endpoint: &str,
    part: &Part,
    file: &mut impl Write,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), String> {
    let named = |error: std::io::Error| part.explain(&error);
    let asked = |error: &dyn std::fmt::Display| format!("{endpoint}: {error}");
    let channel = reach::channel(endpoint, CONNECT).await?;
    let mut client = MaintenanceClient::new(channel);
    let mut request = Request::new(SnapshotRequest {});
    request.metadata_mut().insert(FORMAT, MetadataValue::from_static("1"));
    let answer = client.snapshot(request).await;
    let mut stream = answer.map_err(|status| asked(&status.message()))?.into_inner();
    let (mut decoder, mut bytes) = (Decoder::default(), 0);
    while let Some(response) = stream.message().await.map_err(|status| asked(&status.message()))? {
        if bytes == 0 {
            // The member's estimate includes garbage, so only half of it is certain.
            part.require(response.remaining_bytes / 2)?;
        }
        decoder
            .take(&response.blob, &mut |_| Ok(()), &mut |_, _| Ok(()))
            .map_err(|fault| format!("{endpoint} sent no valid snapshot: {fault}"))?;
        file.write_all(&response.blob).map_err(named)?;
        bytes += response.blob.len() as u64;
        progress(bytes, bytes + response.remaining_bytes);
    }
    decoder
        .finish()
        .map_err(|fault| format!("{endpoint} sent no valid snapshot: {fault}"))?;
    Ok(())
}
