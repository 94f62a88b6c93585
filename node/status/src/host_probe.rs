//! Whether a follower's host probes would detect the loss of its leader's machine.

use control::host_silence::HostProbeState;
use serde::{Deserialize, Serialize};

/// A follower's [`HostProbeState`] for its leader, as the status reports it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostProbeStatus {
    /// See [`HostProbeState::Armed`].
    Armed,
    /// See [`HostProbeState::Blocked`].
    Blocked,
    /// See [`HostProbeState::Intercepted`].
    Intercepted,
    /// See [`HostProbeState::Suspended`].
    Suspended,
    /// See [`HostProbeState::NoDirectPath`].
    NoDirectPath,
    /// See [`HostProbeState::Off`].
    Off,
    /// No probe of this leader has given a result.
    Pending,
    /// A state that only a newer build knows.
    #[serde(other)]
    Other,
}

impl From<HostProbeState> for HostProbeStatus {
    fn from(state: HostProbeState) -> HostProbeStatus {
        match state {
            HostProbeState::Armed => HostProbeStatus::Armed,
            HostProbeState::Blocked => HostProbeStatus::Blocked,
            HostProbeState::Intercepted => HostProbeStatus::Intercepted,
            HostProbeState::Suspended => HostProbeStatus::Suspended,
            HostProbeState::NoDirectPath => HostProbeStatus::NoDirectPath,
            HostProbeState::Off => HostProbeStatus::Off,
        }
    }
}
