//! Reads a range within the [response budget](super::budget).
//!
//! The size of a response is not known in advance, so its reservation grows while it is read. While other reads wait
//! for memory, that would probably fail late. A read then stops as soon as its response is no longer small, estimates
//! the size from the keys so far, and waits for that much memory.
//!
//! ```text
//! inline ─▶ reader pool ─▶ estimate the size ─▶ wait for memory ─▶ reader pool ─▶ done
//!   └─▶ done   └─▶ done           ▲─────────── estimate too low ────────┘
//! ```
//!
//! A response that exceeds the node's limit is sent [piecewise](super::piecewise). A sorted one must be in memory as a
//! whole, so it is rejected when the process runs out of free memory.

use std::sync::Arc;
use std::time::Instant;

use proto::etcdserverpb::RangeResponse;
use storage::machine::{Range, RangeSummary, Revision, SortOrder, SortTarget, StillWanted};
use tonic::{Response, Status};

use super::budget::{ClientBudget, Reservation, SMALL_RESPONSE_BYTES};
use super::encoded_body::encoded_response;
use super::range_encoder::{Framing, PartialSize, RangeEncoder, response_too_large};
use crate::{Api, AppliedState, StateReadError};

/// A range whose `limit` exceeds this value is unlikely to complete inline.
const MAX_INLINE_LIMIT: i64 = 200;

/// The result of one attempt to read a range.
pub(crate) enum ReadAttempt {
    Complete(RangeEncoder, RangeSummary, Revision),
    /// The inline attempt stopped at this size.
    Sampled(PartialSize),
    /// The response needs about this many bytes. The attempt's memory has been released.
    NeedsMemory(usize),
    /// The response exceeds this limit.
    TooLarge(usize),
}

/// The result of reading a range into memory.
enum WholeRange {
    Encoded(RangeEncoder, RangeSummary, Revision),
    /// The response exceeds this limit.
    TooLarge(usize),
}

impl Api {
    /// Reads a range and encodes the response. The caller must ensure that the local state is recent enough.
    pub(crate) async fn read_range(
        &self,
        client: &ClientBudget,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.read_range_as(Framing::Unary, client, range, until).await
    }

    /// Like [`Api::read_range`], but for either message type.
    pub(crate) async fn read_range_as(
        &self,
        framing: Framing,
        client: &ClientBudget,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        let range = Arc::new(range);
        let (encoder, summary, revision) = match self.encode_range(client, &range, until).await? {
            WholeRange::Encoded(encoder, summary, revision) => (encoder, summary, revision),
            WholeRange::TooLarge(_) if framing == Framing::Unary && is_in_key_order(&range) => {
                // The box keeps the futures of all other reads small.
                let first_piece = Box::pin(self.read_piecewise(client, Arc::unwrap_or_clone(range), until));
                return first_piece.await.map(encoded_response);
            }
            WholeRange::TooLarge(limit) => return Err(response_too_large(limit)),
        };

        let header = self.header(revision);
        let response = encoder.finish(framing, Some(&header), summary)?;
        response.allow_resuming(|| {
            let (api, client, mut range) = (self.clone(), client.clone(), Arc::unwrap_or_clone(range));
            if range.revision <= 0 {
                range.revision = revision.0;
            }
            let range = Arc::new(range);
            Box::new(move || {
                let (api, client, range) = (api.clone(), client.clone(), range.clone());
                Box::pin(async move {
                    match api.encode_range(&client, &range, until).await.ok()? {
                        WholeRange::Encoded(encoder, ..) => encoder.finish(framing, Some(&header), summary).ok(),
                        WholeRange::TooLarge(_) => None,
                    }
                })
            })
        });
        Ok(encoded_response(response))
    }

