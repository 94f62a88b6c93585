//! `synod status`: the state of the cluster and of each node.

mod check;
mod learners;
mod node_row;
mod placement;
mod settings_differences;

use std::process::ExitCode;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use base::shell::quote;
use clap::Args;
use client::admin_http::{RequestError, keyspace_of};
use client::findings::{Finding, Survey, Vantage};
use client::survey::availability::Availability;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use client::survey::keyspaces::{self, KeyspaceSummary};
use client::survey::verdict::{VerdictError, fetch, fetch_from};
use control::verdict::Verdict;
use quorum::Configuration;
use quorum::goal::find_improvement;
use quorum::latency::RoundTrips;
use serde_json::{Value, json};
use status::NodeStatus;
use status::settings_comparison::SettingsComparison;
use tabled::Table;
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::advice::Advice;
use crate::node_names::NodeNames;
use crate::output::{exit_code, is_json, print_result};
use learners::PromotionHint;
use node_row::{MemberSummary, NodeRow};

/// Shows the state of the cluster and of each node
///
/// The first line says whether every keyspace works, and which failures all of them can still survive. It counts votes,
/// so a node with a full disk counts as down. If there are keyspaces besides `default`, one line per keyspace follows.
/// The command finds the other members at their configured addresses, and also lists nodes that do not respond.
/// It names the members whose security, backup or compaction settings differ, which does not affect the exit code.
#[derive(Debug, Args)]
#[command(after_help = "\
The JSON output has the status of each given endpoint, and its verdict over all keyspaces. `members` lists every \
member, `settings.differences` the settings in which they differ, `findings` the lines below the first, and `advice` \
the commands that the text recommends. If learners wait, `promotion.command` promotes them.

Examples:
  synod status
  synod status --check
  synod status --endpoints 10.1.0.1:7480,10.2.0.1:7480 -o json

