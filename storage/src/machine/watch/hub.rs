//! The hub: all watches, and the progress of each.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;

use super::deferred::DeferredReader;
use super::discovery::ChangeList;
use super::group::{EventFilter, WatchGroups, WatchTopic};
use super::history_scan::HistoryScan;
use super::mailbox::{CloseReason, Mailbox, WatchError, WatchPayload};
use super::memory::WatchMemory;
use super::mutant::{StorageMutant, mutated};
use super::recent::RecentEvents;
use crate::machine::StateMachine;
use crate::machine::progress::SharedState;
use crate::machine::span::KeySpan;
use crate::tables::Tables;

/// Distributes applied changes to clients. The hub has no clock, thread or socket, so its owner must drive it. The
/// owner calls it when there are new changes ([`set_waker`](WatchHub::set_waker),
/// [`process_changes`](WatchHub::process_changes)) or client requests, and repeatedly while any watch is lagging
/// ([`catch_up`](WatchHub::catch_up), [`next_scan`](WatchHub::next_scan)).
pub struct WatchHub<T: Tables> {
    pub(super) shared: Arc<SharedState<T>>,
    pub(super) memory: WatchMemory,
    pub(super) deferred: Arc<DeferredReader>,
    /// Every live watch has received everything up to this revision.
    pub(super) position: i64,
    /// Whether the applier collects changes.
    pub(super) listening: bool,
    /// False if no stream waits for a progress notification, so that the streams need not be checked for each batch.
    pub(super) may_owe_progress: bool,
    pub(super) recent: RecentEvents,
    pub(super) groups: WatchGroups,
    pub(super) watches: HashMap<u64, WatchState>,
    pub(super) streams: BTreeMap<u64, ClientStream>,
    /// The last number assigned to a stream or a watch.
    pub(super) numbers: u64,
    /// The lagging watches that are ready to receive past events.
    pub(super) lagging: VecDeque<u64>,
    pub(super) scans: VecDeque<QueuedScan<T>>,
    /// The number of running history scans.
    pub(super) running: usize,
    /// The number of queued scans that have started.
    pub(super) paused: usize,
    /// The groups that keep the result of a history scan (a window), oldest first.
    pub(super) windows: VecDeque<u64>,
    /// The changes that scans have found and not loaded yet, with their groups, least recently used first.
    pub(super) change_lists: VecDeque<(u64, Arc<ChangeList>)>,
    pub(super) counts: WatchStats,
    /// The client tasks to wake before the current call returns.
    pub(super) wakes: Vec<Waker>,
}

/// A history scan that waits for a thread.
pub(super) enum QueuedScan<T: Tables> {
    /// A scan that has not started, for the group with this number.
    New(u64),
    /// A scan that has run at least one step.
    Started(Box<HistoryScan<T>>),
}

/// The limits of a hub.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct WatchLimits {
    /// Maximum number of watches of one client.
    pub stream_watches: usize,
    /// Maximum number of all watches.
    pub watches: usize,
    /// Maximum size of the events that wait for one client.
    pub mailbox_bytes: usize,
    /// The size of one chunk of past events.
    pub portion_bytes: usize,
    /// The size of the buffer of recent events, from which slightly lagging watches are served.
    pub recent_bytes: usize,
    /// The size of the events that one history scan loads.
    pub pass_bytes: usize,
    /// The maximum number of concurrent history scans.
    pub passes: usize,
}

impl Default for WatchLimits {
    fn default() -> WatchLimits {
        WatchLimits {
            stream_watches: 1 << 16,
            watches: 1 << 19,
            mailbox_bytes: 1 << 20,
            portion_bytes: 256 << 10,
            recent_bytes: 4 << 20,
            pass_bytes: 1 << 20,
            passes: 4,
        }
    }
}

/// The parameters of a new watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchSpec {
    /// The key, or the first key of the range.
    pub key: Bytes,
    /// The end of the range, as in [`Range`](crate::machine::Range).
    pub range_end: Bytes,
    /// The first revision to deliver, or 0 for the next one.
    pub start: i64,
    /// The requested watch id, or 0 to assign one.
    pub watch: i64,
    /// The events to deliver.
    pub wants: EventFilter,
    /// Whether to send regular progress notifications while there are no events.
    pub progress: bool,
    /// Whether the client accepts a revision in several fragments.
    pub fragment: bool,
}

