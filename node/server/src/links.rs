//! Converts the transport's table of links for the control plane and for `GET /v1/links`.

use control::links::LinkReport;
use quorum::NodeId;
use serde::Serialize;
use transport::{DetourMode, Link, LinkState};

/// One direction of a link, as `from` has reported it.
#[derive(Serialize)]
pub(crate) struct LinkStatus {
    from: NodeId,
    to: NodeId,
    state: &'static str,
    via: Option<NodeId>,
    age_ms: u128,
    report_age_ms: u128,
    round_trip_ms: Option<f64>,
}

impl From<&Link> for LinkStatus {
    fn from(link: &Link) -> LinkStatus {
        LinkStatus {
            from: link.from,
            to: link.to,
            state: match link.state {
                LinkState::Direct => "direct",
                LinkState::Detour(_) => "detour",
                LinkState::Down => "down",
            },
            via: forwarder(link),
            age_ms: link.age.as_millis(),
            report_age_ms: link.report_age.as_millis(),
            round_trip_ms: link.round_trip.map(|time| time.as_secs_f64() * 1000.0),
        }
    }
}

pub(crate) fn to_reports(links: &[Link]) -> Vec<LinkReport> {
    let reports = links.iter().map(|link| LinkReport {
        from: link.from,
        to: link.to,
        is_direct: link.state == LinkState::Direct,
        via: forwarder(link),
        age: link.age,
        report_age: link.report_age,
        forwards: link.detours != DetourMode::Off,
        allows_any_forwarder: link.detours == DetourMode::Anywhere,
    });
    reports.collect()
}

fn forwarder(link: &Link) -> Option<NodeId> {
    match link.state {
        LinkState::Detour(via) => Some(via),
        LinkState::Direct | LinkState::Down => None,
    }
}
