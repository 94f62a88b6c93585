//! The commands that produce a join document: `add`, `replace` and `join`. All three are safe to repeat.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base::shell::{quote, quote_path};
use base::text::trimmed;
use client::admin_http::keyspace_of;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use client::survey::placement;
use control::assessment::adopt_current_region;
use quorum::{Configuration, Member, NodeId, Role};
use serde_json::json;
use settings::join::JoinDocument;
use settings::normalize::host_and_port;

use super::activity::{self, MemberActivity};
use super::editor::{MemberEditor, NewMember};
use super::revocation::fetch_revoked;
use super::{AddArgs, JoinArgs, ReplaceArgs, change_member};
use crate::change::reconfigure;
use crate::keyspace_client::KeyspaceClient;
use crate::output::{is_json, print_step, print_step_with};

pub(super) fn add(add: &AddArgs) -> Result<()> {
    let (options, name) = (&add.options, trimmed(&add.name));
    let admin = &options.common.admin;
    check_output(add.out.as_deref())?;
    let live = ClusterStatus::fetch(admin)?;
    let mut has_run = false;
    if let Some(known) = live.newest().members().iter().find(|member| member.name == name) {
        // The command is being repeated, perhaps because the document was lost or the promotion has not finished.
        if known.address != host_and_port(&add.address) {
            bail!(
                "{name} is already a member, at {}. If it has moved with its disk: synod member update {name} --address {address}. If \
                 it starts on an empty disk: synod member replace {name} --address {address}",
                known.address,
                address = quote(&add.address)
            );
        }
        has_run = activity::has_run(&ClusterStatus::fetch_all(admin)?, known);
        if has_run && activity::query(admin, name)?.1 != MemberActivity::Running {
            bail!(
                "{name} is already a member, and has run. Start it with its data; if its disk is lost: {}",
                replace_command(admin, name)
            );
        }
    } else {
        check_unused(live.newest(), add)?;
        // The list is only an aid, because the cluster rejects a revoked number in any case.
        let revoked = fetch_revoked(admin).unwrap_or_default().into_iter();
        let revoked = Vec::from_iter(
            revoked
                .filter(|entry| entry.issued_before.is_none())
                .map(|entry| entry.node),
        );
        let new = NewMember {
            name,
            node: add.node.map(NodeId),
            revoked: &revoked,
            region: &add.region,
            zone: add.zone.as_deref().unwrap_or(&add.region),
            address: &add.address,
            client_url: &add.client_url,
        };
        if options.dry_run && add.voter {
            // The promotion can be rejected too, so the preview covers both changes.
            return change_member(options, |goal| goal.add_voter(&new));
        }
        change_member(options, |goal| goal.add(&new))?;
    }
    if options.dry_run && !add.voter {
        return Ok(());
    }
    if has_run {
        let words = format!(
            "{name} runs already, and needs no join document. If it loses its disk: {}",
            replace_command(admin, name)
        );
        print_step("running", &words);
    } else if !options.dry_run {
        write(
            &ClusterStatus::fetch(admin)?,
            name,
            JoinDiskState::Empty,
            add.out.as_deref(),
        )?;
    }
    if add.voter {
        change_member(options, |goal| goal.set_role(name, Role::Voter))?;
    }
    Ok(())
}

/// Rejects a node number or address that is already in use. This prevents a node that has lost its disk from being
/// added a second time while its old entry still exists.
fn check_unused(newest: &Configuration, add: &AddArgs) -> Result<()> {
    let is_taken = |known: &&Member| Some(known.node.0) == add.node || known.address == host_and_port(&add.address);
    match newest.members().iter().find(is_taken) {
        None => Ok(()),
        Some(Member {
            name, node, address, ..
        }) => Err(anyhow!(
            "{name} is node {node}, at {address}: a new member needs another number and address. If {name} has lost its disk: {}",
            replace_command(&add.options.common.admin, name)
        )),
    }
}

pub(super) fn replace(replace: &ReplaceArgs) -> Result<()> {
    let (options, address) = (&replace.options, replace.address.as_deref());
    check_output(replace.out.as_deref())?;
    let (live, activity) = activity::query(&options.common.admin, &replace.member)?;
    let goal = MemberEditor::new(live.newest());
    let member = goal.find(&replace.member)?;
    let (name, incarnation) = (&member.name, member.incarnation);
    let stays = address.is_none_or(|address| host_and_port(address) == member.address);
    let after = match activity {
        MemberActivity::Running if stays => {
            let words = format!(
                "{name} runs, as incarnation {incarnation}, and is not replaced. To give it an empty disk, stop it first"
            );
            if keyspace(&options.common.admin).is_none() {
                // Fail, because the caller expects a join document.
                bail!(words);
            }
            print_step("running", &words);
            return reconfigure(&live, live.newest(), &options.common, options.dry_run);
        }
        // The incarnation has never been used, so it can be kept.
        MemberActivity::Unstarted => goal.update(name, |member| {
            if let Some(address) = address {
                host_and_port(address).clone_into(&mut member.address);
            }
        })?,
        MemberActivity::Running | MemberActivity::Stopped => {
            with_current_region(replace, &live, goal.replace(name, address)?)?
        }
    };
    reconfigure(&live, &after, &options.common, options.dry_run)?;
    if options.dry_run {
        return Ok(());
    }
    let live = ClusterStatus::fetch(&options.common.admin)?;
    write(&live, name, JoinDiskState::Empty, replace.out.as_deref())
}

