use control::verdict::Verdict;
use quorum::NodeId;
use serde_json::json;
use status::{BackupStatus, ConfigurationStatus, ConnectionErrorStatus, MemberStatus};

use super::*;

const WEIGHTED: &str = "weighted 4/4 of (1=2, 2=2, 3, 4, 5)";

/// Returns the statuses of the nodes that are not `down`. Node 1 leads if it has a majority.
fn cluster(system: &str, down: &[u64]) -> ClusterStatus {
    let mut text = format!("system = \"{system}\"\n");
    for (node, region) in (1..).zip(["us", "us", "eu", "eu", "ap"]) {
        text +=
            &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n");
    }
    let members = (1..=5).map(|node| MemberStatus {
        node: NodeId(node),
        name: format!("n{node}"),
        connected: !down.contains(&node),
        connection_error: down.contains(&node).then(|| ConnectionErrorStatus {
            address: format!("h:{node}"),
            reason: "no_answer".to_owned(),
            message: "no UDP answer".to_owned(),
        }),
        ..MemberStatus::default()
    });
    let has_leader = !down.contains(&1) && down.len() < 3;
    let status = |node| NodeStatus {
        node: NodeId(node),
        name: format!("n{node}"),
        leader: has_leader.then_some(NodeId(1)),
        healthy: has_leader,
        recovered: true,
        chosen: 9,
        members: members.clone().collect(),
        configurations: vec![ConfigurationStatus {
            from_slot: 1,
            configuration: toml::from_str(&text).expect("a proposal"),
        }],
        ..NodeStatus::default()
    };
    let up = (1..=5).filter(|node| !down.contains(node));
    ClusterStatus::from_statuses(up.map(|node| (format!("e{node}"), status(node))).collect(), vec![]).expect("a node")
}

/// Returns the headline and the text of all findings, after `edit` has changed the verdict.
fn report(live: &ClusterStatus, vantage: Vantage, edit: impl Fn(&mut Verdict)) -> (Finding, String) {
    let mut verdict = Availability::evaluate(live).verdict().clone();
    verdict.recovery_advice = live.nodes[0].1.recovery_advice(&verdict);
    edit(&mut verdict);
    let survey = Survey {
        live,
        now: &Availability::new(live, Some(verdict.clone())),
        verdict: Ok(&verdict),
        keyspaces: &[],
        settings: None,
        vantage,
    };
    let findings = survey.findings();
    let lines = Vec::from_iter(findings.iter().map(|finding| finding.text.as_str()));
    (survey.headline(&findings), lines.join("\n"))
}

#[test]
fn data_is_at_risk_only_if_the_missing_nodes_can_commit() {
    let (headline, text) = report(&cluster(WEIGHTED, &[1, 2]), Vantage::Node, |_| {});
    assert_eq!((headline.level, headline.title), (Level::Bad, "Writes have stopped."));
    assert!(text.contains("writes of default may exist only on n1, n2"), "{text}");
    assert!(text.contains("losing us can lose acknowledged data"), "{text}");

    for (system, down, is_at_risk) in [
        ("majority", &[1, 2, 3][..], true),
        ("majority", &[1, 2], false),
        ("counts 2/4", &[1, 2], false),
        ("counts 4/2", &[3, 4], false),
    ] {
        let (_, text) = report(&cluster(system, down), Vantage::Node, |_| {});
        assert_eq!(text.contains("DATA AT RISK"), is_at_risk, "{system} {down:?}: {text}");
    }
}

#[test]
fn an_isolated_node_suggests_no_recovery() {
    let live = cluster("majority", &[1, 2, 4, 5]);
    let (headline, text) = report(&live, Vantage::Node, |_| {});
    assert_eq!(headline.title, "This node is isolated.");
    assert!(
        text.starts_with("n3 reaches no other node") && !text.contains("--lost"),
        "{text}"
    );

    let (_, text) = report(&live, Vantage::Command, |_| {});
    assert!(text.contains("synod recover --lost"), "{text}");
}

#[test]
fn one_cause_of_connection_errors_is_one_line() {
    let (_, text) = report(&cluster("majority", &[4, 5]), Vantage::Node, |_| {});
    assert!(
        text.starts_with("n1, n2, n3 cannot connect to n4 at h:4 or n5 at h:5: no UDP answer. If the node runs"),
        "{text}"
    );
    assert_eq!(text.matches("firewalls").count(), 1, "{text}");
}

#[test]
fn a_failing_backup_takes_the_headline_of_a_healthy_cluster() {
    let mut live = cluster("majority", &[]);
    assert_eq!(report(&live, Vantage::Node, |_| {}).0.level, Level::Good);
    live.nodes[0].1.backup = Some(BackupStatus {
        error: Some("access denied".to_owned()),
        ..BackupStatus::default()
    });
    let (headline, text) = report(&live, Vantage::Node, |_| {});
    assert_eq!((headline.level, headline.title), (Level::Warn, "The backup fails."));
    assert!(text.contains("ARCHIVING FAILS: access denied"), "{text}");
}

#[test]
fn a_silent_node_prevents_a_good_headline() {
    let mut live = cluster("majority", &[]);
    live.nodes.pop();
    assert_eq!(report(&live, Vantage::Node, |_| {}).0.level, Level::Warn);
}

#[test]
fn a_node_behind_a_failed_link_is_distinguished_from_one_that_has_stopped() {
    let link = json!([{ "between": ["n1", "n2"], "seconds": 9, "via": [] }]);
    let add_link = |verdict: &mut Verdict| verdict.failed_links = serde_json::from_value(link.clone()).expect("a link");
    let (headline, text) = report(&cluster("majority", &[2, 3]), Vantage::Command, add_link);
    assert!(headline.text.ends_with("; 1 link is down"), "{}", headline.text);
    assert!(text.starts_with("link down: n1 - n2 for 9 s, NO DETOUR\n"), "{text}");
    assert!(
        text.contains("n2 is running, but counts as down because no leader reaches it"),
        "{text}"
    );
    assert!(!text.contains("n3 is running"), "{text}");
}
