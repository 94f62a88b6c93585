//! Answers the calls of other replicas' archivers.

use archive::{HistoryId, SegmentBuilder};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paxos::Slot;
use quorum::NodeId;
use status::Role;

use crate::relay::messages::{Demand, PageChunk, PageRequest, PeerState, PreviousEnd, RelayRequest, RelayResponse};
use crate::source::LogSource;

/// The most bytes in one response, which may have 1 MiB after encoding.
const CHUNK_BYTES: usize = 384 << 10;

impl LogSource {
    /// Answers a call. That also works after the log has stopped, until its archiver has finished.
    pub(crate) async fn serve_relay(&self, caller: NodeId, request: RelayRequest) -> RelayResponse {
        let Some(id) = self.history_id().filter(|id| id.cluster_id == request.history) else {
            return RelayResponse::Unavailable;
        };
        let Some(page) = request.page else {
            return RelayResponse::State(self.describe());
        };
        if !self.is_member_inside(caller) || self.is_suspect() {
            return RelayResponse::Unavailable;
        }
        let chunk = self.run_blocking(move |source| Ok(source.read_chunk(&id, page))).await;
        chunk
            .ok()
            .flatten()
            .map_or(RelayResponse::Unavailable, RelayResponse::Chunk)
    }

    fn describe(&self) -> PeerState {
        let (status, published) = (self.replica.status(), self.relay.0.lock().published.clone());
        let is_leader = status.role == Role::Leader;
        let (previous_end, demand) = match published {
            None if self.progress.status().is_none() => (None, Demand::None),
            None => (None, Demand::Pending),
            // The archiver has not noticed the new destination, its election or the trimmed journal yet.
            Some(own) if own.choice != self.backup_choice() => {
                let end = own.end.map(|end| PreviousEnd::AtOrAfter(end.0));
                (own.previous_end.or(end), Demand::Pending)
            }
            Some(own) if is_leader && !own.is_leader => (own.previous_end, Demand::Pending),
            Some(own) if is_leader && own.demand == Demand::None && own.end < Some(Slot(status.trimmed)) => {
                (own.previous_end, Demand::Pending)
            }
            Some(own) => (own.previous_end, own.demand),
        };
        PeerState {
            trimmed: status.trimmed,
            is_leader,
            is_outside: self.is_outside_placement(),
            previous_end,
            demand,
        }
    }

    /// Encodes the page again for each chunk, so that no memory is held between calls. Blocks.
    fn read_chunk(&self, id: &HistoryId, page: PageRequest) -> Option<PageChunk> {
        let own = self.relay.0.lock().published.clone()?;
        let after = Slot(page.after);
        let to = Some(self.newest_slot()?.min(Slot(page.to))).filter(|to| after < *to)?;
        let mut builder = SegmentBuilder::new(id, after.next());
        for value in self.replica.load(after.next(), to).ok()? {
            builder.push(&value);
        }
        for (index, mut mark) in self.marks_after(after).into_iter().enumerate() {
            mark.late |= index == 0 && own.is_next_mark_late;
            builder.mark(mark);
        }
        let (name, bytes) = builder.finish()?;
        let rest = bytes.get(page.offset..)?;
        let chunk = PageChunk {
            name: name.file_name(),
            base64: STANDARD.encode(rest.chunks(CHUNK_BYTES).next()?),
            is_last: rest.len() <= CHUNK_BYTES,
            time: (own.clock_corrected_at <= Some(after)).then(|| self.now().0),
        };
        let mut state = self.relay.0.lock();
        state.sent = state.sent.max(name.last.0);
        Some(chunk)
    }
}
