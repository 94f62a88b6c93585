//! # Self-join: a node with an empty disk gets its identity from the cluster
//!
//! With `self_join.role`, a node that starts on an empty disk [calls](crate::calls) the initial members in its settings, with nothing but its
//! certificate. One of them does what `synod member replace` or `add` would, and answers with the content of a join document.
//!
//! ```text
//! applicant ── Question::Admit ─▶ sponsor ── a change of members ─▶ the log of default
//!     ▲                              │
//!     └────── Answer::Admitted ◀─────┘ only if its own change has taken effect (R2)
//! ```
//!
//! So each answer has an incarnation that was made for it, and no two disks ever begin as the same member (A6). An answer that is lost
//! costs one more change. The change goes through every check of the leader, and accepts no risk. Keyspaces follow by themselves (S4).
//!
//! The applicant may die at any step and never come back. So no step is taken unless every log can commit and elect without it (V7).
//!
//! * [`applicant`]: the node that asks
//! * [`bootstrap`]: whether an initial member with an empty disk has run before
//! * [`sponsor`]: the node that answers
//! * [`promotion`]: a new member becomes a voter

pub(crate) mod applicant;
mod bootstrap;
mod promotion;
mod sponsor;

use std::sync::Arc;

use settings::Settings;

use crate::absence::Logs;
use crate::http::Others;
pub(crate) use sponsor::Sponsor;

/// Starts the promotion of this node, and returns the sponsor for applicants, if the settings enable self-join. Needs the runtime.
pub(crate) fn begin(settings: &Settings, logs: &Logs, others: &Others) -> Option<Arc<Sponsor>> {
    if settings.self_join.as_ref()?.promotes {
        tokio::spawn(promotion::run(
            logs.clone(),
            settings.data_dir.clone(),
            promotion::target_role(settings),
        ));
    }
    let sponsor = Arc::new(Sponsor::new(logs.clone(), others.clone()));
    tokio::spawn(sponsor.clone().watch_members());
    Some(sponsor)
}
