//! The calls that stream their progress: the scan of a keyspace, and the sample of its traffic.

use admin_api::usage::{ResponseLine, TRAFFIC_PATH, TrafficQuery, TrafficReport, USAGE_PATH, UsageQuery, UsageReport};
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::AdminClient;
use crate::admin_http::{RequestError, download};

/// The maximum size of a line. It exceeds that of a report whose names all need escaping.
const MAX_LINE_BYTES: usize = 32 << 20;

/// A node has returned no report.
#[derive(Debug, Error)]
pub enum ReportError {
    /// The request has failed, or was rejected.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node could not finish, or its response is invalid.
    #[error("{endpoint}: {reason}")]
    Failed {
        /// The node's admin port.
        endpoint: String,
        /// What has gone wrong.
        reason: String,
    },
}

impl AdminClient {
    /// Scans the replica at `endpoint`. `on_progress` receives the number of bytes that it has read.
    pub fn scan_usage(
        &self,
        endpoint: &str,
        UsageQuery { prefix, depth, limit }: &UsageQuery,
        on_progress: impl FnMut(u64),
    ) -> Result<UsageReport, ReportError> {
        let path = format!("{USAGE_PATH}?prefix={}&depth={depth}&limit={limit}", url_encode(prefix));
        self.read_report(endpoint, &path, on_progress)
    }

    /// Samples the traffic of the replica at `endpoint`, and returns when the sample has ended.
    pub fn sample_traffic(&self, endpoint: &str, query: &TrafficQuery) -> Result<TrafficReport, ReportError> {
        let (prefix, depth, duration_ms) = (url_encode(&query.prefix), query.depth, query.duration_ms);
        let path = format!("{TRAFFIC_PATH}?prefix={prefix}&depth={depth}&duration_ms={duration_ms}");
        self.read_report(endpoint, &path, drop)
    }

    fn read_report<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        path: &str,
        mut on_progress: impl FnMut(u64),
    ) -> Result<T, ReportError> {
        let failed = |reason: String| ReportError::Failed {
            endpoint: endpoint.to_owned(),
            reason,
        };
        let (mut line, mut report) = (Vec::new(), None);
        download(endpoint, path, &self.credentials, self.timeout, |_, chunk| {
            for part in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if line.len() > MAX_LINE_BYTES {
                    return Err(failed("the response is too large".to_owned()));
                }
                if line.ends_with(b"\n") {
                    match serde_json::from_slice(&std::mem::take(&mut line)) {
                        Ok(ResponseLine::Progress(progress)) => on_progress(progress),
                        Ok(ResponseLine::Report(last)) => report = Some(last),
                        Ok(ResponseLine::Failed(reason)) => return Err(failed(reason)),
                        Err(error) => return Err(failed(format!("invalid response: {error}"))),
                    }
                }
            }
            Ok(())
        })?;
        report.ok_or_else(|| failed("the response has ended without a report".to_owned()))
    }
}

fn url_encode(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