/// The hub's statistics, for metrics.
#[derive(Copy, Clone, PartialEq, Eq, Default, Debug)]
pub struct WatchStats {
    /// The number of client streams.
    pub streams: usize,
    /// The number of watches.
    pub watches: usize,
    /// The number of lagging watches.
    pub behind: usize,
    /// The number of events sent, counted once for each watch.
    pub events: u64,
    /// The number of history scans started.
    pub passes: u64,
    /// The number of watches that ended because their next events were compacted.
    pub compacted: u64,
}

pub(super) struct WatchState {
    pub(super) stream: u64,
    /// The watch id that the client sees.
    pub(super) id: i64,
    pub(super) group: u64,
    pub(super) mailbox: Arc<Mailbox>,
    /// The watch has received everything before this revision. While it is live, it has also received everything up to
    /// the hub's position.
    pub(super) next: i64,
    /// The index of the watch among its group's live watches, or `None` if it is lagging.
    pub(super) live_index: Option<usize>,
    progress: bool,
    pub(super) fragment: bool,
    /// Whether the watch has received events since the last progress notification.
    pub(super) has_new_events: bool,
}

pub(super) struct ClientStream {
    mailbox: Arc<Mailbox>,
    watches: BTreeMap<i64, u64>,
    next: i64,
    /// The watches that wait for space in the mailbox.
    pub(super) blocked: VecDeque<u64>,
    /// Whether the client waits for one progress notification that covers all its watches.
    progress_requested: bool,
    needs_leader: bool,
}

impl WatchState {
    /// Puts events into the mailbox. They must be complete up to revision `through`.
    pub(super) fn send_events(
        &mut self,
        events: Arc<super::EventBatch>,
        previous: bool,
        through: i64,
        counts: &mut WatchStats,
        wakes: &mut Vec<Waker>,
    ) {
        counts.events += events.list.len() as u64;
        self.has_new_events = true;
        let told = WatchPayload::Events {
            watch: self.id,
            events,
            previous,
            fragment: self.fragment,
        };
        self.mailbox.put(through, told, wakes);
    }
}

impl<T: Tables> StateMachine<T> {
    /// Creates a watch hub for this state machine, starting at its current state. There must be only one.
    #[must_use]
    pub fn hub(&self, bounds: WatchLimits) -> WatchHub<T> {
        let memory = WatchMemory {
            account: Arc::clone(&self.shared.watch_memory),
            limits: bounds,
        };
        self.shared.feed.set_account(&memory.account);
        WatchHub {
            shared: Arc::clone(&self.shared),
            deferred: DeferredReader::new(Arc::clone(&self.shared), memory.clone()),
            memory,
            position: 0,
            listening: false,
            may_owe_progress: false,
            recent: RecentEvents::new(0),
            groups: WatchGroups::default(),
            watches: HashMap::new(),
            streams: BTreeMap::new(),
            numbers: 0,
            lagging: VecDeque::new(),
            scans: VecDeque::new(),
            running: 0,
            paused: 0,
            windows: VecDeque::new(),
            change_lists: VecDeque::new(),
            counts: WatchStats::default(),
            wakes: Vec::new(),
        }
    }
}

impl<T: Tables> WatchHub<T> {
    /// Sets the function that the applier calls when there are new changes. The memory budget calls it when the hub
    /// must drop recent events.
    pub fn set_waker(&self, wake: impl Fn() + Send + Sync + 'static) {
        let wake = Arc::new(wake);
        self.shared.feed.set_waker(wake.clone());
        self.shared.watch_memory.on_over_limit(move |_| wake());
    }

    /// Opens a stream for a client. If `needs_leader` is set, the stream is closed when there is no leader.
    pub fn open(&mut self, needs_leader: bool) -> (u64, Arc<Mailbox>) {
        self.numbers += 1;
        let mailbox = Arc::<Mailbox>::default();
        let stream = ClientStream {
            mailbox: mailbox.clone(),
            watches: BTreeMap::new(),
            next: 0,
            blocked: VecDeque::new(),
            progress_requested: false,
            needs_leader,
        };
        self.streams.insert(self.numbers, stream);
        (self.numbers, mailbox)
    }

    /// Closes the stream of a client that has disconnected.
    pub fn close(&mut self, stream: u64) {
        let Some(gone) = self.streams.remove(&stream) else {
            return;
        };
        for watch in gone.watches.into_values() {
            self.remove_watch(watch);
        }
    }

    /// Closes all streams if the node is stopping, and otherwise those that require a leader.
    pub fn close_streams(&mut self, why: CloseReason) {
        let leaving = |stream: &ClientStream| why == CloseReason::Stopping || stream.needs_leader;
        let streams = self.streams.iter().filter(|(_, stream)| leaving(stream));
        let leaving: Vec<u64> = streams.map(|(number, _)| *number).collect();
        for number in leaving {
            if let Some(stream) = self.streams.get(&number) {
                stream.mailbox.close(why, &mut self.wakes);
            }
            self.close(number);
        }
        self.wake();
    }

