//! Agrees with the other initial members on the cluster's identity (A16). [`control::join`] decides.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use base::random::random_u64;
use control::join::{ClusterIdentity, IdentityProposer, IdentityRequest, IdentityVote};
use settings::Settings;
use tokio::sync::Notify;
use tokio::time::timeout;
use transport::PeerAddress;

use crate::bootstrap_permit::{self as permit, Permit};
use crate::calls::{self, CallClient, IdentityReply};

/// The longest pause between two attempts. Its length is random, so that proposers do not keep interrupting each other.
const MAX_PAUSE_MILLISECONDS: u64 = 300;

/// How long the result is announced. A member that misses it learns it from one that has started.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_millis(300);

/// This node's permit, and its attempts to choose an identity.
pub(super) struct Agreement<'s> {
    settings: &'s Settings,
    caller: CallClient,
    permit: Cell<Permit>,
    /// Notified when this node learns the result.
    chosen: Notify,
}

/// The result of an attempt.
pub(super) enum Attempt {
    /// The cluster has this identity, or none if it is from release 0.8.0 or earlier.
    Decided(Option<ClusterIdentity>),
    /// Too few members have agreed. The text lists those that have failed to respond.
    Undecided(String),
}

impl<'s> Agreement<'s> {
    pub(super) fn load(settings: &'s Settings, caller: CallClient) -> io::Result<Agreement<'s>> {
        Ok(Agreement {
            settings,
            caller,
            permit: Cell::new(permit::read(settings)?.unwrap_or_default()),
            chosen: Notify::new(),
        })
    }

    pub(super) fn permit(&self) -> Permit {
        self.permit.get()
    }

    /// Changes the permit durably.
    pub(super) fn store(&self, permit: Permit) -> io::Result<()> {
        if permit != self.permit.get() {
            permit::write(self.settings, permit)?;
            self.permit.set(permit);
        }
        Ok(())
    }

    /// Handles the request of a proposer, which may be this node.
    pub(super) fn on_request(&self, request: IdentityRequest) -> io::Result<IdentityVote> {
        let vote = self.permit().vote.after(request);
        self.store(Permit { vote, ..self.permit() })?;
        if vote.chosen.is_some() {
            self.chosen.notify_one();
        }
        Ok(vote)
    }

    /// Returns whether this node, or a peer that responds, is prepared for a restore.
    pub(super) async fn has_restore_begun(&self) -> bool {
        let peers = self.caller.peers(self.settings.genesis.members());
        let responses = self.caller.call_all(&peers, calls::Agree(IdentityRequest::Read));
        let mut votes = vec![self.permit().vote];
        for (_, response) in responses.join_all().await {
            if let Ok(IdentityReply::Vote(vote)) = response {
                votes.push(vote);
            }
        }
        votes.iter().any(|vote| vote.restore.is_some())
    }

    /// Makes one attempt, and pauses if it fails.
    pub(super) async fn attempt(&self) -> io::Result<Attempt> {
        if let chosen @ Some(_) = self.permit().vote.chosen {
            return Ok(Attempt::Decided(chosen));
        }

        let attempt = self.propose().await?;
        if let Attempt::Undecided(_) = attempt {
            let pause = Duration::from_millis(random_u64() % MAX_PAUSE_MILLISECONDS);
            let _ = timeout(pause, self.chosen.notified()).await;
        }
        Ok(attempt)
    }

    async fn propose(&self) -> io::Result<Attempt> {
        let (genesis, me) = (&self.settings.genesis, self.settings.node);
        let (peers, random) = (self.caller.peers(genesis.members()), random_u64());
        let proposer = IdentityProposer { genesis, me, random };
        let mut request = IdentityRequest::Read;
        loop {
            let mut votes = BTreeMap::from([(me, self.on_request(request)?)]);
            if let IdentityRequest::Chosen(identity) = request {
                self.announce(&peers, request).await;
                return Ok(Attempt::Decided(Some(identity)));
            }

            let (mut calls, mut reasons) = (self.caller.call_all(&peers, calls::Agree(request)), Vec::new());
            request = loop {
                if let Some(next) = proposer.next(request, &votes) {
                    break next;
                }
                let response = tokio::select! {
                    response = calls.join_next() => response,
                    () = self.chosen.notified() => return Ok(Attempt::Decided(self.permit().vote.chosen)),
                };
                match response {
                    Some(Ok((peer, Ok(IdentityReply::Vote(vote))))) => _ = votes.insert(peer.node, vote),
                    Some(Ok((_, Ok(IdentityReply::Started(identity))))) => return Ok(Attempt::Decided(identity)),
                    Some(Ok((peer, Err(error)))) => reasons.push(format!("node {}: {error}", peer.node)),
                    Some(Err(_)) => {}
                    None => {
                        reasons.sort();
                        return Ok(Attempt::Undecided(reasons.join("; ")));
                    }
                }
            };
        }
    }

    async fn announce(&self, peers: &[PeerAddress], result: IdentityRequest) {
        let calls = self.caller.call_all(peers, calls::Agree(result));
        let _ = timeout(ANNOUNCEMENT_TIMEOUT, calls.join_all()).await;
    }
}