/// S6: adds the node's current region to the replacement of a placed keyspace's member, if the old one is not allowed.
fn with_current_region(replace: &ReplaceArgs, live: &ClusterStatus, after: Configuration) -> Result<Configuration> {
    let common = &replace.options.common;
    let nodes = KeyspaceClient::new(&common.admin, &common.credentials);
    let Some(name) = keyspace(&common.admin) else {
        return Ok(after);
    };
    let found = nodes.views(name).flatten().next();
    let found = found.with_context(|| format!("no node has reported the placement of {name}"))?;
    let regions = found.placement.map(|placement| placement.regions).unwrap_or_default();
    let allows = |region: &str| placement::allows(&regions, region);
    let mut replacement = MemberEditor::new(&after).find(&replace.member)?.clone();
    if allows(&replacement.region) {
        return Ok(after);
    }
    adopt_current_region(&mut replacement, ClusterStatus::fetch(&nodes.admin)?.newest(), allows);
    MemberEditor::of(live).update(&replace.member, |member| member.clone_from(&replacement))
}

pub(super) fn reissue(join: &JoinArgs) -> Result<()> {
    let live = ClusterStatus::fetch_all(&join.admin)?;
    let goal = MemberEditor::new(live.newest());
    let member = goal.find(&join.member)?;
    let name = &member.name;
    // The members that know of a start may not have responded. The node checks its document again (A14).
    if !join.has_data && activity::has_run(&live, member) {
        let kept = match keyspace(&join.admin) {
            Some(_) => String::new(),
            None => {
                format!(". If it has lost only join.toml of its data directory: synod member join {name} --has-data")
            }
        };
        bail!(
            "{name} has run, or is an initial member: on an empty disk it would vote without its promises. If its disk is lost: {}{kept}",
            replace_command(&join.admin, name)
        );
    }
    let disk = if join.has_data {
        JoinDiskState::Kept
    } else {
        JoinDiskState::Empty
    };
    if keyspace(&join.admin).is_some() && is_json() {
        print_step("done", &format!("{name} joins this keyspace automatically"));
    }
    write(&live, name, disk, join.out.as_deref())
}

/// The state of the disk that a join document is meant for.
#[derive(Copy, Clone)]
enum JoinDiskState {
    Empty,
    Kept,
}

fn keyspace(admin: &Endpoints) -> Option<&str> {
    keyspace_of(admin.endpoints.first()?)
}

/// Returns the command line that gives a member a new incarnation.
fn replace_command(admin: &Endpoints, name: &str) -> String {
    let keyspace = keyspace(admin).map(|keyspace| format!(" --keyspace {keyspace}"));
    format!("synod member replace {name}{}", keyspace.unwrap_or_default())
}

/// Fails if the join document has no directory to go to, before the cluster is changed and in a dry run too.
fn check_output(out: Option<&Path>) -> Result<()> {
    let Some(path) = out else {
        return Ok(());
    };
    let has_directory = std::path::absolute(path)?.parent().is_some_and(Path::is_dir);
    ensure!(
        has_directory && !path.is_dir(),
        "cannot write {}: --out needs a file in an existing directory",
        path.display()
    );
    Ok(())
}

/// Writes a member's join document.
fn write(live: &ClusterStatus, member: &str, disk: JoinDiskState, out: Option<&Path>) -> Result<()> {
    let newest = live.newest();
    let goal = MemberEditor::new(newest);
    let member = goal.find(member)?;
    let (node, name) = (member.node, &member.name);
    let (endpoint, status) = &live.nodes[0];
    if keyspace_of(endpoint).is_some() {
        if !is_json() {
            println!("node {node} ({name}) joins this keyspace automatically");
        }
        return Ok(());
    }
    let genesis = status.genesis.clone();
    let join = JoinDocument {
        cluster: status.cluster.clone(),
        node,
        identity: status.identity,
        genesis: genesis.with_context(|| {
            format!("{endpoint} does not know the cluster's first configuration: use another node (--endpoints)")
        })?,
        introduced: newest.proposal().clone(),
    };
    let Some(path) = out else {
        print_step("document", join.to_text().trim_end());
        return Ok(());
    };
    let shown = path.display();
    std::fs::write(path, join.to_text()).map_err(|error| {
        anyhow!("cannot write {shown}: {error}. `synod member join {name} --out FILE` writes the document elsewhere")
    })?;
    let disk = match disk {
        JoinDiskState::Empty => "on an empty disk",
        JoinDiskState::Kept => "on its data directory, never on an empty one,",
    };
    let text = format!(
        "{shown} is written; start node {node} ({name}) {disk} with\n  synod start --settings FILE --join {}",
        quote_path(path)
    );
    print_step_with("document", &text, json!({ "file": shown.to_string() }));
    Ok(())
}
