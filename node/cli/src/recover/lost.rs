//! `synod recover --lost`: sends the request, and explains the verdicts.

use std::process::ExitCode;

use admin_api::recovery::{RecoverRequest, RecoverResponse, RecoveredKeyspace};
use base::shell::option;
use client::admin::{AdminClient, calls};
use client::survey::cluster_status::Endpoints;
use control::recovery::{RecoveryError, RecoveryRisk};
use serde_json::json;
use settings::keyspace::DEFAULT;
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::change::outcome::Outcomes;
use crate::node_names::NodeNames;
use crate::output::{fail, print_assessed_result};

pub(super) fn run(mut client: AdminClient, nodes: &Endpoints, request: &RecoverRequest) -> ExitCode {
    let response = match client.send(&calls::recover(request)) {
        Ok(response) => response,
        Err(error) => return fail("recover", error),
    };
    let lines = [
        vec![table(&response, &NodeNames::fetch(nodes)), String::new()],
        consequences(&response),
        predicted_risks(request, &response),
        next_steps(request, &response),
    ];
    let outcomes = if !request.dry_run && response.id.is_some() {
        let running = response.keyspaces.iter().filter(|keyspace| {
            !keyspace.deleted && keyspace.problem.is_none() && keyspace.verdict.risk() != Some(RecoveryRisk::NoQuorum)
        });
        Outcomes::fetch(nodes, &Vec::from_iter(running.map(|keyspace| keyspace.name.clone())))
    } else {
        Outcomes::default()
    };
    let text = lines.concat().join("\n");
    if request.dry_run {
        let is_accepted = response.risks.iter().all(|risk| request.accept.contains(risk));
        let rejection = (!is_accepted).then(|| RecoveryError::UnacceptedRisks(response.risks.clone()));
        let mut json = json!(response);
        json["error"] = json!(rejection.as_ref().map(ToString::to_string));
        print_assessed_result(&text, json);
        return rejection.map_or(ExitCode::SUCCESS, |error| fail("recover", error));
    }
    print_assessed_result(&text, outcomes.add_warnings(&response));
    outcomes.print_text();

    let mut code = ExitCode::SUCCESS;
    for keyspace in &response.keyspaces {
        if let Some(problem) = &keyspace.problem {
            eprintln!(
                "synod recover: {} does not commit yet: {problem}. Check `synod status`, and repeat the command",
                keyspace.name
            );
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn table(response: &RecoverResponse, names: &NodeNames) -> String {
    let mut table = Builder::default();
    table.push_record(["KEYSPACE", "RESULT", "VOTERS", "TOLERATED FAILURES"]);
    for keyspace in &response.keyspaces {
        table.push_record([
            format!("{}{}", keyspace.name, if keyspace.deleted { " (deleted)" } else { "" }),
            keyspace.verdict.to_string(),
            Vec::from_iter(keyspace.voters.iter().map(|name| names.by_name(name))).join(", "),
            keyspace
                .tolerated_failures
                .map_or(String::new(), |count| count.to_string()),
        ]);
    }
    table.build().with(Style::blank()).to_string()
}

fn consequences(response: &RecoverResponse) -> Vec<String> {
    let taking = |risk| {
        response
            .keyspaces
            .iter()
            .filter(move |keyspace| keyspace.verdict.risk() == Some(risk))
    };
    let mut lines = Vec::new();
    if taking(RecoveryRisk::LostWrites).any(|keyspace| keyspace.from_earlier_recovery) {
        lines.push(
            "The results include the possible loss of an earlier recovery, until its nodes rejoin or are removed.",
        );
    }
    if taking(RecoveryRisk::LostWrites).next().is_some() {
        lines.push("Where writes may be lost, revisions jump by at least a billion, and watchers must list again. Review the users of those keyspaces.");
        lines.push("If the lost nodes are only partitioned, they may still acknowledge writes. Stop them, or cut off their clients.");
    }
    if taking(RecoveryRisk::LostWrites).any(|keyspace| keyspace.name == DEFAULT) {
        lines.push("Recent changes of the cluster may be lost too. Review: synod token list; synod member revoked; synod keyspace list");
    }
    if response.unconfirmed {
        lines.push(
            "WARNING: no survivor responds at its recorded address. A lost node that returns is fenced only if it \
             reaches one at the address that it knows. See docs/reference/behaviour/recovery.md#fencing",
        );
    }
    let mut lines = Vec::from_iter(lines.into_iter().map(str::to_owned));
    let (resuming, stopped): (Vec<_>, Vec<_>) = taking(RecoveryRisk::NoQuorum).partition(|keyspace| keyspace.resumes);
    if !stopped.is_empty() {
        lines.push(format!(
            "A keyspace without a replica must be deleted and restored, from a backup or from `synod recover \
             --inspect`: {}.",
            join_names(&stopped)
        ));
    }
    if !resuming.is_empty() {
        lines.push(format!(
            "A keyspace without a replica resumes when its nodes return: {}. Otherwise delete it, and restore it \
             from a backup.",
            join_names(&resuming)
        ));
    }
    let full = response.full_disks.iter().map(|name| {
        format!(
            "WARNING: the disk of {name} is (nearly) full. Keyspaces that need it may accept only reads and deletions."
        )
    });
    lines.into_iter().chain(full).collect()
}

/// M17: names the risks that a recovery would leave. A real one ends with what the keyspaces have instead.
fn predicted_risks(request: &RecoverRequest, response: &RecoverResponse) -> Vec<String> {
    if !request.dry_run || !response.changed {
        return Vec::new();
    }

    let mut lines = Vec::new();
    for warning in &response.warnings {
        let keyspaces = warning.keyspaces.join(", ");
        lines.push(format!("Afterwards, in {keyspaces}: {}.", warning.reason));
    }
    lines
}

fn join_names(keyspaces: &[&RecoveredKeyspace]) -> String {
    Vec::from_iter(keyspaces.iter().map(|keyspace| keyspace.name.as_str())).join(", ")
}

fn next_steps(request: &RecoverRequest, response: &RecoverResponse) -> Vec<String> {
    let (selectors, names) = (request.lost.join(","), response.lost.join(", "));
    // Only removed nodes are lost, and those can neither rejoin nor be removed.
    let is_removed = response.lost.is_empty();
    let names = if is_removed { selectors.clone() } else { names };
    match (&response.id, response.changed) {
        (_, false) if is_removed => vec!["No keyspace needs a recovery, so nothing was changed.".to_owned()],
        (Some(id), true) if is_removed => vec![format!("Recovery {id} is complete. Do not start {names} again.")],
        (None, false) => vec![format!(
            "No keyspace needs a recovery, so nothing was changed. Start {names} again, or use `synod member remove`."
        )],
        (None, true) => {
            let risks = String::from_iter(
                response
                    .risks
                    .iter()
                    .map(|risk| format!(" --accept-risk {}", risk.name())),
            );
            vec![
                format!(
                    "These results do not hold if {names} have gone on without the others, in a recovery of their own."
                ),
                format!("This dry run has changed nothing. To go on without {names}, on one side of a partition only:"),
                format!(
                    "  synod recover {option} --yes{risks}",
                    option = option("--lost", &selectors)
                ),
            ]
        }
        (Some(id), false) if !response.not_fenced.is_empty() => {
            let fenced = response.lost.iter().filter(|name| !response.not_fenced.contains(name));
            let fenced = Vec::from_iter(fenced.map(String::as_str)).join(",");
            let mut lines = vec![
                format!("No keyspace needs another recovery after {id}, so nothing was changed."),
                format!(
                    "These nodes are not fenced: {}. Start them again, or use `synod member remove`.",
                    response.not_fenced.join(", ")
                ),
            ];
            if !fenced.is_empty() {
                lines.push(format!(
                    "When the others run again: synod recover --rejoin {fenced} --yes"
                ));
            }
            lines
        }
        (Some(id), changed) => vec![
            if changed {
                format!("Recovery {id} has fenced {names}.")
            } else {
                format!("Nothing was changed: recovery {id} is complete.")
            },
            format!(
                "When those nodes run again: synod recover {option} --yes",
                option = option("--rejoin", &selectors)
            ),
            "If they never will, remove them with `synod member remove`, and add others.".to_owned(),
        ],
    }
}
