//! Reports the quorum systems that a finished change has left, and the failures that they survive.

use std::fmt::Display;
use std::thread;

use client::admin::{AdminClient, calls};
use client::admin_http::{in_keyspace, keyspace_of};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::assessment::Assessment;
use control::fatal_failures::{Effect, fatal_units};
use control::verdict::{Tolerance, ToleranceCache};
use quorum::resilience::{FailureDomain, FailureUnit};
use quorum::{Configuration, Phase, QuorumSystem};
use serde::Serialize;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;

use crate::output::is_json;

/// How many keyspaces are queried at the same time.
const MAX_CONCURRENT_QUERIES: usize = 8;

/// What a keyspace has after a change.
#[derive(Debug, PartialEq)]
struct Outcome {
    system: String,
    voters: usize,
    /// The failures that it survives with all voters up; `None` if there are too many combinations to count.
    tolerance: Option<Tolerance>,
    /// M17: the nodes, zones and regions whose loss alone stops it.
    stops_without: Vec<String>,
    /// Those whose loss can lose acknowledged writes.
    loses_writes_with: Vec<String>,
}

/// Returns whether a change affects the quorums, or the failures that they survive.
pub(super) fn changes_quorums(before: &Configuration, after: &Configuration) -> bool {
    let voters = |configuration: &Configuration| {
        let voters = configuration.members().iter().filter(|member| member.role.votes());
        Vec::from_iter(voters.map(|it| (it.node, it.role, it.region.clone(), it.zone.clone())))
    };
    before.spec() != after.spec() || voters(before) != voters(after)
}

/// Prints what the keyspace at `nodes` and the `following` ones have now.
pub(super) fn print(nodes: &Endpoints, following: &[String]) {
    let addressed = nodes.endpoints.first().and_then(|endpoint| keyspace_of(endpoint));
    let mut names = vec![addressed.unwrap_or(DEFAULT).to_owned()];
    names.extend_from_slice(following);
    print_keyspaces(nodes, &names);
}

/// Prints what these keyspaces have now.
pub(crate) fn print_keyspaces(nodes: &Endpoints, keyspaces: &[String]) {
    // Programs read the last step of the JSON output, such as `may_switch_off`.
    if !is_json() {
        Outcomes::fetch(nodes, keyspaces).print();
    }
}

/// The newest configurations of some keyspaces, with their names.
#[derive(Default)]
pub(crate) struct Outcomes(Vec<(String, Configuration)>);

impl Outcomes {
    /// Queries all keyspaces that are not deleted, for a command that cannot tell which ones have changed.
    pub(crate) fn fetch_all(nodes: &Endpoints, client: &mut AdminClient) -> Outcomes {
        match client.send(&calls::list_keyspaces()) {
            Ok(listed) => {
                let others = listed
                    .into_iter()
                    .filter(|it| it.deleted.is_none() && it.name != DEFAULT);
                let names = [DEFAULT.to_owned()].into_iter().chain(others.map(|it| it.name));
                Outcomes::fetch(nodes, &Vec::from_iter(names))
            }
            Err(error) => Outcomes::unknown(&error),
        }
    }

    /// Queries these keyspaces. The change has succeeded already, so one that does not respond causes only a warning.
    pub(crate) fn fetch(nodes: &Endpoints, keyspaces: &[String]) -> Outcomes {
        let live = match ClusterStatus::fetch(nodes) {
            Ok(live) => live,
            Err(error) => return Outcomes::unknown(&error),
        };

        let addressed = keyspace_of(&live.nodes[0].0).unwrap_or(DEFAULT);
        let (own, others): (Vec<&String>, Vec<&String>) = keyspaces.iter().partition(|name| *name == addressed);
        let mut configurations = Vec::from_iter(own.into_iter().map(|name| (name.clone(), live.newest().clone())));
        for names in others.chunks(MAX_CONCURRENT_QUERIES) {
            thread::scope(|scope| {
                let queries = names
                    .iter()
                    .map(|name| scope.spawn(|| fetch_newest(&live, nodes, name)));
                for (&name, query) in names.iter().zip(Vec::from_iter(queries)) {
                    match query.join().ok().flatten() {
                        Some(configuration) => configurations.push((name.clone(), configuration)),
                        None => eprintln!("warning: no replica of the keyspace {name} has reported its quorum system"),
                    }
                }
            });
        }
        Outcomes(configurations)
    }

    fn unknown(error: &dyn Display) -> Outcomes {
        eprintln!("warning: the change is complete, but its result is not shown: {error}");
        Outcomes::default()
    }

    /// Prints the closing lines, unless the output is JSON.
    pub(crate) fn print(&self) {
        if is_json() {
            return;
        }

        let configurations = self.0.iter().map(|(name, it)| (name.as_str(), it.clone()));
        for (outcome, names) in group(&Vec::from_iter(configurations)) {
            base::println!("{}", outcome.describe(&names));
        }
    }

    /// Returns `result` as JSON, with the risks that the keyspaces have in the field `warnings`.
    pub(crate) fn add_warnings(&self, result: impl Serialize) -> Value {
        let mut assessment = Assessment::default();
        for (name, configuration) in &self.0 {
            assessment.warn_of_present_risks(name, configuration);
        }

        let mut result = json!(result);
        // If no keyspace has responded, the node's prediction is the best answer.
        if !self.0.is_empty() || result["warnings"].is_null() {
            result["warnings"] = json!(assessment.report(DEFAULT).warnings);
        }
        result
    }
}

