//! Binds an archive to one history of its log (H1).
//!
//! A copy of a cluster's disks has the same IDs as the original, but chooses other entries. So an uploader appends a
//! *link* before it uploads any slot. The link names the last command up to some slot, and is stored under the slot of
//! the previous link with a conditional put. A node appends only to a link that matches its own log. Of two histories,
//! only one can create the next link, and every object, however long its upload takes, belongs to that history. The other
//! cluster takes a new history ID (H7).

use archive::{Content, History};
use bytes::Bytes;
use parking_lot::Mutex;
use paxos::{Slot, Value};
use serde::{Deserialize, Serialize};
use status::Role;
use tokio::time::Instant;
use tracing::debug;

use super::destination::{Destination, exists};
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::source::LogSource;

/// The number of checks within which a running cluster answers a claim to its archive.
const CHECKS_PER_CLAIM: u32 = 3;

/// The content of `chain/AFTER.json`. It is also part of the leader's report.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(super) struct Link {
    /// The slot of the previous link, or 0.
    after: u64,
    /// The last slot that may be uploaded.
    slot: u64,
    /// `None` if the uploader's journal did not have the entry.
    last_command: Option<LastCommand>,
    /// The CRC-32C of the uploader's `backup.url`.
    cluster_url: u32,
    /// The CRC-32C of the uploader's key IDs. Links of older releases lack it.
    recipients: Option<u32>,
}

impl PartialEq for Link {
    fn eq(&self, other: &Link) -> bool {
        let identity = |link: &Link| (link.after, link.slot, link.last_command, link.cluster_url);
        identity(self) == identity(other)
    }
}

impl Link {
    /// Returns what all nodes use in place of a link that is damaged or cannot be read, so that they compete for the same
    /// next name (H9).
    fn placeholder(after: u64) -> Link {
        Link {
            after,
            slot: after.saturating_add(1),
            last_command: None,
            cluster_url: 0,
            recipients: None,
        }
    }

    fn is_placeholder(self) -> bool {
        self == Link::placeholder(self.after)
    }
}

/// The slot and the ID of a command. No other process uses that ID (X4), and it reveals no data.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct LastCommand {
    slot: u64,
    node: u64,
    process: u64,
    sequence: u64,
}

/// An archiver's view of the chain, shared by its uploads of segments and of bases.
#[derive(Default)]
pub(super) struct Chain {
    state: Mutex<ChainState>,
    /// Held during the requests that move the head.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct ChainState {
    /// The newest link that this node has accepted.
    head: Option<Link>,
    /// Whether the head was accepted only because nothing contradicts it.
    is_unproven: bool,
    /// The link whose archive this node has claimed, and when.
    claim: Option<(Link, Instant)>,
}

impl Chain {
    fn head(&self) -> Option<Link> {
        self.state.lock().head
    }

    /// Returns the head if it certainly belongs to this log.
    pub(super) fn proven_head(&self) -> Option<Link> {
        let state = self.state.lock();
        state.head.filter(|_| !state.is_unproven)
    }

    /// Returns the last slot that the head allows to upload.
    pub(super) fn last_slot(&self) -> Slot {
        Slot(self.head().map_or(0, |head| head.slot))
    }

    /// Returns the slot up to which the objects may belong to another history.
    pub(super) fn unproven_until(&self) -> Option<Slot> {
        let state = self.state.lock();
        let head = state.head.filter(|_| state.is_unproven)?;
        Some(Slot(if head.is_placeholder() { u64::MAX } else { head.slot }))
    }

    /// Makes a link of this log the head.
    pub(super) fn adopt(&self, link: Link) {
        let mut state = self.state.lock();
        (state.head, state.is_unproven) = (Some(link), false);
    }

    /// Returns the slot after which the journal is needed to continue an archive that ends at `archived`, and to
    /// recognise its head after a restart. A leader of a build without links leaves the head behind.
    pub(super) fn needs_slots_after(&self, archived: Slot) -> Slot {
        let command = self
            .head()
            .filter(|head| head.slot >= archived.0)
            .and_then(|head| head.last_command);
        command.map_or(archived, |command| archived.min(Slot(command.slot.saturating_sub(1))))
    }

    /// Finds the newest link, and fails unless it belongs to this log. It is looked for from each of the descending
    /// `offsets` on, so that the whole chain is rarely listed.
    pub(super) async fn attach(
        &self,
        source: &LogSource,
        destination: &Destination,
        history: &History,
        offsets: Vec<Slot>,
    ) -> Result<(), ArchiverError> {
        let _turn = self.turn.lock().await;
        let mut newest = None;
        for offset in offsets.into_iter().chain([Slot::ZERO]) {
            if let Some(after) = list(history, offset).await?.pop() {
                newest = Some(read(history, after).await?);
                break;
            }
        }
        let mut is_proven = true;
        let is_known = |link: &Link| {
            self.proven_head()
                .is_some_and(|head| *link == head || *link == Link::placeholder(head.after))
        };
        if let Some(link) = newest.filter(|link| !is_known(link)) {
            is_proven = verify(source, history, link).await?;
            if destination.is_own() && self.head().is_none() && link.cluster_url != cluster_url(source) {
                self.claim(destination, history, link).await?;
            }
        }
        let mut state = self.state.lock();
        (state.head, state.is_unproven) = (newest, !is_proven);
        Ok(())
    }

