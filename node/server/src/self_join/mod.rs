//! # Self-join: a node with an empty disk gets its identity from the cluster
//!
//! With `self_join.role`, a node that starts on an empty disk [calls](crate::calls) its [seeds](crate::seeds),
//! authenticated only by its certificate. One of them does what `synod member replace` or `add` would do, and
//! responds with the content of a join document.
//!
//! ```text
//! joining node ───── calls::Admit ────▶ join handler ── membership change ─▶ the log of default
//!     ▲                                      │
//!     └────── CallResponse::Admitted ◀───────┘ only if its own change has taken effect (R2)
//! ```
//!
//! So each response carries an incarnation that was created only for that response, and no two disks ever start as the
//! same member (A6). If a response is lost, the retry makes another membership change. Each change goes through all of
//! the leader's checks, with no risk waived. Keyspaces update their members automatically (S4).
//!
//! [`control::join`] decides about admission and promotion, and this module executes those decisions.
//!
//! * [`joiner`]: the node that requests an identity
//! * [`bootstrap`]: whether an initial member with an empty disk and `--bootstrap` has run before
//! * [`join_handler`]: the node that handles the request
//! * [`promotion`]: a new member becomes a voter
//! * [`marker`]: whether that member has been a voter before
//! * [`used_document`]: whether a join document has been used before (A14), also without self-join

mod bootstrap;
mod change;
mod join_handler;
pub(crate) mod joiner;
mod marker;
mod promotion;
mod used_document;

use std::sync::Arc;

use control::join::target_role;
use paxos::MemberId;
use quorum::Epoch;
use settings::Settings;
use tokio::sync::watch;

use crate::cluster_logs::ClusterLogs;
use crate::directory::OtherKeyspaces;
pub(crate) use change::record_change;
pub(crate) use join_handler::JoinHandler;
pub(crate) use marker::report_votes;

/// If self-join is enabled, starts the task that promotes this node to a voter, and returns the handler for other
/// nodes' join requests. Must be called within the tokio runtime.
pub(crate) fn start(settings: &Settings, logs: &ClusterLogs, others: &OtherKeyspaces) -> Option<Arc<JoinHandler>> {
    tokio::spawn(marker::record_history(logs.clone()));

    let promotes = settings.self_join.as_ref()?.promotes;
    if let Some(member) = settings.member() {
        let me = MemberId::of(member);
        let data_dir = &settings.data_dir;
        // This runs with any `self_join.role`, because that setting may change after a demotion.
        let (progress, checked) = watch::channel(Epoch(0));
        tokio::spawn(marker::maintain(logs.clone(), data_dir.clone(), me, progress));
        if promotes {
            let role = target_role(&settings.genesis, member.node);
            tokio::spawn(promotion::run(logs.clone(), data_dir.clone(), me, role, checked));
        }
    }
    let join_handler = Arc::new(JoinHandler::new(logs.clone(), others.clone()));
    tokio::spawn(join_handler.clone().watch_members());
    Some(join_handler)
}
