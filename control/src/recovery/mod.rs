//! Recovers the logs whose quorums were lost with some nodes, and decides whether acknowledged writes can be lost.
//!
//! The survivors stop such a log, merge their votes, and append an ordinary change to a majority of themselves, as
//! already chosen. The log stays valid under R1 and R2, so the core has no special case. The lost nodes remain members,
//! as learners, until they rejoin or are removed.
//!
//! | module | content |
//! |---|---|
//! | `evidence` | which disks may be merged, and which support a verdict (R19); also used offline |
//! | `merge`, `slot`, `history` | the verdict, and the value and configuration of each slot (R11, R12); also used offline |
//! | `report` | what a survivor tells about its replicas |
//! | `plan`, `installation` | the entries that each replica of one log must write (R20) |
//! | `survey` | the reports of all survivors, and what follows for each log (R15, R17, R18) |
//! | `coordinator` | the rounds of one attempt (R13, R16) |
//! | `participant`, `record` | a survivor's state, and the fence (R13, R14) |
//! | `abandonment` | the recoveries that a node ignores (R14, R22) |
//! | `confirmation`, `proof` | the evidence with which any member fences, and its refutation (R23, R24) |
//! | `missing_replicas` | the keyspaces that must be restored |
//! | `members` | the configurations without the lost nodes, and with their new disks |
//! | `space` | whether the survivors have the disk space to finish |
//! | `changes`, `rejoin`, `progress` | what a recovery has changed, and how a rejoin undoes that (R21) |
//! | `error`, `encoded` | errors, and the serialization of the core's types |

mod abandonment;
mod changes;
mod confirmation;
mod coordinator;
mod encoded;
mod error;
mod evidence;
mod history;
mod installation;
mod members;
mod merge;
mod missing_replicas;
mod participant;
mod plan;
mod progress;
mod proof;
mod record;
mod rejoin;
mod report;
mod slot;
mod space;
mod survey;
#[cfg(test)]
mod tests;

pub use abandonment::{RecordRecipient, RecordSource};
pub use changes::LogChanges;
pub use confirmation::Confirmations;
pub use coordinator::{Coordinator, RecoveryOrder, RecoveryOutcome, Request, Step};
pub use error::{RecoveryError, SupersededError};
pub use evidence::{DiskDefect, DiskRecord, Lineage, MixedLineageError, Survivor};
pub use history::ConfigurationHistory;
pub use installation::{Installation, SlotSource};
pub use members::{demote_lost, follow_demotions, readmit};
pub use merge::{LogMerge, LossVerdict};
pub use missing_replicas::{lacks_replicas, restore_advice};
pub use participant::{Participant, PeerRecordEffect};
pub use progress::{LogProgress, RejoinProgress};
pub use proof::{ProofVerdict, RecoveryProof, RefutedRecoveries, SurvivorResponse};
pub use record::{KeyspaceLabel, KeyspaceVerdict, LogRecord, LostNode, RecoveryPhase, RecoveryRecord, RecoveryRisk};
pub use rejoin::{RejoinStep, RejoinView};
pub use report::{NodeReport, ProbeResponse, ReplicaSummary};
pub use slot::{ContradictionError, SlotOutcome};
pub use space::{SpaceCheck, SurvivorSpace};
pub use survey::KeyspaceOutcome;
