//! # Nodes that help themselves
//!
//! With `self_join.role`, a node that starts on an empty disk calls the founders in its settings, with nothing but its certificate. One
//! of them does what `synod member replace` or `add` would, and answers with the content of a join document.
//!
//! ```text
//! applicant ── Question::Admit ─▶ sponsor ── a change of members ─▶ the log of default
//!     ▲                              │
//!     └────── Verdict::Admitted ◀────┘ only if its own change has taken effect (R2)
//! ```
//!
//! So each answer has an incarnation that was made for it, and no two disks ever begin as the same member (A6). An answer that is lost
//! costs one more change. The change goes through every check of the leader, and accepts no risk. Keyspaces follow by themselves (S4).
//!
//! * [`applicant`]: the node that asks
//! * [`sponsor`]: the node that answers
//! * [`promotion`]: a newcomer becomes a voter

pub(crate) mod applicant;
mod promotion;
mod sponsor;

use quorum::{Member, Proposal};
use serde::{Deserialize, Serialize};
use settings::Settings;
use transport::Transport;

use crate::absence::Logs;
use crate::http::Others;
use sponsor::Sponsor;

/// Has a node that runs answer applicants and see to its own promotion, if its settings say so. Needs the runtime.
pub(crate) fn begin(settings: &Settings, logs: &Logs, others: &Others, transport: &Transport) {
    let Some(wish) = &settings.self_join else { return };
    tokio::spawn(Sponsor::new(logs.clone(), others.clone()).run(transport.take_calls()));
    if wish.promotes {
        tokio::spawn(promotion::run(logs.clone(), settings.data_dir.clone()));
    }
}

/// The question of a call, as JSON. Nodes of different builds exchange these.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Question {
    /// From a node that may found the cluster: whether it has done so before.
    HasRun,
    /// For a new identity. All but number, name and region counts only if the node is no member yet.
    Admit(Member),
}

/// The answer of a call, as JSON.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    /// Whether the sponsor knows that the caller has run.
    HasRun(bool),
    /// The first configuration of the log, and the one that has made the caller a member.
    Admitted {
        genesis: Box<Proposal>,
        introduced: Box<Proposal>,
    },
    /// Why not; this node or another may admit it later.
    Later(String),
    /// Why not; an operator must act.
    Never(String),
}
