use quorum::Proposal;
use status::{ConfigurationStatus, MemberStatus};

use super::super::running::InstalledRelease;
use super::*;

/// Returns a configuration of the members with these names, which are numbered from 1.
fn proposal(names: &[&str]) -> Proposal {
    let member = |(name, node): (&&str, u8)| {
        let region = &name[..2];
        format!("[[member]]\nnode = {node}\nname = '{name}'\nregion = '{region}'\naddress = '{name}:7400'\n")
    };
    let members = String::from_iter(names.iter().zip(1..).map(member));
    toml::from_str(&format!("epoch = 1\nalpha = 256\nsystem = 'majority'\n{members}")).unwrap()
}

const INITIAL: [&str; 3] = ["eu-0", "eu-1", "us-0"];

fn identity(names: &[&str]) -> ClusterIdentity {
    ClusterIdentity::new("shop", &proposal(names).members)
}

/// Returns a healthy cluster to which eu-2 was added as node 4, and a change that keeps it as it is.
fn grown() -> (Change, RunningCluster) {
    let configuration = proposal(&["eu-0", "eu-1", "us-0", "eu-2"]);
    let members = configuration.members.iter().map(|member| MemberStatus {
        node: member.node,
        name: member.name.clone(),
        connected: true,
        wire_version: Some(VERSIONS.newest),
        ..MemberStatus::default()
    });
    let status = NodeStatus {
        cluster: "shop".to_owned(),
        node: NodeId(1),
        name: "eu-0".to_owned(),
        leader: Some(NodeId(1)),
        healthy: true,
        members: members.collect(),
        genesis: Some(proposal(&INITIAL)),
        configurations: vec![ConfigurationStatus {
            from_slot: 1,
            configuration,
        }],
        ..NodeStatus::default()
    };
    let running = RunningCluster {
        nodes: vec![RunningNode {
            status,
            ..RunningNode::default()
        }],
        failure: String::new(),
        peer_addresses: BTreeMap::from([(NodeId(3), vec!["10.2.0.1".parse().unwrap()])]),
        installed: Some(InstalledRelease {
            identity: Some(identity(&INITIAL)),
            compatibility: Some("0.8".to_owned()),
        }),
    };
    let pods = [(0, 1), (1, 2), (2, 4)].map(|(index, node)| NewPod {
        index,
        node: NodeId(node),
        issued_at: Some(100),
        identity: identity(&INITIAL),
    });
    let change = Change {
        name_prefix: "eu-".to_owned(),
        pod_count: Some(3),
        pods: pods.into(),
        peer_ranges: vec!["10.2.0.0/16".parse().unwrap()],
        assumed_compatibility: Some("0.8".to_owned()),
    };
    (change, running)
}

type Edit = fn(&mut Change, &mut RunningCluster);

/// Asserts that the edits lead to one fault with this text, or with an empty text to none. Returns the warnings.
#[track_caller]
fn expect(fault: &str, edits: &[Edit]) -> String {
    let (mut change, mut running) = grown();
    for edit in edits {
        edit(&mut change, &mut running);
    }
    let Verdict { faults, warnings } = judge(&change, &running);
    assert_eq!(faults.len(), usize::from(!fault.is_empty()), "{faults:?}");
    assert!(faults.concat().contains(fault), "{faults:?}");
    warnings.concat()
}

const SHRINK: Edit = |change, _| {
    change.pod_count = Some(2);
    change.pods.pop();
};
const LOSE_QUORUM: Edit = |_, running| running.nodes[0].status.healthy = false;
const DISCONNECT: Edit = |_, running| running.nodes[0].status.members[3].connected = false;
const REMOVE: Edit = |_, running| {
    running.nodes[0].status.configurations[0].configuration.members.pop();
    running.nodes[0].requirements.admitted_since.insert(NodeId(4), 101);
};
const KEEP_RUNNING: Edit = |_, running| {
    let mut removed = grown().1.nodes.remove(0);
    (removed.status.node, removed.status.name) = (NodeId(4), "eu-2".to_owned());
    removed.status.may_stop = Some(3);
    removed.status.needed_by = Some(vec!["orders".to_owned()]);
    running.nodes.push(removed);
};
const APPEND: Edit = |change, _| change.pods[0].identity = identity(&["eu-0", "eu-1", "us-0", "ap-0"]);

