//! I19, bounds: queues and memory are bounded, and no process busy-loops.

use paxos::effect::Write;
use paxos::{Record, Status};

use crate::node_index::NodeIndex;
use crate::plan::swarm::Plan;
use crate::verification::checker::{CheckResult, ensure};

/// The maximum number of outputs for one batch of inputs.
const MAX_OUTPUTS: usize = 50_000;
/// The maximum number of writes queued for a disk.
const MAX_QUEUED_WRITES: usize = 50_000;
/// The maximum number of consecutive wake-ups of a process during which no time passes.
const MAX_IMMEDIATE_WAKEUPS: u32 = 1000;

/// Checks the number of outputs that a process produced for one batch of inputs.
pub(crate) fn on_outputs(host: NodeIndex, outputs: usize) -> CheckResult {
    ensure!(
        outputs <= MAX_OUTPUTS,
        Bounds,
        "{host} has made {outputs} outputs of one batch of inputs"
    );
    Ok(())
}

/// Checks the number of writes queued for a disk.
pub(crate) fn on_backlog(host: NodeIndex, writes: usize) -> CheckResult {
    ensure!(
        writes <= MAX_QUEUED_WRITES,
        Bounds,
        "{writes} writes wait for the disk of {host}"
    );
    Ok(())
}

/// The number of slots that a node may hold beyond its window, because its recorded chosen prefix may be out of date.
const EXTRA_SLOTS: u64 = 4096;

/// The assumed size of a configuration change, to which the batch size limit does not apply.
const CONFIGURATION_BYTES: usize = 1024;

/// Checks the memory use that a replica reports, while `writes` of its writes are not yet durable.
pub(crate) fn on_status(host: NodeIndex, status: &Status, plan: &Plan, writes: usize) -> CheckResult {
    let (alpha, options) = (plan.configuration.alpha(), &plan.tuning);
    ensure!(
        status.last.0 <= status.known.0 + 2 * alpha + EXTRA_SLOTS,
        Bounds,
        "{host} holds slot {}, but knows of {} as chosen and has a window of {alpha}",
        status.last,
        status.known
    );
    // Allow a full batch or a configuration change for each slot that is unapplied or not yet durable, plus the cache.
    let slots = status.last.0 - status.applied.0 + writes as u64 + 1;
    let most = options.cache_bytes as u64 + slots * (options.max_batch_bytes.max(CONFIGURATION_BYTES) as u64 + 64);
    ensure!(
        status.log_bytes as u64 <= most,
        Bounds,
        "{host} holds {} bytes of log in {slots} slots, more than {most}",
        status.log_bytes
    );
    // A leader whose queue is almost full may still accept a whole batch from a peer.
    let most = options.max_queued + options.max_batch_bytes / 16 + 1;
    ensure!(
        status.queued <= most,
        Bounds,
        "{} commands wait at {host}, more than {most}",
        status.queued
    );
    Ok(())
}

/// Checks a write that a process issues. `room` is whether the process was told that its disk has free space (E5).
pub(crate) fn on_write(host: NodeIndex, write: &Write, room: bool) -> CheckResult {
    ensure!(
        room || write.records.is_empty(),
        Bounds,
        "{host} writes {:?}, though it knows that its disk is full",
        write.records
    );
    Ok(())
}

/// E6: checks that a process writes no new value while its disk backlog is at the limit. `unwritten` is the number of
/// bytes queued for the disk, and `most` is the limit.
pub(crate) fn on_value(host: NodeIndex, write: &Write, unwritten: usize, most: usize) -> CheckResult {
    let taken = |record: &Record| matches!(record, Record::Voted { .. } | Record::Learned { .. });
    ensure!(
        unwritten < most || !write.records.iter().any(taken),
        Bounds,
        "{host} accepts another value, although {unwritten} bytes are queued for its disk and the limit is {most}"
    );
    Ok(())
}

/// Checks how often a process was woken without time passing.
pub(crate) fn on_wakes(host: NodeIndex, wakes: u32, why: &dyn std::fmt::Debug) -> CheckResult {
    ensure!(
        wakes <= MAX_IMMEDIATE_WAKEUPS,
        Bounds,
        "{host} asked {wakes} times to be woken at once, the last time for {why:?}"
    );
    Ok(())
}