/// Returns the newest configuration of a keyspace. Only the nodes in `live` are queried, because others may time out.
fn fetch_newest(live: &ClusterStatus, nodes: &Endpoints, name: &str) -> Option<Configuration> {
    let endpoints = live.nodes.iter().filter_map(|(node, _)| in_keyspace(node, name).ok());
    let replicas = Endpoints {
        endpoints: endpoints.collect(),
        ..nodes.clone()
    };
    Some(ClusterStatus::fetch(&replicas).ok()?.newest().clone())
}

/// Returns each distinct outcome with the names of its keyspaces.
fn group<'a>(configurations: &[(&'a str, Configuration)]) -> Vec<(Outcome, Vec<&'a str>)> {
    let mut tolerances = ToleranceCache::default();
    let mut groups: Vec<(Outcome, Vec<&str>)> = Vec::new();
    for (name, configuration) in configurations {
        let outcome = Outcome {
            system: configuration.spec().to_string(),
            voters: configuration.universe().len(),
            tolerance: tolerances.with_all_voters(configuration),
            stops_without: name_fatal_units(configuration, &Phase::BOTH.map(Effect::Stops)),
            loses_writes_with: name_fatal_units(configuration, &[Effect::LosesWrites]),
        };
        match groups.iter_mut().find(|(known, _)| *known == outcome) {
            Some((_, names)) => names.push(name),
            None => groups.push((outcome, vec![name])),
        }
    }
    groups
}

/// Names the units whose loss has one of the `effects`, except those that contain a smaller unit with such an effect.
/// A zone that is a whole region is named as the region.
fn name_fatal_units(configuration: &Configuration, effects: &[Effect]) -> Vec<String> {
    let mut found: Vec<(FailureDomain, FailureUnit)> = Vec::new();
    for domain in FailureDomain::ALL {
        for unit in effects
            .iter()
            .flat_map(|effect| fatal_units(configuration, domain, *effect))
        {
            let is_same_zone = |(smaller, known): &&mut (FailureDomain, FailureUnit)| {
                *smaller == FailureDomain::Zone && known.members == unit.members
            };
            if let Some(zone) = found.iter_mut().find(is_same_zone) {
                *zone = (domain, unit);
            } else if found.iter().all(|(_, known)| known.members.is_disjoint(unit.members)) {
                found.push((domain, unit));
            }
        }
    }
    Vec::from_iter(found.iter().map(|(domain, unit)| format!("{domain} {}", unit.name)))
}

impl Outcome {
    fn describe(&self, keyspaces: &[&str]) -> String {
        let verb = if keyspaces.len() == 1 { "has" } else { "have" };
        let plural = if self.voters == 1 { "" } else { "s" };
        let Outcome { system, voters, .. } = self;
        let mut text = format!("{} now {verb} {system} on {voters} voter{plural}", keyspaces.join(", "));
        if let Some(tolerance) = self.tolerance {
            text += &format!(", which {}", describe_tolerance(tolerance));
        }

        for (consequence, units) in [
            ("stops without", &self.stops_without),
            ("can lose acknowledged writes with", &self.loses_writes_with),
        ] {
            if !units.is_empty() {
                text += &format!("\n  it {consequence} {}", units.join(" or "));
            }
        }
        text
    }
}

fn describe_tolerance(tolerance: Tolerance) -> String {
    let mut survived = Vec::new();
    for domain in FailureDomain::ALL {
        match tolerance.of(domain) {
            0 if survived.is_empty() => return format!("the loss of one {domain} can stop"),
            0 => {
                let survived = survived.join(" or ");
                return format!("survives the loss of any {survived}, but not of every {domain}");
            }
            1 => survived.push(format!("1 {domain}")),
            count => survived.push(format!("{count} {domain}s")),
        }
    }
    format!("survives the loss of any {}", survived.join(" or "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::testing::cluster;

    const SIX: &str = "us:a eu:a ap:a us:b eu:b ap:b";

    #[test]
    fn keyspaces_with_the_same_outcome_share_a_line() {
        let configurations = [
            ("default", cluster("majority", SIX)),
            ("orders", cluster("counts 5/2", SIX)),
            ("users", cluster("majority", SIX)),
            ("mail", cluster("majority", "us eu?")),
        ];
        let groups = group(&configurations);
        assert_eq!(
            Vec::from_iter(groups.iter().map(|(outcome, names)| outcome.describe(names))),
            [
                "default, users now have majority on 6 voters, which survives the loss of any 2 nodes or 2 zones or \
                 1 region",
                "orders now has counts 5/2 on 6 voters, which survives the loss of any 1 node or 1 zone, but not of \
                 every region\n  it stops without region us or region eu or region ap\
                 \n  it can lose acknowledged writes with region us or region eu or region ap",
                "mail now has majority on 1 voter, which the loss of one node can stop\n  it stops without node n1\
                 \n  it can lose acknowledged writes with node n1",
            ]
        );
    }

    #[test]
    fn only_voters_and_the_system_change_the_quorums() {
        let before = cluster("majority", "us eu ap");
        for (system, places, expected) in [
            ("majority", "us eu ap us?", false),
            ("majority", "us eu ap us", true),
            ("majority", "us eu eu", true),
            ("counts 2/2", "us eu ap", true),
        ] {
            assert_eq!(changes_quorums(&before, &cluster(system, places)), expected, "{places}");
        }
    }
}
