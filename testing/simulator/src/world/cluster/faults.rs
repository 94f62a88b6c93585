//! Injects the scheduled faults. Network faults are in [`network`](super::network), and disk faults in
//! [`disks`](super::disks).

use std::time::Duration;

use test_common::random::Random;

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::{CoveragePoint, CrashPoint, Fault};

use super::event::Event;
use super::{Cluster, RunPhase};

impl Cluster {
    pub(super) fn start_faults(&mut self) {
        for kind in FaultKind::ALL {
            self.schedule_fault(*kind);
        }
    }

    pub(super) fn schedule_fault(&mut self, kind: FaultKind) {
        if let Some(mean) = self.plan.faults.every.get(&kind) {
            let span = self.fault_scheduler.next_delay(kind, *mean);
            self.schedule_in(span, Event::Fault(kind));
        }
    }

    /// Draws the duration of a fault.
    pub(super) fn fault_duration(&self, random: &mut Random) -> Duration {
        random.exponential(self.plan.faults.mean_duration)
    }

    /// Draws the target of a fault, with a bias towards the leader.
    fn target(&self, random: &mut Random) -> NodeIndex {
        let any = NodeIndex(random.index(self.nodes.len()) as u8);
        if random.chance(self.plan.faults.aim_at_leader) {
            let mut leaders = NodeIndex::all(self.nodes.len()).filter(|host| self.nodes[host.index()].leads());
            return leaders.next().unwrap_or(any);
        }
        any
    }

    /// Injects a fault of this kind, and schedules the next one.
    pub(super) fn inject_fault(&mut self, kind: FaultKind) -> CheckResult {
        if self.phase != RunPhase::Faults {
            return Ok(());
        }
        self.schedule_fault(kind);
        let Some((number, mut random)) = self.fault_scheduler.fire(kind) else {
            return Ok(());
        };
        let random = &mut random;
        let target = self.target(random);
        let now = self.now;
        self.trace.mix(kind as u64 | u64::from(target.0) << 8);
        self.trace
            .line(|| format!("{now:?} fault {number}: {} (aimed at {target})", kind.name()));
        self.apply_fault(kind, target, random)
    }

    /// Injects a fault of this kind, aimed at `target`.
    pub(super) fn apply_fault(&mut self, kind: FaultKind, target: NodeIndex, random: &mut Random) -> CheckResult {
        self.send_false_port_hints(target);
        self.send_false_host_hints(target);
        match kind {
            FaultKind::Crash => {
                if self.nodes[target.index()].process.is_some() {
                    self.tally.faults.hit(Fault::Crash);
                    self.crash(target)?;
                    self.restart_later(target);
                }
                Ok(())
            }
            FaultKind::CrashAtStep => {
                let doom = (*random.pick(CrashPoint::ALL), random.magnitude(1, 16) as u32 - 1);
                if let Some(process) = self.process(target) {
                    process.crash_point = Some(doom);
                }
                Ok(())
            }
            FaultKind::CrashLoop => {
                self.tally.faults.hit(Fault::CrashLoop);
                self.nodes[target.index()].crash_loop = random.between(2, 6) as u32;
                self.crash(target)?;
                self.restart_later(target);
                Ok(())
            }
            FaultKind::Pause if self.plan.has_mutant(Mutant::WallClock) => self.set_clock_back(target, random),
            FaultKind::Pause => {
                self.pause(target, random);
                Ok(())
            }
            // A clock jump would exceed any drift bound.
            FaultKind::ClockJump if self.plan.client_leases.is_some() => Ok(()),
            FaultKind::ClockJump => {
                let by = Duration::from_millis(random.magnitude(100, 60_000));
                self.change_clock(target, Fault::ClockJump, by, None)
            }
            FaultKind::ClockRate => {
                // A clock that is 20 % off is broken, but safety must not depend on it.
                let most = *random.pick(&[100, 10_000, 200_000]);
                let most = self.plan.drift_bound().map_or(most, |bound| bound.min(most));
                if self.plan.has_mutant(Mutant::WallClock) {
                    return self.set_clock_back(target, random);
                }
                let rate = random.below(2 * most + 1) as i64 - most as i64;
                self.change_clock(target, Fault::ClockRate, Duration::ZERO, Some(rate))
            }
            FaultKind::LeadershipTransfer => self.request_transfer(target, random),
            FaultKind::Isolate
            | FaultKind::OneWay
            | FaultKind::Split
            | FaultKind::Bridge
            | FaultKind::Ring
            | FaultKind::Region
            | FaultKind::Scramble
            | FaultKind::Flap
            | FaultKind::Swizzle
            | FaultKind::Reset
            | FaultKind::Degrade => {
                self.inject_network_fault(kind, target, random);
                Ok(())
            }
            FaultKind::SlowDisk
            | FaultKind::FullDisk
            | FaultKind::SyncError
            | FaultKind::BitRot
            | FaultKind::Wipe
            | FaultKind::OldState
            | FaultKind::LostState
            | FaultKind::OldDisk => self.inject_disk_fault(kind, target, random),
            FaultKind::Change => {
                let any = NodeIndex(random.index(self.nodes.len()) as u8);
                self.request_change(any, random)
            }
        }
    }

    fn pause(&mut self, host: NodeIndex, random: &mut Random) {
        let node = &mut self.nodes[host.index()];
        if node.process.is_none() || node.paused {
            return;
        }
        node.paused = true;
        node.paused_at = self.now;
        if node.leads() {
            self.tally.coverage.hit(CoveragePoint::LeaderPaused);
        }
        self.tally.faults.hit(Fault::Pause);
        let span = random.exponential(self.plan.faults.pause);
        self.schedule_in(span, Event::Resume { host });
    }

    /// Resumes a paused process, which then handles all its queued events.
    pub(super) fn resume(&mut self, host: NodeIndex) -> CheckResult {
        let node = &mut self.nodes[host.index()];
        if !node.paused {
            return Ok(());
        }
        node.paused = false;
        let (now, frozen) = (self.now, node.paused_at);
        if self.holds_lease(host, frozen) && !self.holds_lease(host, now) {
            self.tally.coverage.hit(CoveragePoint::LeaseExpiredInPause);
        }
        if let Some(process) = self.process(host) {
            process.resumed = now;
        }
        self.read_early = Some(frozen);
        while let Some((boot, what)) = self.nodes[host.index()].waiting.pop_front() {
            self.on_node_event(host, boot, what)?;
        }
        self.read_early = None;
        Ok(())
    }

    /// Only with a mutant: sets back the wall clock that a process uses.
    fn set_clock_back(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        let Some(lease) = self.plan.leader_leases.lease else {
            return Ok(());
        };
        let by = random.duration_between(lease.duration / 2, lease.duration * 2);
        if let Some(process) = self.process(host)
            && !process.set_back
        {
            // Set the clock back only once per process. Doing so repeatedly would merely make the node slow.
            process.set_back = true;
            process.clock.origin = process.clock.origin.before(by);
            process.wake = crate::world::clock::TrueTime(u64::MAX);
        }
        self.wake_later(host)
    }

    /// Moves a process's clock forward, or changes its rate.
    fn change_clock(&mut self, host: NodeIndex, fault: Fault, by: Duration, rate: Option<i64>) -> CheckResult {
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let drift = rate.unwrap_or(process.clock.drift);
        process.clock.jump(now, by, drift);
        // Reschedule the timer according to the changed clock.
        process.wake = crate::world::clock::TrueTime(u64::MAX);
        self.tally.faults.hit(fault);
        self.wake_later(host)
    }
}