    async fn encode_range(
        &self,
        client: &ClientBudget,
        range: &Arc<Range>,
        until: Option<Instant>,
    ) -> Result<WholeRange, Status> {
        let limit = self.max_reply_bytes;
        let mut attempt = self.try_range_inline(client, range, limit, until).await?;
        loop {
            let (reservation, sample) = match attempt {
                Some(ReadAttempt::Complete(encoder, summary, revision)) => {
                    return Ok(WholeRange::Encoded(encoder, summary, revision));
                }
                Some(ReadAttempt::TooLarge(limit)) => return Ok(WholeRange::TooLarge(limit)),
                Some(ReadAttempt::NeedsMemory(bytes)) => (self.reserve_response(client, bytes, until).await?, None),
                Some(ReadAttempt::Sampled(partial)) => (client.empty(), Some(partial)),
                None => (client.empty(), None),
            };
            let (range, client) = (range.clone(), client.clone());
            let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let expects_to_wait = reservation.bytes() == 0 && client.is_contended();
                match (expects_to_wait, sample) {
                    (true, Some(partial)) => {
                        Ok(estimate_size(store, &client, &range, partial, wanted)?.map(ReadAttempt::NeedsMemory))
                    }
                    (true, None) => read_or_estimate(store, &client, &range, reservation, None, wanted),
                    (false, _) => read_or_estimate(store, &client, &range, reservation, Some(limit), wanted),
                }
            };
            // The box keeps the futures of inline reads small.
            attempt = Some(Box::pin(self.read_on_pool(until, read)).await?);
        }
    }

    /// Tries to read a range inline. A range that may be large is abandoned early, so that little is read twice.
    pub(crate) async fn try_range_inline(
        &self,
        client: &ClientBudget,
        range: &Arc<Range>,
        max_bytes: usize,
        until: Option<Instant>,
    ) -> Result<Option<ReadAttempt>, Status> {
        // A range with a high limit may still have few keys, and must not queue behind long reads then.
        if !range.range_end.is_empty() && range.limit > MAX_INLINE_LIMIT && self.inner.readers.has_free_thread() {
            return Ok(None);
        }
        let (range, client) = (range.clone(), client.clone());
        let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let is_short = (1..=MAX_INLINE_LIMIT).contains(&range.limit) && !client.is_contended();
            let max_bytes = if is_short { max_bytes } else { SMALL_RESPONSE_BYTES };
            let mut encoder = RangeEncoder::new(client.empty(), max_bytes);
            Ok(match store.range(&range, &mut encoder, wanted)? {
                Some((summary, revision)) => Some(ReadAttempt::Complete(encoder, summary, revision)),
                None => encoder.full_at().map(ReadAttempt::Sampled),
            })
        };
        let (result, _) = self.try_read_inline(until, read).await?;
        result.map_err(|error| self.state_error(error))
    }
}

fn is_in_key_order(range: &Range) -> bool {
    range.sort_target == SortTarget::Key && range.sort_order != SortOrder::Descend
}

/// Reads a range, or estimates its size if it does not fit. Without the node's `limit`, only a small response fits.
/// Returns `None` if the read was cancelled.
fn read_or_estimate(
    store: &dyn AppliedState,
    client: &ClientBudget,
    range: &Range,
    reservation: Reservation,
    limit: Option<usize>,
    wanted: StillWanted<'_>,
) -> Result<Option<ReadAttempt>, StateReadError> {
    let reserved = reservation.bytes();
    let mut encoder = RangeEncoder::new(reservation, limit.unwrap_or(SMALL_RESPONSE_BYTES));
    if limit.is_some() && !is_in_key_order(range) {
        encoder.allow_using_free_memory();
    }

    if let Some((summary, revision)) = store.range(range, &mut encoder, wanted)? {
        return Ok(Some(ReadAttempt::Complete(encoder, summary, revision)));
    }
    let Some(partial) = encoder.full_at() else {
        return Ok(None);
    };
    if let (Some(_), Some(exceeded)) = (limit, encoder.exceeded_limit()) {
        return Ok(Some(ReadAttempt::TooLarge(exceeded)));
    }

    drop(encoder);
    // Each estimate at least doubles the previous one, so a read is repeated only a few times.
    let estimate = estimate_size(store, client, range, partial, wanted)?;
    Ok(estimate.map(|bytes| ReadAttempt::NeedsMemory(bytes.max(2 * reserved))))
}

/// Estimates the size of a response from its first keys and the number of keys in the range.
fn estimate_size(
    store: &dyn AppliedState,
    client: &ClientBudget,
    range: &Range,
    partial: PartialSize,
    wanted: StillWanted<'_>,
) -> Result<Option<usize>, StateReadError> {
    let filters = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    if filters != [0; 4] || !is_in_key_order(range) {
        // The count does not tell how many keys pass a filter, or are buffered for sorting.
        return Ok(Some(2 * partial.bytes));
    }
    let counted = Range {
        count_only: true,
        ..range.clone()
    };
    let found = store.range(&counted, &mut Vec::new(), wanted)?;
    Ok(found.map(|(RangeSummary { count, .. }, _)| {
        let keys = if range.limit > 0 { count.min(range.limit) } else { count };
        let per_key = partial.bytes / partial.keys;
        let bytes = (per_key + per_key / 4).saturating_mul(keys as usize);
        client.cap_estimate(bytes, partial.bytes)
    }))
}
