//! Serves the calls of a recovery on a running node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::audit::{Actor, Event, Outcome};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use control::recovery::{Installation, KeyspaceLabel, NodeReport, ProbeResponse, Request, SlotSource, SupersededError};
use paxos::{JournalEntry, Record, Slot, Value};
use quorum::NodeId;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tracing::warn;

use super::replicas::LocalReplica;
use super::{CallResult, ExecutionError, RecoveryService, fenced_data};
use crate::calls::CallResponse;
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::recovery_state::RecoveryGuard;

/// How long logs stay sealed if their coordinator sends no record. It exceeds the timeout of the seal's calls.
const SEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// The limits of the values in one response. A single value may be larger.
pub(super) const PAGE_BYTES: usize = 4 << 20;
const PAGE_SLOTS: u64 = 16_384;

impl RecoveryService {
    /// Serves a call of the node `caller`.
    pub(crate) async fn serve(self: &Arc<Self>, caller: NodeId, call: RecoveryCall) -> CallResponse {
        let reply = self.reply(caller, call).await;
        reply.map_or_else(|error| CallResponse::Later(error.to_string()), CallResponse::Recovery)
    }

    async fn reply(self: &Arc<Self>, caller: NodeId, call: RecoveryCall) -> CallResult {
        let record = self.state.record();
        // U7: there may be no leader to ask, so the known members decide.
        let is_member = self.cluster()?.member(caller).is_some_and(|member| {
            record
                .as_ref()
                .is_none_or(|record| !record.excludes(caller, member.incarnation))
        });
        match call {
            RecoveryCall::Record => Ok(RecoveryReply::Record(record.map(Box::new))),
            _ if !is_member => Err(ExecutionError::CallerExcluded(caller)),
            RecoveryCall::Step(request) => self.execute(caller, *request).await,
            RecoveryCall::Values { attempt, log, slots } => self.read_values(attempt, log, slots).await,
            RecoveryCall::Confirm(keyspaces) => Ok(RecoveryReply::Pending(self.confirm_all(keyspaces).await)),
            RecoveryCall::Restore { logs, returned } => {
                // R21: the progress is recorded even if the caller disconnects.
                let task = tokio::spawn(self.clone().restore_all(logs, returned));
                Ok(RecoveryReply::Pending(task.await.map_err(ExecutionError::Task)??))
            }
            RecoveryCall::Readmit(_) | RecoveryCall::FenceStatus => {
                Err(ExecutionError::NotLost("that node".to_owned()))
            }
            RecoveryCall::Sizes(sources) => self.measure(sources).await.map(RecoveryReply::Sizes),
            RecoveryCall::ForwardReadmission(node, readmission) => {
                self.call(node, RecoveryCall::Readmit(readmission)).await
            }
            RecoveryCall::Progress(id, progress) => {
                self.add_progress(id, &progress).await.map(|()| RecoveryReply::Done)
            }
            RecoveryCall::CatchUpProblem(keyspace) => {
                Ok(RecoveryReply::CatchUpProblem(self.catch_up_problem(&keyspace)))
            }
            RecoveryCall::FencedData => Ok(RecoveryReply::FencedData(block_in_place(|| {
                fenced_data::list(&self.settings.data_dir)
            })?)),
            RecoveryCall::DeleteFenced(directories) => {
                block_in_place(|| fenced_data::delete(&self.settings.data_dir, &directories))?;
                warn!(?directories, %caller, "deleted fenced data");
                Ok(RecoveryReply::Done)
            }
        }
    }

