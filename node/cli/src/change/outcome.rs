//! Reports the quorum systems that a finished change has left, and the failures that they survive: with all voters up,
//! and now.

use std::fmt::Display;
use std::thread;

use client::admin::{AdminClient, calls};
use client::admin_http::{in_keyspace, keyspace_of};
use client::survey::availability::Availability;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::assessment::Assessment;
use control::fatal_failures::{Effect, fatal_units};
use control::verdict::{State, Tolerance, ToleranceCache};
use quorum::resilience::{FailureDomain, FailureUnit};
use quorum::{Configuration, Phase, QuorumSystem};
use serde::Serialize;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;

use crate::output::{is_json, print_step_with};

/// How many keyspaces are queried at the same time.
const MAX_CONCURRENT_QUERIES: usize = 8;

/// What a keyspace has after a change.
#[derive(Debug, PartialEq, Serialize)]
struct Outcome {
    system: String,
    voters: usize,
    /// The failures that it survives with all voters up; `None` if there are too many combinations to count.
    tolerance: Option<Tolerance>,
    /// M17: the nodes, zones and regions whose loss alone stops it.
    stops_without: Vec<String>,
    /// Those whose loss can lose acknowledged writes.
    loses_writes_with: Vec<String>,
    now: PresentState,
}

/// M20: what a keyspace survives with the voters and links that work now.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct PresentState {
    state: State,
    /// The names of the voters that are down or do not vote.
    down: Vec<String>,
    /// The further failures that it survives; `None` if it does not work, or has too many quorums to count.
    tolerance: Option<Tolerance>,
}

/// What the replicas of a keyspace report.
struct PolledKeyspace {
    name: String,
    configuration: Configuration,
    now: PresentState,
}

/// Returns whether a change affects the quorums, or the failures that they survive.
pub(super) fn changes_quorums(before: &Configuration, after: &Configuration) -> bool {
    let voters = |configuration: &Configuration| {
        let voters = configuration.members().iter().filter(|member| member.role.votes());
        Vec::from_iter(voters.map(|it| (it.node, it.incarnation, it.role, it.region.clone(), it.zone.clone())))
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
    Outcomes::fetch(nodes, keyspaces).print();
}

/// The present state of some keyspaces.
#[derive(Default)]
pub(crate) struct Outcomes(Vec<PolledKeyspace>);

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
        let mut polled = Vec::from_iter(own.into_iter().map(|name| PolledKeyspace::new(name, &live)));
        for names in others.chunks(MAX_CONCURRENT_QUERIES) {
            thread::scope(|scope| {
                let queries = names
                    .iter()
                    .map(|name| scope.spawn(|| fetch_keyspace(&live, nodes, name)));
                for (&name, query) in names.iter().zip(Vec::from_iter(queries)) {
                    match query.join().ok().flatten() {
                        Some(keyspace) => polled.push(keyspace),
                        None => eprintln!("warning: no replica of the keyspace {name} has reported its quorum system"),
                    }
                }
            });
        }
        Outcomes(polled)
    }

    fn unknown(error: &dyn Display) -> Outcomes {
        eprintln!("warning: the change is complete, but its result is not shown: {error}");
        Outcomes::default()
    }

    /// Prints one step `outcome` for each group of keyspaces that have the same.
    pub(crate) fn print(&self) {
        for (outcome, names) in group(&self.0) {
            print_step_with("outcome", &outcome.describe(&names), outcome.to_json(&names));
        }
    }

    /// Prints the closing lines of a command whose JSON is one document, which [`Outcomes::add_warnings`] completes.
    pub(crate) fn print_text(&self) {
        if !is_json() {
            self.print();
        }
    }

    /// Returns `result` as JSON, with the field `outcomes`, and with the risks of the keyspaces in `warnings`.
    pub(crate) fn add_warnings(&self, result: impl Serialize) -> Value {
        let mut assessment = Assessment::default();
        for keyspace in &self.0 {
            assessment.warn_of_present_risks(&keyspace.name, &keyspace.configuration);
        }

        let mut result = json!(result);
        // If no keyspace has responded, the node's prediction is the best answer.
        if !self.0.is_empty() || result["warnings"].is_null() {
            result["warnings"] = json!(assessment.report(DEFAULT).warnings);
        }
        result["outcomes"] = Value::from_iter(group(&self.0).iter().map(|(outcome, names)| outcome.to_json(names)));
        result
    }
}

impl PolledKeyspace {
    fn new(name: &str, live: &ClusterStatus) -> PolledKeyspace {
        let (configuration, availability) = (live.newest().clone(), Availability::evaluate(live));
        let unavailable = availability.unavailable();
        let voters = configuration.members().iter().filter(|member| member.role.votes());
        let down = voters.filter(|member| unavailable.contains(&member.node));

        let now = PresentState {
            state: availability.log().state,
            down: down.map(|member| member.name.clone()).collect(),
            tolerance: availability.log().tolerance,
        };
        PolledKeyspace {
            name: name.to_owned(),
            configuration,
            now,
        }
    }
}

