//! `synod recover --delete-fenced`: sends the request, and lists the data.

use std::collections::BTreeSet;

use admin_api::recovery::DeleteFencedRequest;
use anyhow::Result;
use base::shell::{option, quote};
use base::space::ByteSize;
use client::admin::{AdminClient, calls};
use control::verdict::FencedMember;
use serde_json::json;
use settings::keyspace::DEFAULT;

use crate::output::print_result_with_advice;

/// A mere listing does not fail for risks, as a dry run with `checks_risks` does.
pub(super) fn run(mut client: AdminClient, request: &DeleteFencedRequest, checks_risks: bool) -> Result<()> {
    let (response, nodes) = (client.send(&calls::delete_fenced(request))?, request.nodes.join(","));
    let mut lines = Vec::from_iter(response.members.iter().map(describe));
    let command = format!(
        "synod recover {option} --yes",
        option = option("--delete-fenced", &nodes)
    );
    lines.push(if lines.is_empty() {
        format!("There is no fenced data on {nodes}.")
    } else if !request.dry_run {
        "This data is deleted.".to_owned()
    } else if response.members.iter().any(|member| member.data.may_have_lost_writes) {
        let lossy = response
            .members
            .iter()
            .filter(|member| member.data.may_have_lost_writes);
        let directories = BTreeSet::from_iter(lossy.flat_map(|member| &member.data.directories));
        let exports = String::from_iter(directories.iter().map(|name| {
            let name = quote(name);
            format!("\n  synod recover --inspect DATA_DIR/fenced/{name} --settings FILE --out lost-writes-{name}")
        }));
        format!(
            "Nothing was deleted. This data may have acknowledged writes that the cluster lacks. Export each \
             directory on the nodes that have it:{exports}\nThen:\n  {command} --accept-risk lost-writes"
        )
    } else {
        format!("Nothing was deleted. The recovery has lost no acknowledged write. To delete this data:\n  {command}")
    });
    let checked = if checks_risks {
        request.check_risks(&response.members)
    } else {
        Ok(())
    };
    let mut json = json!(response);
    json["error"] = json!(checked.as_ref().err().map(ToString::to_string));
    print_result_with_advice(lines.join("\n"), json);
    Ok(checked?)
}

fn describe(FencedMember { name, data }: &FencedMember) -> String {
    let directories = Vec::from_iter(data.directories.iter().map(|name| format!("fenced/{name}"))).join(", ");
    let named = [DEFAULT].into_iter().chain(data.keyspaces.iter().map(String::as_str));
    let keyspaces = Vec::from_iter(named.chain(data.has_unknown_keyspaces.then_some("and others"))).join(", ");
    format!(
        "{name}: {} in {directories} (keyspaces: {keyspaces})",
        ByteSize(data.bytes)
    )
}