    /// Begins a watch.
    pub fn watch(&mut self, stream: u64, request: WatchSpec) {
        if !self.listening {
            self.listen();
        }
        let progress = self.shared.progress();
        let now = progress.revision.0;
        let Some(client) = self.streams.get_mut(&stream) else {
            return;
        };
        let span = KeySpan::new(&request.key, &request.range_end);
        let refusal = match span {
            _ if request.start < 0 => Some(WatchError::Compacted),
            KeySpan::Between(from, end) if from >= end => Some(WatchError::EmptyRange),
            _ if client.watches.contains_key(&request.watch) && request.watch != 0 => Some(WatchError::Duplicate),
            _ if client.watches.len() >= self.memory.limits.stream_watches => Some(WatchError::TooMany),
            _ if self.watches.len() >= self.memory.limits.watches => Some(WatchError::TooMany),
            _ => None,
        };
        if let Some(refusal) = refusal {
            client.mailbox.put(now, WatchPayload::Refused(refusal), &mut self.wakes);
            return self.wake();
        }
        let id = if request.watch == 0 {
            while client.watches.contains_key(&client.next) {
                client.next += 1;
            }
            client.next += 1;
            client.next - 1
        } else {
            request.watch
        };
        self.numbers += 1;
        client.watches.insert(id, self.numbers);
        client.mailbox.put(now, WatchPayload::Created(id), &mut self.wakes);
        let topic = WatchTopic {
            key: request.key,
            range_end: request.range_end,
            wants: request.wants,
        };
        let watch = WatchState {
            stream,
            id,
            group: self.groups.get_or_create(topic, self.position),
            mailbox: client.mailbox.clone(),
            next: if request.start == 0 { now + 1 } else { request.start },
            live_index: None,
            progress: request.progress,
            fragment: request.fragment,
            has_new_events: false,
        };
        if let Some(group) = self.groups.all.get_mut(&watch.group) {
            group.lagging += 1;
            self.counts.behind += 1;
        }
        let ready = watch.next > self.position && watch.next > now;
        self.watches.insert(self.numbers, watch);
        if ready {
            self.go_live(self.numbers);
        } else {
            self.lagging.push_back(self.numbers);
        }
        self.wake();
    }

    /// Tells a client, after all earlier responses, that it lacks the permission for a requested watch.
    pub fn deny(&mut self, stream: u64) {
        if let Some(client) = self.streams.get(&stream) {
            let now = self.shared.progress().revision.0;
            client
                .mailbox
                .put(now, WatchPayload::Refused(WatchError::Denied), &mut self.wakes);
        }
        self.wake();
    }

    /// Ends the client's watch with this id, if it exists.
    pub fn cancel(&mut self, stream: u64, watch: i64) {
        let revision = self.position;
        let Some(client) = self.streams.get_mut(&stream) else {
            return;
        };
        if let Some(number) = client.watches.remove(&watch) {
            client
                .mailbox
                .put(revision, WatchPayload::Cancelled(watch), &mut self.wakes);
            self.remove_watch(number);
            self.send_requested_progress(stream);
        }
        self.wake();
    }

    /// Requests one progress notification for all of a client's watches. It is sent as soon as all of those watches
    /// have caught up.
    pub fn request_progress(&mut self, stream: u64) {
        if let Some(client) = self.streams.get_mut(&stream) {
            client.progress_requested = !client.watches.is_empty();
            self.send_requested_progress(stream);
        }
        self.wake();
    }

    /// Sends a progress notification for each of a client's watches that has enabled them and has received no events
    /// since the last call.
    pub fn send_periodic_progress(&mut self, stream: u64) {
        let Some(client) = self.streams.get(&stream) else {
            return;
        };
        for (id, number) in &client.watches {
            let Some(watch) = self.watches.get_mut(number).filter(|watch| watch.progress) else {
                continue;
            };
            let told = std::mem::take(&mut watch.has_new_events);
            if !told && watch.is_caught_up(self.position) {
                client
                    .mailbox
                    .put(self.position, WatchPayload::Progress(Some(*id)), &mut self.wakes);
            }
        }
        self.wake();
    }

