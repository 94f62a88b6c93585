//! Configurations for tests.

use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};

pub(in crate::machine) fn member(node: u64) -> Member {
    Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: "r".to_owned(),
        zone: "z".to_owned(),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: Role::Voter,
    }
}

pub(in crate::machine) fn configuration(system: &str, members: Vec<Member>) -> Configuration {
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: 16,
        system: system.parse().expect("a quorum system"),
        members,
    };
    Configuration::new(proposal).expect("safe")
}