/// Queries a keyspace. Only the nodes in `live` are asked, because others may time out.
fn fetch_keyspace(live: &ClusterStatus, nodes: &Endpoints, name: &str) -> Option<PolledKeyspace> {
    let endpoints = live.nodes.iter().filter_map(|(node, _)| in_keyspace(node, name).ok());
    let replicas = Endpoints {
        endpoints: endpoints.collect(),
        ..nodes.clone()
    };
    Some(PolledKeyspace::new(name, &ClusterStatus::fetch(&replicas).ok()?))
}

/// Returns each distinct outcome with the names of its keyspaces.
fn group(keyspaces: &[PolledKeyspace]) -> Vec<(Outcome, Vec<&str>)> {
    let mut tolerances = ToleranceCache::default();
    let mut groups: Vec<(Outcome, Vec<&str>)> = Vec::new();
    for PolledKeyspace {
        name,
        configuration,
        now,
    } in keyspaces
    {
        let outcome = Outcome {
            system: configuration.spec().to_string(),
            voters: configuration.universe().len(),
            tolerance: tolerances.with_all_voters(configuration),
            stops_without: name_fatal_units(configuration, &Phase::BOTH.map(Effect::Stops)),
            loses_writes_with: name_fatal_units(configuration, &[Effect::LosesWrites]),
            now: now.clone(),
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
    fn to_json(&self, keyspaces: &[&str]) -> Value {
        let mut json = json!(self);
        json["keyspaces"] = json!(keyspaces);
        json
    }

    fn describe(&self, keyspaces: &[&str]) -> String {
        let verb = if keyspaces.len() == 1 { "has" } else { "have" };
        let plural = if self.voters == 1 { "" } else { "s" };
        let Outcome { system, voters, .. } = self;
        let mut text = format!("{} now {verb} {system} on {voters} voter{plural}", keyspaces.join(", "));
        if let Some(tolerance) = self.tolerance {
            text += &format!(", which {}", describe_tolerance(tolerance));
            if !self.now.down.is_empty() && tolerance.nodes > 0 {
                text += ", if all voters are up";
            }
        }

        for (consequence, units) in [
            ("stops without", &self.stops_without),
            ("can lose acknowledged writes with", &self.loses_writes_with),
        ] {
            if !units.is_empty() {
                text += &format!("\n  it {consequence} {}", units.join(" or "));
            }
        }

        if let Some(now) = self.describe_present_state() {
            text += &format!("\n  {now}");
        }
        text
    }

    /// Returns `None` if the keyspace is not known to survive less than with all voters up.
    fn describe_present_state(&self) -> Option<String> {
        let PresentState { state, down, tolerance } = &self.now;
        let is_lower = tolerance.is_some() && self.tolerance.is_some() && *tolerance != self.tolerance;
        if down.is_empty() && !is_lower && *state != State::Stopped {
            return None;
        }

        let consequence = match tolerance {
            _ if *state == State::Stopped => "it accepts no writes".to_owned(),
            None => "it is unknown what it survives; see `synod status`".to_owned(),
            Some(Tolerance { nodes: 0, .. }) => "the loss of one more node can stop it".to_owned(),
            Some(tolerance) => format!("it {}", describe_tolerance(*tolerance)),
        };
        if down.is_empty() {
            return Some(format!("right now, {consequence}"));
        }
        Some(format!("right now, with {} down, {consequence}", down.join(", ")))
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

    fn polled(name: &str, system: &str, places: &str) -> PolledKeyspace {
        let configuration = cluster(system, places);
        let now = PresentState {
            state: State::Working,
            down: Vec::new(),
            tolerance: ToleranceCache::default().with_all_voters(&configuration),
        };
        PolledKeyspace {
            name: name.to_owned(),
            configuration,
            now,
        }
    }

    #[test]
    fn the_last_line_says_what_is_survived_now() {
        let spare = |nodes| {
            Some(Tolerance {
                nodes,
                zones: nodes,
                regions: 0,
            })
        };
        for (state, tolerance, expected) in [
            (State::Working, spare(0), "the loss of one more node can stop it"),
            (
                State::Working,
                spare(1),
                "it survives the loss of any 1 node or 1 zone, but not of every region",
            ),
            (State::Stopped, None, "it accepts no writes"),
        ] {
            let mut keyspaces = [polled("default", "majority", SIX)];
            let down = vec!["n3".to_owned()];
            keyspaces[0].now = PresentState { state, down, tolerance };
            let text = group(&keyspaces)[0].0.describe(&["default"]);
            let ending = format!("1 region, if all voters are up\n  right now, with n3 down, {expected}");
            assert!(text.ends_with(&ending), "{text}");
        }
    }

    #[test]
    fn keyspaces_with_the_same_outcome_share_a_line() {
        let keyspaces = [
            polled("default", "majority", SIX),
            polled("orders", "counts 5/2", SIX),
            polled("users", "majority", SIX),
            polled("mail", "majority", "us eu?"),
        ];
        let groups = group(&keyspaces);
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
