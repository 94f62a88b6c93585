//! Downloads a backup from a node's client port.

use std::time::Duration;

use anyhow::{Result, anyhow};
use backup::{FORMAT_HEADER, STORE_HEADER, StoreId};
use client::connection;
use proto::etcdserverpb::SnapshotRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use super::download::{Download, Origin};

/// Downloads the state of the member at `endpoint` (`host:port`). `progress` receives the number of bytes received and
/// the approximate total.
pub(super) async fn receive(
    endpoint: &str,
    connect_timeout: Duration,
    read_timeout: Duration,
    download: &mut Download<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<()> {
    let channel = connection::channel(endpoint, connect_timeout).await?;
    let mut client = MaintenanceClient::new(channel);
    let mut request = Request::new(SnapshotRequest {});
    request
        .metadata_mut()
        .insert(FORMAT_HEADER, MetadataValue::from_static("1"));
    let answer = wait_for(endpoint, read_timeout, client.snapshot(request)).await?;
    let store = answer.metadata().get(STORE_HEADER);
    let origin = Origin::Current(store.and_then(|store| StoreId::parse(store.to_str().ok()?)));

    let (mut stream, mut bytes) = (answer.into_inner(), 0);
    while let Some(response) = wait_for(endpoint, read_timeout, stream.message()).await? {
        let writer = download.writer(origin)?;
        if bytes == 0 {
            // The member's size estimate includes obsolete data, so require free space for only half of it.
            writer.require_space(response.remaining_bytes / 2)?;
        }
        writer.write(&response.blob)?;
        bytes += response.blob.len() as u64;
        progress(bytes, bytes + response.remaining_bytes);
    }
    Ok(())
}

/// Limits the wait for a response, so that a node that hangs does not keep the command from trying the next one.
async fn wait_for<T>(endpoint: &str, timeout: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T> {
    match tokio::time::timeout(timeout, call).await {
        Ok(response) => response.map_err(|status| anyhow!("{endpoint}: {}", status.message())),
        Err(_) => Err(anyhow!("{endpoint}: no response within {timeout:?}")),
    }
}
