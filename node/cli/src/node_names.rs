//! How tables name a node: `NAME (NUMBER)`. Commands take either, and quorum systems are printed with numbers.

use client::admin::{AdminClient, calls};
use client::survey::cluster_status::Endpoints;
use quorum::NodeId;
use status::NodeStatus;

/// Returns the table cell for a node.
pub(crate) fn node_cell(name: &str, node: NodeId) -> String {
    format!("{name} ({node})")
}

/// The cluster's members, for tables whose data has only the number or only the name of a node.
#[derive(Debug, Default)]
pub(crate) struct NodeNames(Vec<(NodeId, String)>);

impl NodeNames {
    /// Returns the members that a node knows.
    pub(crate) fn of(status: &NodeStatus) -> NodeNames {
        NodeNames(Vec::from_iter(
            status.members.iter().map(|member| (member.node, member.name.clone())),
        ))
    }

    /// Asks the first node that responds. After a failure no member is known, and the table is printed nevertheless.
    pub(crate) fn fetch(nodes: &Endpoints) -> NodeNames {
        let status = AdminClient::anonymous(nodes).send(&calls::read_status::<NodeStatus>());
        status.map_or_else(|_| NodeNames::default(), |status| NodeNames::of(&status))
    }

    /// Returns the cell for a node's number. A removed node has `-` as its name.
    pub(crate) fn by_number(&self, node: NodeId) -> String {
        let known = self.0.iter().find(|(number, _)| *number == node);
        node_cell(known.map_or("-", |(_, name)| name), node)
    }

    /// Returns the cell for a node's name. A removed node has no number.
    pub(crate) fn by_name(&self, name: &str) -> String {
        let known = self.0.iter().find(|(_, known)| known == name);
        known.map_or_else(|| name.to_owned(), |(node, _)| node_cell(name, *node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_has_one_cell_and_a_removed_node_keeps_what_is_known() {
        let names = NodeNames(vec![(NodeId(3), "eu-1".to_owned())]);
        assert_eq!([names.by_number(NodeId(3)), names.by_name("eu-1")], ["eu-1 (3)"; 2]);
        assert_eq!([names.by_number(NodeId(4)), names.by_name("eu-2")], ["- (4)", "eu-2"]);
    }
}