Exit codes: 0 at least one Synod node responded; 1 none did, or --check has failed.")]
pub(super) struct Arguments {
    /// Exits with 0 only if every keyspace is known to work and has no replica that has diverged or lacks its client
    /// CA, or the one other than `default` that is selected
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    admin: KeyspaceEndpoints,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let asked = arguments.admin.fetch_statuses();
    let widened = placement::with_replicas(&arguments.admin, &asked);
    let asked = widened.as_ref().map_or(asked, Endpoints::fetch_statuses);
    let answered = asked.iter().any(|(_, response)| parse_status(response).is_some());
    let timeout = arguments.admin.timeout;
    let mut rows = Vec::from_iter(
        asked
            .iter()
            .map(|(endpoint, response)| NodeRow::new(endpoint, response)),
    );
    // The requests run concurrently, so that their waits for nodes that are down do not add up.
    let (overview, nodes) = std::thread::scope(|scope| {
        let threads = asked.iter().filter(|_| is_json());
        let threads = threads.map(|(endpoint, response)| scope.spawn(move || to_json(endpoint, response, timeout)));
        let threads = Vec::from_iter(threads);
        let overview = overview(&asked, timeout, &mut rows);
        (overview, Vec::from_iter(threads.into_iter().map(join)))
    });
    let errors = describe_endpoint_errors(&asked, answered);
    if is_json() {
        let states = overview.keyspaces.iter().map(|keyspace| &keyspace.state);
        let texts = [&overview.summary].into_iter().chain(states);
        let texts = texts.chain(rows.iter().map(|row| &row.health)).chain(&errors);
        let advice = Advice::find_all(&Vec::from_iter(texts.map(String::as_str)).join("\n"));
        print_result(
            &overview.summary,
            Vec::from_iter(nodes.into_iter().map(|mut node| {
                if node.get("status").is_some() {
                    node["promotion"] = json!(overview.promotion);
                }
                node["members"] = json!(overview.members);
                node["settings"] = json!(overview.settings);
                node["findings"] = json!(overview.findings);
                node["advice"] = json!(advice);
                node
            })),
        );
    } else {
        println!("{}", overview.summary);
        if !overview.keyspaces.is_empty() {
            println!("{}", keyspace_table(overview.keyspaces, &overview.names));
        }
        println!("{}", Table::new(rows).with(Style::sharp()));
        errors.iter().for_each(|error| eprintln!("synod status: {error}"));
    }
    if arguments.check {
        // The nodes outside a keyspace's regions give no status of it, but they judge it.
        let outside = asked.iter().find(|(_, response)| placement::is_outside(response));
        let verdict = (overview.verdict).or_else(|error| fetch_from(outside.ok_or(error)?.0, timeout));
        let name = asked.first().and_then(|(endpoint, _)| keyspace_of(endpoint));
        return exit_code("status", check::check(verdict, name));
    }
    if answered { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Describes each endpoint that has given no status. `answered` says whether another one has.
fn describe_endpoint_errors(asked: &[(&str, Result<String, RequestError>)], answered: bool) -> Vec<String> {
    let errors = asked.iter().filter_map(|(endpoint, response)| match response {
        Err(error) if error.is_placed_elsewhere() && answered => None,
        Err(error) => Some(match error.unavailable_reason() {
            Some(reason) => format!("{endpoint}: {reason}"),
            None => error.to_string(),
        }),
        Ok(_) if parse_status(response).is_none() => {
            Some(format!("{endpoint}: the response is not the status of a Synod node"))
        }
        Ok(_) => None,
    });
    errors.collect()
}

/// Returns the status in a response, or `None` if the request failed or something other than a Synod node responded.
fn parse_status(response: &Result<String, RequestError>) -> Option<NodeStatus> {
    serde_json::from_str(response.as_ref().ok()?).ok()
}

/// Returns the endpoints at which a node has responded, with their statuses.
fn parse_statuses(asked: &[(&str, Result<String, RequestError>)]) -> Vec<(String, NodeStatus)> {
    let responses = asked.iter();
    responses
        .filter_map(|(endpoint, response)| Some(((*endpoint).to_owned(), parse_status(response)?)))
        .collect()
}

/// What the command has found out about the whole cluster.
struct Overview {
    /// The lines above the tables.
    summary: String,
    /// The lines of `summary` after the first.
    findings: Vec<Finding>,
    keyspaces: Vec<KeyspaceSummary>,
    members: Vec<MemberSummary>,
    names: NodeNames,
    verdict: Result<Verdict, VerdictError>,
    settings: Option<SettingsComparison>,
    promotion: Option<PromotionHint>,
}

impl Overview {
    fn unknown(summary: String) -> Overview {
        Overview {
            summary,
            findings: Vec::new(),
            keyspaces: Vec::new(),
            members: Vec::new(),
            names: NodeNames::default(),
            verdict: Err(VerdictError::NoMember),
            settings: None,
            promotion: None,
        }
    }
}

/// Surveys the cluster. Also adds rows for the members that were not among the given endpoints.
fn overview(asked: &[(&str, Result<String, RequestError>)], timeout: Duration, rows: &mut Vec<NodeRow>) -> Overview {
    let nodes = parse_statuses(asked);
    if nodes.is_empty() {
        let mut errors = asked.iter().filter_map(|(_, response)| response.as_ref().err());
        let nothing = if errors.any(|error| error.unavailable_reason().is_some()) {
            "no node that responds is serving, so the state of the cluster is unknown"
        } else {
            "no node responds, so the state of the cluster is unknown"
        };
        return Overview::unknown(nothing.to_owned());
    }
    let named = nodes.len();
    match ClusterStatus::from_statuses(nodes, Vec::new()) {
        Ok(mut live) => {
            live.discover_members(timeout);
            let found = live.nodes[named..].iter();
            rows.extend(found.map(|(endpoint, status)| NodeRow::from_status(endpoint, status)));
            let (verdict, settings) = std::thread::scope(|scope| {
                let settings = scope.spawn(|| settings_differences::fetch(&live, timeout));
                (fetch(&live, timeout), join(settings))
            });
            let shown = verdict
                .as_ref()
                .ok()
                .and_then(|verdict| match keyspace_of(&live.nodes[0].0) {
                    Some(name) => verdict.only(name),
                    None => Some(verdict.clone()),
                });
            let now = Availability::new(&live, shown);
            node_row::complete(rows, &live, &now);
            let members = node_row::list_members(rows, &live);
            let keyspaces = keyspaces::summarize_all(&live, verdict.as_ref().ok(), timeout);
            let promotion = PromotionHint::find(&live);
            let survey = Survey {
                live: &live,
                now: &now,
                verdict: verdict.as_ref(),
                keyspaces: &keyspaces,
                settings: settings.as_ref(),
                vantage: Vantage::Command,
            };
            let mut findings = survey.findings();
            let hints = promotion
                .iter()
                .map(ToString::to_string)
                .chain(quorum_hint(&live, &now));
            findings.extend(hints.map(|hint| Finding::note("Hints.", format!("hint: {hint}"))));
            let headline = survey.headline(&findings).text;
            Overview {
                summary: (findings.iter()).fold(headline, |text, finding| text + "\n" + &finding.text),
                findings,
                keyspaces,
                names: NodeNames::of(live.most_current()),
                members,
                verdict,
                settings,
                promotion,
            }
        }
        Err(error) => Overview::unknown(error.to_string()),
    }
}

/// Returns a hint if another quorum system would commit as fast and survive more. It is left out during
/// failures and changes, which matter more, and under a survival goal, which applying a system would end.
fn quorum_hint(live: &ClusterStatus, now: &Availability) -> Option<String> {
    let is_settled = |leader: &&NodeStatus| leader.configurations.len() == 1 && now.unavailable().is_empty();
    let leader = live.leader().filter(is_settled).filter(|leader| leader.goal.is_none());
    let better = leader.and_then(|leader| describe_improvement(live.newest(), &leader.region, &live.round_trips()));
    let keyspace = keyspace_of(&live.nodes[0].0).map_or(String::new(), |name| format!(" --keyspace {name}"));
    better.map(|text| text.replacen(" --dry-run", &format!("{keyspace} --dry-run"), 1))
}

fn describe_improvement(present: &Configuration, home: &str, round_trips: &RoundTrips) -> Option<String> {
    let better = find_improvement(present, home, round_trips)?;
    Some(format!(
        "other quorums commit as fast in {home}, and also survive the loss of {}; compare them with \
         `synod quorum apply --dry-run --system {}`",
        better.example.join(" and "),
        quote(better.configuration.spec().to_string())
    ))
}

fn keyspace_table(keyspaces: Vec<KeyspaceSummary>, names: &NodeNames) -> Table {
    let known = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let mut table = Builder::default();
    table.push_record([
        "keyspace",
        "home",
        "leader",
        "led from",
        "writes/s",
        "state",
        "survives losing",
        "loses writes with",
    ]);
    for line in keyspaces {
        let (leader, region) = line.leader.unwrap_or_default();
        let writes = line.writes_per_second.map(|writes| format!("{writes:.1}"));
        let fatal = if line.commits_in_one_region {
            region.clone()
        } else {
            String::new()
        };
        let cells = [
            line.name,
            line.home,
            names.by_name(&leader),
            region,
            writes.unwrap_or_default(),
            line.state,
            line.survives,
            fatal,
        ];
        table.push_record(cells.map(known));
    }
    let mut table = table.build();
    table.with(Style::sharp());
    table
}

/// Returns a node's complete status as JSON, together with its endpoint. The verdict may be null.
fn to_json(endpoint: &str, response: &Result<String, RequestError>, timeout: Duration) -> Value {
    let error = match response.as_deref().map(serde_json::from_str::<Value>) {
        Ok(Ok(status)) => {
            let verdict = fetch_from(endpoint, timeout).ok();
            return json!({ "endpoint": endpoint, "status": status, "verdict": verdict });
        }
        Ok(Err(error)) => format!("the response is not JSON: {error}"),
        Err(error) => error.to_string(),
    };
    json!({ "endpoint": endpoint, "error": error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_that_survives_more_is_suggested() {
        let describe = |system: &str| {
            let mut text = format!("system = \"{system}\"\n");
            for (node, region) in (1..).zip(["us", "us", "eu", "eu", "ap"]) {
                text += &format!(
                    "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
                );
            }
            describe_improvement(&toml::from_str(&text).expect("safe"), "us", &RoundTrips::default())
        };
        let expected = "other quorums commit as fast in us, and also survive the loss of n3 and n4; compare them with \
                        `synod quorum apply --dry-run --system 'weighted 4/4 of (1=2, 2=2, 3, 4, 5)'`";
        assert_eq!(describe("counts 4/2").as_deref(), Some(expected));
        assert_eq!(describe("majority"), None);
    }

    #[test]
    fn another_server_does_not_count_as_a_node() {
        assert!(parse_status(&Ok("{}".to_owned())).is_none());
    }
}
