//! `synod keyspace list`.

use anyhow::Result;
use base::space::ByteSize;
use clap::Args;
use client::admin::{AdminClient, calls};
use client::survey::cluster_status::Endpoints;
use client::survey::{placement, verdict};
use control::verdict::{Compliance, KeyspaceVerdict, Reason};
use serde_json::json;
use status::KeyspaceStatus;
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::node_names::NodeNames;
use crate::output::{is_json, print_result};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    admin: Endpoints,
}

impl ListArgs {
    pub(super) fn run(&self) -> Result<()> {
        let all = AdminClient::anonymous(&self.admin).send(&calls::list_keyspaces())?;
        // JSON has the numbers of nodes.
        let names = if is_json() {
            NodeNames::default()
        } else {
            NodeNames::fetch(&self.admin)
        };
        let mut table = Builder::default();
        table.push_record([
            "keyspace",
            "home",
            "led from",
            "leader",
            "quorum system",
            "revision",
            "",
        ]);
        let needs_verdict = all
            .iter()
            .any(|shown| shown.goal.is_some() || shown.leader_lacks_quorum);
        let mut endpoints = self.admin.endpoints.iter().filter(|_| needs_verdict);
        let verdict = endpoints.find_map(|endpoint| verdict::fetch_from(endpoint, self.admin.timeout).ok());
        let mut listed = Vec::new();
        for shown in all {
            let judged = verdict.as_ref().and_then(|verdict| verdict.keyspace(&shown.name));
            let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
            let notes = notes(&shown, judged, &names);
            let mut json = json!(shown);
            json["notes"] = json!(notes);
            listed.push(json);
            table.push_record([
                shown.name,
                known(Some(shown.home).filter(|home| !home.is_empty())),
                known(shown.led_from),
                known(shown.leader.map(|leader| names.by_number(leader))),
                shown.quorum_system,
                shown.revision.to_string(),
                notes.join("; "),
            ]);
        }
        print_result(table.build().with(Style::sharp()), listed);
        Ok(())
    }
}

/// Returns the notes: everything unusual about a keyspace.
fn notes(shown: &KeyspaceStatus, judged: Option<&KeyspaceVerdict>, names: &NodeNames) -> Vec<String> {
    if shown.deleted.is_some() {
        return vec!["deleted".to_owned()];
    }
    let fault = shown.unserved.clone().or_else(|| {
        let full = judged.filter(|judged| judged.reason == Some(Reason::NoSpace));
        let cause = full.and_then(|judged| judged.cause.as_deref()).unwrap_or("no quorum");
        let text = format!("{cause}: see synod status --keyspace {}", shown.name);
        (!shown.has_working_leader()).then_some(text)
    });
    let changes = shown.following.iter().map(|left| format!("membership change: {left}"));
    let blocker = shown.blocker.as_ref().filter(|_| !shown.blocked);
    let restoring = shown.restoring.then(|| match &shown.take_over {
        Some(take_over) => take_over.to_string(),
        None => "being restored or created; if that command was interrupted, run it again".to_owned(),
    });
    let goal = shown.goal.as_ref().map(|goal| {
        let lost: Vec<String> = goal.lost.iter().map(|node| names.by_number(*node)).collect();
        let state = match (&goal.problem, goal.in_force) {
            (Some(_), _) => " (CANNOT BE MET)",
            (None, false) => " (not in force yet)",
            (None, true) if judged.and_then(|judged| judged.goal) == Some(Compliance::Unmet) => " (NOT MET)",
            (None, true) => "",
        };
        let heading = if lost.is_empty() { "" } else { "; LOST nodes: " };
        format!("goal: {goal}{state}{heading}{}", lost.join(", "))
    });
    let usage = shown
        .store_bytes
        .saturating_mul(100)
        .checked_div(shown.quota_bytes)
        .map(|percent| {
            format!(
                "uses {} of {} ({percent} %)",
                ByteSize(shown.store_bytes),
                ByteSize(shown.quota_bytes)
            )
        });
    let client_ca = if shown.client_ca_missing {
        Some("CLOSED on this replica: its own client CA is not loaded".to_owned())
    } else {
        shown.own_client_ca.then(|| "own client CA".to_owned())
    };
    let alarms = shown.alarms.iter().map(|alarm| {
        let rejected = if alarm == status::NO_SPACE { "puts" } else { "requests" };
        format!(
            "ALARM {alarm} rejects {rejected}: see synod status --keyspace {}",
            shown.name
        )
    });
    let reads = shown.read_everywhere.then(|| "local reads".to_owned());
    fault
        .into_iter()
        .chain(alarms)
        .chain(placement::describe(shown))
        .chain(goal)
        .chain(reads)
        .chain(
            shown
                .write_limit
                .map(|writes| format!("at most {writes} writes per second")),
        )
        .chain(usage)
        .chain(client_ca)
        .chain(restoring)
        .chain(shown.handed_back.then(|| "rolled back to etcd".to_owned()))
        .chain(changes)
        .chain(blocker.map(|blocker| blocker.describe(&shown.name)))
        .collect()
}