    /// Makes sure that the slots up to `to`, which this node has applied, may be uploaded.
    pub(super) async fn extend(&self, source: &LogSource, history: &History, to: Slot) -> Result<(), ArchiverError> {
        let _turn = self.turn.lock().await;
        // H15: an upload that began before a recovery may have selected slots from after it.
        if source.default.replaced_history_ids().contains(&history.id().cluster_id) {
            return Err(ArchiverError::Superseded);
        }
        // Once the head is deleted, a free name no longer proves that no other history has followed it.
        if let Some(head) = self.head()
            && !is_stored(history, head).await?
        {
            return Err(ArchiverError::ObjectsMissing);
        }
        if self.unproven_until().is_some() && history.is_forked().await? {
            return Err(ArchiverError::Behind);
        }
        loop {
            self.check_recipients(source, history, false)?;
            let after = self.head().map_or(0, |head| head.slot);
            if after >= to.0 {
                return Ok(());
            }
            let mut link = Link {
                after,
                slot: to.0,
                last_command: find_last_command(source, to).await?,
                cluster_url: cluster_url(source),
                recipients: Some(recipients(history)),
            };
            let json = serde_json::to_vec(&link).expect("numbers always serialize");
            let (bucket, key) = (history.bucket(), link_key(history, after));
            // A store that ignores the condition of a put would overwrite the link of another history.
            if exists(bucket, &key).await? || !bucket.create(&key, json.into()).await? {
                link = read(history, after).await?;
                // Only a listing shows the keys of a link that does not record them.
                let needs_listing = link.recipients.is_none() && source.replica.status().role != Role::Leader;
                if !verify(source, history, link).await? || needs_listing {
                    return Err(ArchiverError::Behind);
                }
            }
            self.adopt(link);
        }
    }

    /// Returns whether the head was written with other keys than this node's, if it records them.
    fn has_other_recipients(&self, history: &History) -> Option<bool> {
        Some(self.head()?.recipients? != recipients(history))
    }

    /// H8: only a leader changes the keys of an archive. `objects_differ` decides if the head does not record them.
    pub(super) fn check_recipients(
        &self,
        source: &LogSource,
        history: &History,
        objects_differ: bool,
    ) -> Result<(), ArchiverError> {
        let differs = self.has_other_recipients(history).unwrap_or(objects_differ);
        if differs && source.replica.status().role != Role::Leader && !mutated(ArchiverMutant::RetiredKeyUsed) {
            return Err(ArchiverError::OtherRecipients);
        }
        Ok(())
    }

    /// H8: appends a link with the leader's keys if they are new, so that no later slot is uploaded with the previous ones.
    pub(super) async fn record_recipients(&self, source: &LogSource, history: &History) -> Result<(), ArchiverError> {
        while self.has_other_recipients(history) == Some(true) {
            source.append_empty_command().await?;
            self.extend(source, history, source.replica.applied()).await?;
        }
        Ok(())
    }

    /// Returns whether the head is still the newest link in the bucket.
    pub(super) async fn is_current(&self, history: &History) -> Result<bool, ArchiverError> {
        let _turn = self.turn.lock().await;
        let (bucket, head) = (history.bucket(), self.head());
        if let Some(head) = head
            && !is_stored(history, head).await?
        {
            return Ok(false);
        }
        Ok(!exists(bucket, &link_key(history, head.map_or(0, |head| head.slot))).await?)
    }

    /// Fails until the cluster that wrote `link` has had time to append to it.
    ///
    /// A keyspace's own URL is stored on the disks, so a copy inherits it even if it gets another `backup.url`. The copy
    /// cannot tell whether the setting has merely changed, and must not take the archive from an idle original.
    async fn claim(&self, destination: &Destination, history: &History, link: Link) -> Result<(), ArchiverError> {
        let delay = destination.check_interval() * CHECKS_PER_CLAIM;
        let claimed = self.state.lock().claim.filter(|(claimed, _)| *claimed == link);
        match claimed {
            Some((_, at)) if at.elapsed() >= delay => return Ok(()),
            Some(_) => {}
            None => {
                history.bucket().create(&claim_key(history, link), Bytes::new()).await?;
                self.state.lock().claim = Some((link, Instant::now()));
            }
        }
        Err(ArchiverError::TakingOver(delay))
    }

