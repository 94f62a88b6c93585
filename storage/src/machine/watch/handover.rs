//! Keeps watches open while the state is replaced by a peer's snapshot.
//!
//! The only state of a watch is its next revision, so nothing of the old state is needed. In the new state the watch is
//! lagging, and is served like any watch that begins in the past.

use std::collections::BTreeMap;

use super::audience::Topic;
use super::hub::{Counts, Hub, Stream, Watch};
use crate::tables::Tables;

/// All watches, with the progress of each.
#[derive(Default)]
pub struct OpenWatches {
    streams: BTreeMap<u64, Stream>,
    watches: Vec<(u64, Watch, Topic)>,
    numbers: u64,
    counts: Counts,
}

impl<T: Tables> Hub<T> {
    /// Detaches the watches from the state. Streams stay open, but receive no events until they are
    /// [attached](WatchHub::attach) to another hub.
    #[must_use]
    pub fn leave(mut self) -> OpenWatches {
        let mut watches = Vec::with_capacity(self.watches.len());
        for (number, mut watch) in std::mem::take(&mut self.watches) {
            if watch.place.take().is_some() {
                watch.next = watch.next.max(self.position + 1);
            }
            if let Some(audience) = self.audiences.all.get(&watch.audience) {
                watches.push((number, watch, audience.topic.clone()));
            }
        }
        let mut streams = std::mem::take(&mut self.streams);
        streams.values_mut().for_each(|stream| stream.hungry.clear());
        OpenWatches {
            streams,
            watches,
            numbers: self.numbers,
            counts: Counts {
                behind: 0,
                ..self.counts
            },
        }
    }

    /// Attaches the clients of another hub, whose state belonged to the same log. Must be called before any other
    /// method.
    pub fn take_over(&mut self, open: OpenWatches) {
        self.numbers = open.numbers;
        self.streams = open.streams;
        self.counts = open.counts;
        if open.watches.is_empty() {
            return;
        }
        self.listen();
        for (number, mut watch, topic) in open.watches {
            watch.audience = self.audiences.of(topic);
            if let Some(audience) = self.audiences.all.get_mut(&watch.audience) {
                audience.behind += 1;
                self.counts.behind += 1;
            }
            self.watches.insert(number, watch);
            self.behind.push_back(number);
        }
    }
}
