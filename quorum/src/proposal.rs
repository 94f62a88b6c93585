//! A proposed configuration, not checked yet.

use crate::spec_text::{SpecError, UnresolvedSpec};
use crate::{Epoch, Member, SystemSpec};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A requested configuration. [`Configuration::new`](crate::Configuration::new) checks it.
///
/// A file for it has the keys `epoch` (default 1), `alpha` (default 256), `system` (default `"majority"`) and a
/// `[[member]]` table for each member:
///
/// ```toml
/// alpha = 256
/// system = "counts 4/2"
///
/// [[member]]
/// name = "a"
/// node = 1
/// region = "us-east-1"
/// zone = "us-east-1a"
/// address = "127.0.0.1:7400"
/// ```
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(try_from = "RawProposal")]
pub struct Proposal {
    /// The number of the configuration, from 1.
    pub epoch: Epoch,
    /// The window: the maximum number of slots in flight, and the number of slots after which a change of
    /// configuration takes effect (R1). 1 to 65536.
    pub alpha: u32,
    /// The quorum system.
    pub system: SystemSpec,
    /// The members, in any order.
    #[serde(rename = "member")]
    pub members: Vec<Member>,
}

impl Proposal {
    /// The window of a file that does not set `alpha`.
    pub const DEFAULT_ALPHA: u32 = 256;
}

/// The deserialized form of a [`Proposal`]: the same fields in the same order, with defaults, and with member names not
/// yet resolved.
#[derive(Deserialize)]
#[serde(rename = "Proposal", deny_unknown_fields)]
struct RawProposal {
    #[serde(default = "default_epoch")]
    epoch: Epoch,
    #[serde(default = "default_alpha")]
    alpha: u32,
    #[serde(default = "default_system")]
    system: UnresolvedSpec,
    #[serde(rename = "member")]
    members: Vec<Member>,
}

fn default_epoch() -> Epoch {
    Epoch(1)
}

fn default_alpha() -> u32 {
    Proposal::DEFAULT_ALPHA
}

fn default_system() -> UnresolvedSpec {
    UnresolvedSpec::Ready(SystemSpec::Majority)
}

impl TryFrom<RawProposal> for Proposal {
    type Error = SpecError;

    fn try_from(text: RawProposal) -> Result<Proposal, SpecError> {
        let RawProposal {
            epoch,
            alpha,
            system,
            members,
        } = text;
        let system = system.resolve(&members)?;
        Ok(Proposal {
            epoch,
            alpha,
            system,
            members,
        })
    }
}
