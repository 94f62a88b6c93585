//! Sends each line of a stream as one HTTP/1.1 chunk, as etcd does. Clients such as etcd3gw parse each chunk by itself.
//!
//! A chunk begins with its length. That of a line with watch events is known in advance, so such a line is converted
//! while it is sent. Any other large line is collected first. If the budget has no room for that copy, the line is sent
//! in several chunks instead.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{BoxStream, Stream, TryStreamExt, try_unfold};
use tonic::Status;

use super::stream::JsonPart;
use crate::edge::raw_output::RawOutput;
use crate::reads::budget::{CopyReservation, ResponseBudget};

/// Returns the frames of a response body, of which hyper makes one chunk each. Large lines go to `output` instead.
pub(super) fn one_chunk_per_line(
    parts: BoxStream<'static, Result<JsonPart, Status>>,
    output: RawOutput,
    budget: Arc<ResponseBudget>,
) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let writer = ChunkedLines {
        parts,
        output,
        budget,
        collected: VecDeque::new(),
    };
    try_unfold(writer, |mut writer| async move {
        Ok(writer.next_frame().await?.map(|frame| (frame, writer)))
    })
}

struct ChunkedLines {
    parts: BoxStream<'static, Result<JsonPart, Status>>,
    output: RawOutput,
    budget: Arc<ResponseBudget>,
    /// Parts that were taken from `parts` and are not sent yet.
    collected: VecDeque<(JsonPart, Option<CopyReservation>)>,
}

impl ChunkedLines {
    async fn next_frame(&mut self) -> Result<Option<Bytes>, Status> {
        while let Some(part) = self.next_part().await? {
            if !part.is_first || part.is_last {
                return Ok(Some(part.bytes));
            }

            let length = match part.line_bytes {
                Some(length) => Some(length),
                None => self.collect_line().await?.map(|rest| part.bytes.len() + rest),
            };
            match length {
                Some(length) => self.write_chunk(part, length).await?,
                None => return Ok(Some(part.bytes)),
            }
        }
        Ok(None)
    }

    async fn next_part(&mut self) -> Result<Option<JsonPart>, Status> {
        match self.collected.pop_front() {
            Some((part, _reservation)) => Ok(Some(part)),
            None => self.parts.try_next().await,
        }
    }

    /// Collects the rest of the current line and returns its size, unless the memory runs out.
    async fn collect_line(&mut self) -> Result<Option<usize>, Status> {
        let mut bytes = 0;
        while let Some(part) = self.parts.try_next().await? {
            let reservation = self.budget.try_reserve_copy(part.bytes.len());
            let has_room = reservation.is_some();
            let is_last = part.is_last;
            bytes += part.bytes.len();
            self.collected.push_back((part, reservation));

            if is_last {
                return Ok(Some(bytes));
            }
            if !has_room {
                break;
            }
        }
        Ok(None)
    }

    /// Writes the line that begins with `part`.
    async fn write_chunk(&mut self, mut part: JsonPart, length: usize) -> Result<(), Status> {
        let wrong_length = || Status::internal("synod: a response does not have its announced length");
        let mut remaining = length;
        self.output.write(format!("{length:X}\r\n").into()).await;

        loop {
            remaining = remaining.checked_sub(part.bytes.len()).ok_or_else(wrong_length)?;
            self.output.write(part.bytes).await;
            if part.is_last {
                break;
            }
            part = self.next_part().await?.ok_or_else(wrong_length)?;
        }

        if remaining > 0 {
            return Err(wrong_length());
        }
        self.output.write(Bytes::from_static(b"\r\n")).await;
        Ok(())
    }
}
