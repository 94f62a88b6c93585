//! Keeps watches open while the state is replaced by a peer's snapshot.
//!
//! The only state of a watch is its next revision, so nothing of the old state is needed. In the new state the watch is
//! lagging, and is served like any watch that begins in the past.

use std::collections::BTreeMap;

use super::group::WatchTopic;
use super::hub::{ClientStream, WatchHub, WatchState, WatchStats};
use crate::tables::Tables;

/// All watches, with the progress of each.
#[derive(Default)]
pub struct OpenWatches {
    streams: BTreeMap<u64, ClientStream>,
    watches: Vec<(u64, WatchState, WatchTopic)>,
    numbers: u64,
    counts: WatchStats,
}

impl<T: Tables> WatchHub<T> {
    /// Detaches the watches from the state. Streams stay open, but receive no events until they are
    /// [attached](WatchHub::attach) to another hub.
    #[must_use]
    pub fn detach(mut self) -> OpenWatches {
        let mut watches = Vec::with_capacity(self.watches.len());
        for (number, mut watch) in std::mem::take(&mut self.watches) {
            if watch.live_index.take().is_some() {
                watch.next = watch.next.max(self.position + 1);
            }
            if let Some(audience) = self.groups.all.get(&watch.group) {
                watches.push((number, watch, audience.topic.clone()));
            }
        }
        let mut streams = std::mem::take(&mut self.streams);
        streams.values_mut().for_each(|stream| stream.blocked.clear());
        OpenWatches {
            streams,
            watches,
            numbers: self.numbers,
            counts: WatchStats {
                behind: 0,
                ..self.counts()
            },
        }
    }

    /// Takes over the streams and watches that were detached from another hub of the same keyspace. Must be called
    /// before any other method.
    pub fn attach(&mut self, open: OpenWatches) {
        self.numbers = open.numbers;
        self.streams = open.streams;
        self.counts = open.counts;
        self.may_owe_progress = true;
        if open.watches.is_empty() {
            return;
        }
        self.listen();
        for (number, mut watch, topic) in open.watches {
            watch.group = self.groups.get_or_create(topic, self.position);
            if let Some(audience) = self.groups.all.get_mut(&watch.group) {
                audience.lagging += 1;
                self.counts.behind += 1;
            }
            self.watches.insert(number, watch);
            self.lagging.push_back(number);
        }
    }
}
