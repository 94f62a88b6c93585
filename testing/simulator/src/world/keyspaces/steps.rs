//! Runs a reconfiguration as the CLI does: in the steps of [`control::steps`], each with its own assessment.

use std::collections::BTreeMap;

use control::steps::{LogProgress, RequestedChange, Step};
use control::system_chooser::SystemChooser;
use control::view::ClusterView;
use quorum::{Configuration, NodeId};

use super::commands::AdminCommand;
use super::operations::{Actor, Operation};
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;
use crate::world::clock::TrueTime;

/// The value of `--wait`, in election timeouts.
const COMMAND_TIMEOUTS: u32 = 12;

/// A command that polls again after its present operation.
pub(super) struct SteppedCommand {
    operation: Operation,
    change: RequestedChange,
    /// The configuration that the present operation requests.
    requested: Option<Configuration>,
    deadline: TrueTime,
}

impl MultiLogCluster {
    /// Returns the next operation of the actor's unfinished command, unless that has timed out.
    pub(super) fn resume_command(&mut self, actor: Actor) -> Option<Operation> {
        let end = self.last_commands_end.unwrap_or(TrueTime(u64::MAX));
        let now = self.now;
        (self.stepped_commands).retain(|other, command| *other != actor || now < command.deadline.min(end));
        Some(self.stepped_commands.get(&actor)?.operation.clone())
    }

    /// Begins or continues a command. Returns the configuration to request now, if there is one.
    pub(super) fn next_step(
        &mut self,
        actor: Actor,
        view: &ClusterView,
        command: &AdminCommand,
        is_forced: bool,
    ) -> Option<Configuration> {
        let known = self.stepped_commands.remove(&actor);
        let subject = view.log(keyspace_name(command.log))?;
        let newest = subject.newest()?;
        let mut stepped = match known {
            Some(stepped) => stepped,
            None => SteppedCommand {
                change: RequestedChange::new(newest, &self.next_configuration(view, subject, &command.kind)?, false),
                operation: Operation::Admin {
                    command: command.clone(),
                    is_forced,
                },
                requested: None,
                deadline: self.now + self.plan.tuning.election_timeout * COMMAND_TIMEOUTS,
            },
        };

        let progress = LogProgress {
            newest,
            is_changing: subject.configurations.len() > 1,
            is_default: command.log == DEFAULT_LOG,
            chooser: SystemChooser::of(subject, &view.round_trips),
            lags: self.lags(command.log),
        };
        let step = stepped.change.advance(&progress);
        self.log_control(|| format!("its next step: {step:?}"));
        let next = match step.ok()? {
            Step::Reached | Step::Superseded => return None,
            Step::AwaitNodes | Step::AwaitRetirement | Step::AwaitLearners(_) => None,
            Step::Request(next) => Some(next),
        };

        if let Some(next) = &next
            && (stepped.requested.replace(next.clone())).is_some_and(|earlier| earlier == *newest)
        {
            self.tally.coverage.hit(CoveragePoint::SecondStepRequested);
        }
        self.stepped_commands.insert(actor, stepped);
        next
    }

    /// Tells the actor's command that its request has succeeded.
    pub(super) fn on_step_chosen(&mut self, actor: Actor) {
        if let Some(command) = self.stepped_commands.get_mut(&actor)
            && let Some(chosen) = command.requested.clone()
        {
            command.change.on_chosen(chosen);
        }
    }

    /// Returns how many slots each member of a log is behind its leader.
    fn lags(&self, log: usize) -> BTreeMap<NodeId, Option<u64>> {
        let Some((_, leader)) = self.leader(log) else {
            return BTreeMap::new();
        };
        let lag = |node| {
            let own = self.logs[log].view(NodeIndex::of(node))?;
            Some(leader.status.chosen.0.saturating_sub(own.status.chosen.0))
        };
        let members = leader.newest().members().iter();
        members.map(|member| (member.node, lag(member.node))).collect()
    }
}