    /// Sends a stream's requested progress notification, if all its watches have caught up.
    pub(super) fn send_requested_progress(&mut self, stream: u64) {
        let Some(client) = self.streams.get_mut(&stream).filter(|client| client.progress_requested) else {
            return;
        };
        let mut watches = client.watches.values().filter_map(|number| self.watches.get(number));
        if watches.all(|watch| watch.is_caught_up(self.position)) {
            client.progress_requested = false;
            if !client.watches.is_empty() {
                client
                    .mailbox
                    .put(self.position, WatchPayload::Progress(None), &mut self.wakes);
            }
        } else {
            self.may_owe_progress = true;
        }
    }

    /// Sends the requested progress notification of each stream whose watches have all caught up.
    pub(super) fn send_all_requested_progress(&mut self) {
        if !std::mem::take(&mut self.may_owe_progress) {
            return;
        }
        let asking = self.streams.iter().filter(|(_, stream)| stream.progress_requested);
        let asking: Vec<u64> = asking.map(|(number, _)| *number).collect();
        asking
            .into_iter()
            .for_each(|stream| self.send_requested_progress(stream));
    }

    /// Returns the statistics for metrics.
    #[must_use]
    pub fn counts(&self) -> WatchStats {
        WatchStats {
            streams: self.streams.len(),
            watches: self.watches.len(),
            events: self.counts.events + self.deferred.sent(),
            ..self.counts
        }
    }

    /// Makes the applier collect changes from now on.
    pub(super) fn listen(&mut self) {
        // Garbage collection must wait from now on, although the position is not known yet.
        self.shared.feed.set_processed(0);
        // A late batch of earlier watches would keep the feed from waking the hub.
        self.shared.feed.take();
        self.shared.feed.set_enabled(true);
        self.listening = true;
        self.position = self.shared.progress().revision.0;
        self.shared.feed.set_processed(self.position);
        self.recent.restart(self.position + 1);
    }

    /// Stops collecting changes, which are useless without watches.
    pub(super) fn stop_listening(&mut self) {
        self.shared.feed.set_enabled(false);
        self.shared.feed.set_processed(i64::MAX);
        self.shared.feed.take();
        self.listening = false;
        self.recent.restart(i64::MAX);
    }

    /// Marks a watch as up to date, so that it receives new events directly from now on.
    pub(super) fn go_live(&mut self, number: u64) {
        let Some(watch) = self.watches.get_mut(&number) else {
            return;
        };
        if let Some(group) = self.groups.all.get_mut(&watch.group) {
            watch.live_index = Some(group.live.len());
            group.live.push(number);
            group.lagging -= 1;
            self.counts.behind -= 1;
        }
        let (stream, group) = (watch.stream, watch.group);
        self.prune_group(group);
        self.send_requested_progress(stream);
    }

    /// Removes a watch that has ended.
    pub(super) fn remove_watch(&mut self, number: u64) {
        let Some(watch) = self.watches.remove(&number) else {
            return;
        };
        if let Some(group) = self.groups.all.get_mut(&watch.group) {
            match watch.live_index {
                Some(live_index) => remove_live(&mut group.live, live_index, &mut self.watches),
                None => {
                    group.lagging -= 1;
                    self.counts.behind -= 1;
                }
            }
        }
        self.prune_group(watch.group);
    }

    /// Ends a watch whose next events are compacted.
    pub(super) fn cancel_compacted(&mut self, number: u64, floor: i64) {
        let Some(watch) = self.watches.get(&number) else {
            return;
        };
        self.counts.compacted += 1;
        let told = WatchPayload::Compacted {
            watch: watch.id,
            revision: floor,
        };
        watch.mailbox.put(self.position, told, &mut self.wakes);
        let (stream, id) = (watch.stream, watch.id);
        if let Some(client) = self.streams.get_mut(&stream) {
            client.watches.remove(&id);
        }
        self.remove_watch(number);
        self.send_requested_progress(stream);
    }

    pub(super) fn wake(&mut self) {
        self.wakes.drain(..).for_each(Waker::wake);
    }
}

impl WatchState {
    /// Returns whether the watch has received everything up to `position`, and its client has seen no later revision.
    fn is_caught_up(&self, position: i64) -> bool {
        let heard = self.live_index.is_some() && self.next <= position + 1;
        (heard || mutated(StorageMutant::ProgressHasty)) && self.mailbox.revision() <= position
    }
}

/// Removes the watch at `live_index` from a group's live watches. The last watch moves into that position, and its
/// stored index is updated.
pub(super) fn remove_live(live: &mut Vec<u64>, live_index: usize, watches: &mut HashMap<u64, WatchState>) {
    live.swap_remove(live_index);
    if let Some(moved) = live.get(live_index).and_then(|number| watches.get_mut(number)) {
        moved.live_index = Some(live_index);
    }
}