    /// If the archive is claimed, appends a link with a new command, which no copy of this cluster has.
    pub(super) async fn answer_claim(&self, source: &LogSource, history: &History) -> Result<(), ArchiverError> {
        if let Some(head) = self.head()
            && exists(history.bucket(), &claim_key(history, head)).await?
        {
            source.append_empty_command().await?;
            self.extend(source, history, source.replica.applied()).await?;
        }
        Ok(())
    }
}

/// Returns whether the bucket has this link. After a deletion, another history may have taken its name.
async fn is_stored(history: &History, link: Link) -> Result<bool, ArchiverError> {
    match read(history, link.after).await {
        Err(ArchiverError::ObjectsMissing) => Ok(false),
        stored => Ok(stored? == link),
    }
}

/// Fails if `link` belongs to another history. Returns whether it certainly belongs to this node's log.
async fn verify(source: &LogSource, history: &History, link: Link) -> Result<bool, ArchiverError> {
    if mutated(ArchiverMutant::ForeignLinkAccepted) {
        return Ok(true);
    }
    let slot = Slot(link.slot);
    if source.replica.applied() < slot {
        if source.replica.status().role != Role::Leader {
            return Err(ArchiverError::Behind);
        }
        source.replica.catch_up().await?;
    }
    if source.replica.applied() >= slot {
        match link.last_command.zip(find_last_command(source, slot).await?) {
            Some((linked, own)) if linked == own => return Ok(true),
            // The journal was trimmed, or the link cannot be read.
            None => return Ok(false),
            Some(_) => {}
        }
    }
    history.record_fork().await?;
    Err(ArchiverError::Diverged(slot))
}

/// Returns the last command up to `to`, or `None` if the journal no longer has it.
async fn find_last_command(source: &LogSource, to: Slot) -> Result<Option<LastCommand>, ArchiverError> {
    for slot in (1..=to.0).rev() {
        let id = match source.load_one(Slot(slot)).await? {
            None => return Ok(None),
            Some(Value::Noop) => None,
            Some(Value::Reconfigure(change)) => Some(change.id),
            Some(Value::Commands(batch)) => batch.iter().last().map(|command| command.id),
        };
        if let Some(id) = id {
            return Ok(Some(LastCommand {
                slot,
                node: id.origin.0,
                process: id.boot,
                sequence: id.sequence,
            }));
        }
    }
    Ok(Some(LastCommand::default()))
}

/// Reads a link, or returns its placeholder.
async fn read(history: &History, after: u64) -> Result<Link, ArchiverError> {
    let key = link_key(history, after);
    let link = match history.read_content(&key, None).await? {
        Content::Readable(json) => serde_json::from_slice::<Link>(&json).ok(),
        Content::Cold | Content::Refused => None,
        Content::Missing => return Err(ArchiverError::ObjectsMissing),
    };
    Ok(link
        .filter(|link| link.after == after && link.slot > after)
        .unwrap_or_else(|| {
            debug!(object = key, "cannot read a link of the archive");
            Link::placeholder(after)
        }))
}

/// Returns the keys of the links that end before `slot`, oldest first. The newest link is never among them.
pub(super) async fn keys_before(history: &History, slot: Slot) -> Result<Vec<String>, ArchiverError> {
    let links = list(history, Slot::ZERO).await?;
    let expired = links.windows(2).filter(|pair| pair[1] < slot.0);
    Ok(expired.map(|pair| link_key(history, pair[0])).collect())
}

/// Returns the slots from `from` on under which links are stored, in order.
async fn list(history: &History, from: Slot) -> Result<Vec<u64>, ArchiverError> {
    let parse = |name: &str| {
        name.strip_suffix(".json")
            .filter(|slot| slot.len() == 20)?
            .parse::<u64>()
            .ok()
    };
    let listed = history
        .bucket()
        .list(&directory(history), &format!("{:020}", from.0), parse)
        .await?;
    let mut slots: Vec<_> = listed.into_iter().map(|link| link.name).collect();
    slots.sort_unstable();
    Ok(slots)
}

fn cluster_url(source: &LogSource) -> u32 {
    crc32c::crc32c(source.settings.backup.url.as_deref().unwrap_or_default().as_bytes())
}

fn recipients(history: &History) -> u32 {
    crc32c::crc32c(history.bucket().recipients().key_ids().concat().as_bytes())
}

fn directory(history: &History) -> String {
    format!("{}/chain", history.directory())
}

fn link_key(history: &History, after: u64) -> String {
    format!("{}/{after:020}.json", directory(history))
}

fn claim_key(history: &History, head: Link) -> String {
    format!("{}/{:020}.claim", directory(history), head.slot)
}