    async fn execute(self: &Arc<Self>, coordinator: NodeId, request: Request) -> CallResult {
        match request {
            Request::Survey(lost) => {
                let responses = self.probe(lost).await?;
                return self.report(&self.state.lock().await, responses).await;
            }
            Request::Seal(attempt, logs) => {
                let (guard, state) = (self.state.lock().await, self.state.clone());
                guard.update(|participant| participant.seal(attempt, logs))?;
                tokio::spawn(async move {
                    sleep(SEAL_TIMEOUT).await;
                    state.lock().await.update(|participant| participant.unseal(attempt))
                });
                return self.report(&guard, BTreeMap::new()).await;
            }
            Request::Unseal(attempt) => self
                .state
                .lock()
                .await
                .update(|participant| participant.unseal(attempt))?,
            Request::Fence(record) => {
                let (id, lost) = (
                    record.name(),
                    Vec::from_iter(record.lost.iter().map(|lost| lost.name.as_str())).join(","),
                );
                self.state
                    .lock()
                    .await
                    .update(|participant| participant.fence(*record))??;
                warn!(id, lost, %coordinator, "recovery in progress, the lost nodes are fenced");
                let event = Event::new("recovery.fence", &Actor::new(format!("node:{coordinator}"), None));
                event.target(lost).detail("id", id).record(Outcome::Succeeded);
            }
            Request::Install(attempt, installations) => {
                let replicas = self.local_replicas()?;
                for (log, installation) in installations {
                    let replica = replicas.get(&log).ok_or(SupersededError)?;
                    self.install(attempt, log, replica, &installation).await?;
                }
            }
            Request::Advance(attempt, phase) => self
                .state
                .lock()
                .await
                .update(|participant| participant.advance(attempt, phase))??,
        }
        Ok(RecoveryReply::Done)
    }

    async fn report(&self, guard: &RecoveryGuard<'_>, responses: BTreeMap<NodeId, ProbeResponse>) -> CallResult {
        let (local, mut replicas) = (self.local_replicas()?, BTreeMap::new());
        let space = self.own_space(&local)?;
        for (log, replica) in local {
            replicas.insert(log, self.with_replica(guard, &replica, |open| open.summarize()).await?);
        }
        let keyspaces = self
            .logs
            .state
            .reader(&|| false)
            .map_err(|_| ExecutionError::Starting)?
            .keyspaces();
        let rows = keyspaces.catalogue.values();
        Ok(RecoveryReply::Report(Box::new(NodeReport {
            catalogue: rows
                .map(|row| {
                    (
                        row.id,
                        KeyspaceLabel {
                            name: row.name.clone(),
                            number: row.number,
                        },
                    )
                })
                .collect(),
            replicas,
            space,
            ..NodeReport::new(self.state.record(), responses)
        })))
    }

    async fn install(
        self: &Arc<Self>,
        attempt: u64,
        log: u64,
        replica: &LocalReplica,
        installation: &Installation,
    ) -> Result<(), ExecutionError> {
        let write = |records: Vec<Record>| async move {
            let (guard, trim) = (self.state.lock().await, installation.trim.map(Slot));
            guard.participant().check_installing(attempt, log)?;
            self.with_replica(&guard, replica, |open| {
                Ok(open.journal.append_and_wait(trim, records)?)
            })
            .await
        };
        for mut slots in installation.sources.iter().copied() {
            while slots.from <= slots.to {
                let page = self.call(slots.node, RecoveryCall::Values { attempt, log, slots });
                let values = decode_values(page.await?).ok_or(ExecutionError::UnexpectedResponse)?;
                let from = slots.from;
                slots.from = from.plus(values.len() as u64);
                write(installation.page_records(attempt, from, values)).await?;
            }
        }
        write(installation.final_records()).await
    }

    async fn read_values(&self, attempt: u64, log: u64, slots: SlotSource) -> CallResult {
        let guard = self.state.lock().await;
        guard.participant().check_installing(attempt, log)?;
        let replica = self.local_replicas()?.remove(&log).ok_or(SupersededError)?;
        let to = slots.to.min(slots.from.plus(PAGE_SLOTS));
        let values = self
            .with_replica(&guard, &replica, |open| {
                Ok(open.journal.load(slots.from, to, PAGE_BYTES)?)
            })
            .await?;
        let encode = |value| BASE64_STANDARD.encode(JournalEntry::Learned(value).encode());
        Ok(RecoveryReply::Values(values.into_iter().map(encode).collect()))
    }
}

fn decode_values(reply: RecoveryReply) -> Option<Vec<Value>> {
    let decode = |text: String| {
        Some(
            JournalEntry::decode(BASE64_STANDARD.decode(text).ok()?.into())
                .ok()?
                .value()
                .clone(),
        )
    };
    match reply {
        RecoveryReply::Values(values) if !values.is_empty() => values.into_iter().map(decode).collect(),
        _ => None,
    }
}
