//! The simulated applier: applies entries, flushes the state machine, and replies to clients.

use paxos::effect::Input;

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::verification::checker::{CheckResult, bounds, configurations};
use crate::verification::coverage::{CoveragePoint, CrashPoint};
use crate::world::node::{DiskCopy, Node};
use crate::world::watcher::WatchServer;

use super::Cluster;
use super::event::NodeEvent;

impl Cluster {
    pub(super) fn on_apply(&mut self, host: NodeIndex) -> CheckResult {
        let node = &mut self.nodes[host.index()];
        let Some(process) = node.process.as_mut() else {
            return Ok(());
        };
        let count = 1 + self.random.process.index(process.to_apply.len());
        let entries: Vec<_> = process.to_apply.drain(..count).collect();
        let mut rest = entries.as_slice();
        let restarted = process.boot > self.plan.nodes() as u64;
        if self.plan.has_mutant(Mutant::SkipEntry) && restarted && !process.has_applied {
            process.machine.skip(entries[0].slot);
            rest = &entries[1..];
        }
        process.has_applied = true;
        let (boot, pending, tasks) = (process.number, &process.pending, &process.tasks);
        let answers = process.machine.apply(rest, |id| {
            let waits = pending.contains_key(&id.sequence) || tasks.contains_key(&id.sequence);
            id.origin == host.node() && id.boot == boot && waits
        });
        // X1: like a real node, the process exits if a higher process number has made its command ineffective.
        if !answers.is_empty() && process.machine.newest_process(host.node()) > process.number {
            self.crash(host)?;
            self.restart_later(host);
            return Ok(());
        }
        let news = process.machine.take_lease_changes();
        if process.machine.collect_garbage() {
            self.tally.coverage.hit(CoveragePoint::GarbageCollected);
        }
        let applied = process.machine.applied();
        self.trace.mix(process.machine.digest());
        self.oracle.on_state(host, &process.machine)?;
        let more = !process.to_apply.is_empty();
        self.notify_watchers(host)?;
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {host} has applied up to {applied}"));
        if self.crashes_at(host, CrashPoint::Applied)? {
            return Ok(());
        }
        self.notify_lessor(host, &news);
        for (id, told) in answers {
            if !self.deliver_task_reply(host, id, &told)? {
                self.answer_done(host, id, &told)?;
            }
            if self.crashes_at(host, CrashPoint::Answered)? {
                return Ok(());
            }
        }
        if more {
            self.apply_later(host);
        }
        self.step(host, Input::Applied(applied));
        Ok(())
    }

    /// Delivers a random part of the pending watch events of this node.
    fn notify_watchers(&mut self, host: NodeIndex) -> CheckResult {
        let Some(watchers) = &mut self.watchers else {
            return Ok(());
        };
        let boots: Vec<_> = self.nodes.iter().map(Node::boot).collect();
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return Ok(());
        };
        let server = WatchServer {
            host,
            boot: process.boot,
            hub: &mut process.machine.hub,
            reference: self.oracle.reference(),
            tally: &mut self.tally,
        };
        let told = watchers.on_applied(server, |host, boot| boots[host.index()] == Some(boot));
        self.oracle.filter(told)
    }

    /// Makes every running node deliver all remaining events to the watchers.
    pub(super) fn finish_watches(&mut self) -> CheckResult {
        let Some(mut watchers) = self.watchers.take() else {
            return Ok(());
        };
        for host in self.live_members().collect::<Vec<_>>() {
            let Some(process) = self.nodes[host.index()].process.as_mut() else {
                continue;
            };
            let server = WatchServer {
                host,
                boot: process.boot,
                hub: &mut process.machine.hub,
                reference: self.oracle.reference(),
                tally: &mut self.tally,
            };
            let told = watchers.finish(server);
            self.oracle.filter(told)?;
        }
        Ok(())
    }

    pub(super) fn apply_later(&mut self, host: NodeIndex) {
        let span = self.random.process.exponential(self.plan.tuning.apply);
        self.schedule_at_node(span, host, NodeEvent::Apply);
    }

    pub(super) fn on_flush(&mut self, host: NodeIndex) -> CheckResult {
        let node = &mut self.nodes[host.index()];
        let Some(process) = node.process.as_ref() else {
            return Ok(());
        };
        let (status, writes) = (process.replica.status(), node.disk.backlog());
        self.oracle
            .filter(bounds::on_status(host, &status, &self.plan, writes))?;
        let known = configurations::check(self.oracle.ledger(), host, &status.configurations);
        self.oracle.filter(known)?;
        let applied = process.machine.applied();
        self.check_staleness(host)?;
        let node = &mut self.nodes[host.index()];
        let Some(process) = node.process.as_ref() else {
            return Ok(());
        };
        if !self.plan.has_mutant(Mutant::ClaimFlushed) {
            process.machine.flush();
            node.flushed = applied;
            let kept = self.plan.faults.every.contains_key(&FaultKind::OldState)
                || self.plan.has_mutant(Mutant::SnapshotBehind);
            if kept && self.random.disk.chance(200) {
                node.backup = Some((node.tables.copy(), applied));
            }
            if self.plan.faults.every.contains_key(&FaultKind::OldDisk) && self.random.disk.chance(200) {
                node.copy = Some(DiskCopy {
                    store: node.disk.store().clone(),
                    tables: node.tables.copy(),
                    flushed: applied,
                });
            }
            self.oracle.on_flushed(host, applied);
            self.for_spec(|spec| spec.on_flushed(host, applied));
        }
        self.trace.mix(applied.0);
        let span = self.random.disk.exponential(self.plan.tuning.flush);
        self.schedule_at_node(span, host, NodeEvent::Flush);
        if !self.crashes_at(host, CrashPoint::Flushed)? {
            self.step(host, Input::Flushed(applied));
        }
        Ok(())
    }
}
