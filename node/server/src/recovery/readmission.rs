//! The first step of a rejoin: gives new identities to fenced nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use control::recovery::{RecoveryPhase, RecoveryRecord, readmit};
use control::system_chooser::MemberFitError;
use paxos::RiskWaivers;
use quorum::{Configuration, Member, NodeId};
use tracing::warn;

use super::{ExecutionError, RecoveryService};
use crate::calls::recovery_messages::{Readmission, RecoveryCall, RecoveryReply};

impl RecoveryService {
    /// Readmits those of the `named` nodes that are fenced. Returns what the nodes wait for.
    pub(super) async fn readmit_fenced(
        self: &Arc<Self>,
        record: &RecoveryRecord,
        cluster: &Configuration,
        named: &BTreeSet<NodeId>,
    ) -> Result<Vec<String>, ExecutionError> {
        let (mut waiting, mut senders) = (Vec::new(), BTreeMap::new());
        let calls = Vec::from_iter(named.iter().map(|node| (*node, RecoveryCall::Record)));
        for (node, reply) in self.call_each(calls).await {
            let Some(member @ Member { name, .. }) = cluster.member(node) else {
                continue;
            };
            match reply {
                Ok(RecoveryReply::Fenced) => match self.find_sender(record, member).await {
                    Ok(sender) => {
                        waiting.push(format!("{name} is starting with an empty store"));
                        senders.insert(node, sender);
                    }
                    // Another named node may be one that it trusts.
                    Err(error @ ExecutionError::NoTrustedSurvivor(_)) if named.len() == 1 => return Err(error),
                    Err(error) => waiting.push(error.to_string()),
                },
                _ if !record.excludes(node, member.incarnation) => {}
                Ok(RecoveryReply::Record(Some(other)))
                    if other.phase > RecoveryPhase::Installing && other.is_rival_of(record) =>
                {
                    return Err(ExecutionError::SplitBrain(name.clone()));
                }
                Ok(_) => waiting.push(format!(
                    "{name} has not learned of the recovery yet. If this lasts, stop it, move its data directory away, \
                     and run: synod member replace {name}"
                )),
                Err(error) => waiting.push(format!(
                    "{error}. Start it, with this version. If its disk is empty: synod member replace {name}"
                )),
            }
        }
        if !senders.is_empty() {
            self.assign_identities(record, cluster, &senders).await?;
        }
        Ok(waiting)
    }

    /// U8: returns a running member from which the fenced node accepts its readmission, preferably this one.
    async fn find_sender(self: &Arc<Self>, record: &RecoveryRecord, fenced: &Member) -> Result<NodeId, ExecutionError> {
        let status = self.fetch_fence_status(fenced.node).await?;
        let trusted = status.as_ref().map_or(&record.survivors, |status| &status.trusted);
        let cluster = self.logs.default.status();
        let running = trusted
            .iter()
            .copied()
            .filter(|node| *node == self.logs.me || cluster.votes(*node));
        (running.min_by_key(|node| *node != self.logs.me))
            .ok_or_else(|| ExecutionError::NoTrustedSurvivor(fenced.name.clone()))
    }

    /// `senders` has the fenced nodes, each with the member that sends its readmission.
    async fn assign_identities(
        self: &Arc<Self>,
        record: &RecoveryRecord,
        cluster: &Configuration,
        senders: &BTreeMap<NodeId, NodeId>,
    ) -> Result<(), ExecutionError> {
        // A6: each incarnation is sent once, and only if the change that has created it is this one (R2).
        let next = readmit(cluster, &senders.keys().copied().collect()).map_err(MemberFitError::from)?;
        let readmission = Box::new(Readmission {
            genesis: self.settings.genesis.proposal().clone(),
            introduced: next.proposal().clone(),
            record: record.clone(),
        });
        let (default, timeout) = (&self.logs.default, self.default.request_timeout);
        default.reconfigure_unlocked(next, RiskWaivers::NONE, timeout).await?;
        warn!(nodes = ?senders.keys(), "rejoin: assigned new identities to fenced nodes");
        let mut result = Ok(());
        for (&node, &sender) in senders {
            let reply = self
                .call(sender, RecoveryCall::ForwardReadmission(node, readmission.clone()))
                .await;
            result = result.and(reply.map(drop).map_err(|error| match sender == self.logs.me {
                true => ExecutionError::NotReadmitted(error.into()),
                false => ExecutionError::NotForwarded(error.into()),
            }));
        }
        result
    }
}
