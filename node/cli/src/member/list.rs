//! `synod member list`.

use anyhow::Result;
use clap::Args;
use client::survey::cluster_status::ClusterStatus;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use quorum::NodeId;
use serde_json::{Value, json};
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::node_names::node_cell;
use crate::output::{is_json, print_json};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    admin: KeyspaceEndpoints,
}

pub(super) fn run(list: &ListArgs) -> Result<()> {
    let live = ClusterStatus::fetch_all(&list.admin)?;
    if is_json() {
        let members = live.newest().members().iter().map(|member| {
            let mut json = json!(member);
            json["chosen"] = json!(chosen(&live, member.node));
            json
        });
        print_json(json!({ "epoch": live.newest().epoch(), "members": members.collect::<Vec<Value>>() }));
    } else {
        let mut table = Builder::default();
        table.push_record(["node", "region", "role", "incarnation", "peer address", "chosen"]);
        for member in live.newest().members() {
            table.push_record([
                node_cell(&member.name, member.node),
                member.region.clone(),
                member.role.to_string(),
                member.incarnation.to_string(),
                member.address.clone(),
                chosen(&live, member.node).map_or_else(|| "not known".to_owned(), |slot| slot.to_string()),
            ]);
        }
        println!("{}", table.build().with(Style::sharp()));
        println!(
            "epoch {}; \"chosen\" is the last slot of the log that the member has, as reported by the member or the leader",
            live.newest().epoch()
        );
    }
    Ok(())
}

/// Returns a node's last chosen slot, from its own status or else from its leader's.
fn chosen(live: &ClusterStatus, node: NodeId) -> Option<u64> {
    let own = live.nodes.iter().find(|(_, status)| status.node == node);
    let own = own.map(|(_, status)| status.chosen);
    own.or_else(|| live.leader()?.member(node)?.chosen)
}