#[test]
fn a_member_keeps_its_pod_unless_it_is_down_and_cannot_be_removed() {
    assert_eq!(expect("", &[]), "");
    expect("synod member remove eu-2", &[SHRINK]);
    expect("synod member remove eu-2", &[SHRINK, LOSE_QUORUM]);
    expect("synod member remove eu-2", &[SHRINK, DISCONNECT]);
    assert!(expect("", &[SHRINK, DISCONNECT, LOSE_QUORUM]).contains("eu-2 is a member"));
    expect("", &[SHRINK, REMOVE]);
    expect("", &[SHRINK, |change, _| change.pod_count = None]);
    expect("still need its pod: orders", &[SHRINK, REMOVE, KEEP_RUNNING]);
}

#[test]
fn a_removed_node_returns_only_if_it_would_be_admitted() {
    expect("synod member allow 4", &[REMOVE]);
    expect("", &[REMOVE, KEEP_RUNNING]);
    expect("", &[REMOVE, LOSE_QUORUM]);
    expect("", &[REMOVE, |change, _| change.pods[2].issued_at = Some(101)]);
    expect(
        "",
        &[REMOVE, |_, running| {
            running.nodes[0].requirements.admitted_since.clear()
        }],
    );
}

#[test]
fn values_of_another_cluster_are_rejected() {
    expect("eu-0 runs here", &[|change, _| change.name_prefix = "us-".to_owned()]);
    expect(
        "not bank",
        &[|change, _| change.pods[0].identity.cluster = "bank".to_owned()],
    );
    expect("eu-2 is node 4", &[|change, _| change.pods[2].node = NodeId(5)]);
    expect("us-0 is node 3", &[REMOVE, |change, _| change.pods[2].node = NodeId(3)]);
}

#[test]
fn the_initial_members_change_only_on_purpose_or_back_to_those_of_the_nodes() {
    const INSTALL: Edit = |_, running| {
        running.installed.as_mut().unwrap().identity = Some(identity(&["eu-0", "eu-1", "us-0", "ap-0"]));
    };
    expect("among them ap-0", &[APPEND]);
    expect("", &[APPEND, INSTALL]);
    expect("", &[INSTALL]);
    expect(
        "",
        &[APPEND, |_, running| running.installed.as_mut().unwrap().identity = None],
    );
}

#[test]
fn peer_ranges_must_cover_connected_members() {
    const NARROW: Edit = |change, _| change.peer_ranges = vec!["10.1.0.0/16".parse().unwrap()];
    expect("us-0 at 10.2.0.1", &[NARROW]);
    let warning = expect(
        "",
        &[NARROW, |_, running| {
            _ = running.peer_addresses.insert(NodeId(3), Vec::new())
        }],
    );
    assert!(warning.contains("not checked for us-0"));
}

#[test]
fn the_image_must_read_the_data_and_talk_to_the_nodes() {
    expect(
        "",
        &[|_, running| running.nodes[0].requirements.command_format = FORMAT],
    );
    expect(
        "reads only",
        &[|_, running| running.nodes[0].requirements.command_format = FORMAT + 1],
    );
    expect(
        "wire version 99",
        &[|_, running| running.nodes[0].status.members[1].wire_version = Some(99)],
    );
    expect(
        "wire version 12",
        &[|_, running| running.nodes[0].status.members[1].wire_version = Some(12)],
    );
    expect(
        "Upgrade to 0.8.0 first",
        &[|_, running| running.nodes[0].status.version = "0.7.0".to_owned()],
    );
}

#[test]
fn an_installation_with_other_defaults_must_not_rely_on_the_present_ones() {
    const EARLIER: Edit = |_, running| running.installed.as_mut().unwrap().compatibility = Some("0.7".to_owned());
    const UNKNOWN: Edit = |_, running| running.installed.as_mut().unwrap().compatibility = None;
    expect("docs/upgrading.md", &[EARLIER]);
    expect("", &[EARLIER, |change, _| change.assumed_compatibility = None]);
    expect("", &[UNKNOWN]);
}

#[test]
fn a_cluster_that_does_not_respond_gets_a_warning_and_a_first_installation_none() {
    const STOP: Edit = |_, running| running.nodes.clear();
    assert!(expect("", &[SHRINK, APPEND, STOP]).contains("only the settings are checked"));
    assert_eq!(expect("", &[STOP, |_, running| running.installed = None]), "");
}
