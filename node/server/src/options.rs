//! Creates the parts that exist once for each node from its settings.

use base::failure::FatalError;
use paxos::MemberId;
use settings::Settings;

/// Returns a registry with the process metrics: memory, CPU time and open files.
pub(super) fn registry() -> prometheus::Registry {
    let registry = prometheus::Registry::new();
    let process = prometheus::process_collector::ProcessCollector::for_self();
    registry
        .register(Box::new(process))
        .expect("an empty registry has no conflicting metric");
    registry
}

/// Returns this node's number and the incarnation of its disk.
pub(super) fn me(settings: &Settings) -> Result<MemberId, FatalError> {
    let member = settings.member().ok_or_else(|| {
        FatalError(format!(
            "node {} is not among the members of the configuration: correct `node`, or add it with `synod member add` and start it with --join",
            settings.node
        ))
    })?;
    Ok(MemberId::of(member))
}

/// Returns a description of each test-only setting that is enabled.
pub(super) fn test_only_settings(settings: &Settings) -> Vec<String> {
    let mut set = Vec::new();
    if !settings.sync_delay.is_zero() {
        set.push(format!(
            "sync_delay = {:?}: each sync takes that much longer",
            settings.sync_delay
        ));
    }
    if settings.clock_rate_ppm != 0 {
        let rate = settings.clock_rate_ppm;
        set.push(format!(
            "clock_rate_ppm = {rate}: the clock is wrong by that many parts per million"
        ));
    }
    set
}
