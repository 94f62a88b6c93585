//! The commands that change existing members: `promote`, `demote`, `role`, `remove` and `update`. Each makes one
//! reconfiguration, however many members it names.

use anyhow::{Error, Result, bail};
use base::text::trimmed;
use client::admin_http::keyspace_of;
use client::survey::cluster_status::ClusterStatus;
use control::advertise::swap_addresses;
use control::assessment::Risk;
use quorum::{Configuration, Member, Role};
use settings::normalize::host_and_port;
use status::ConnectionErrorStatus;

use super::editor::MemberEditor;
use super::{SystemChangeOptions, UpdateArgs, credentials, departed};
use crate::change::ConfigurationChange;
use crate::change::learners::{PromotionAdvice, cluster_view, keeps_a_leader};
use crate::configuration::target::with_system;
use crate::risk::UnacceptedRisksError;

/// Gives the members in `named` this role.
pub(super) fn set_role(named: &[String], role: Role, options: &SystemChangeOptions) -> Result<()> {
    set_role_and_remove(named, role, &[], options)
}

pub(super) fn remove(removed: &[String], options: &SystemChangeOptions) -> Result<()> {
    set_role_and_remove(&[], Role::Voter, removed, options)
}

/// Gives the members in `named` this role, and removes those in `removed`.
///
/// A new node records its zone with a change of its own, which may overtake this one. Then the command starts again,
/// and assesses the risks with that zone.
pub(super) fn set_role_and_remove(
    named: &[String],
    role: Role,
    removed: &[String],
    options: &SystemChangeOptions,
) -> Result<()> {
    let nodes = &options.change.common.admin;
    let mut live = ClusterStatus::fetch_all(nodes)?;
    for _ in 0..live.newest().members().len() {
        let Err(error) = change_members(&live, named, role, removed, options) else {
            return Ok(());
        };
        live = match ClusterStatus::fetch_all(nodes) {
            Ok(now) if has_only_advertised(live.newest(), now.newest()) => now,
            _ => return Err(error),
        };
        eprintln!("a member's zone or client URL has changed meanwhile, so the change starts again");
    }
    change_members(&live, named, role, removed, options)
}

/// Returns whether `after` is a later configuration that differs from `before` in zones or client URLs, and only there.
fn has_only_advertised(before: &Configuration, after: &Configuration) -> bool {
    let without_advertised = |configuration: &Configuration| {
        Vec::from_iter(configuration.members().iter().map(|member| Member {
            zone: String::new(),
            client_url: String::new(),
            ..member.clone()
        }))
    };
    after.epoch() > before.epoch()
        && after.spec() == before.spec()
        && after.members() != before.members()
        && without_advertised(after) == without_advertised(before)
}

fn change_members(
    live: &ClusterStatus,
    named: &[String],
    role: Role,
    removed: &[String],
    options: &SystemChangeOptions,
) -> Result<()> {
    let nodes = &options.change.common.admin;
    let editor = MemberEditor::of(live);
    let removed = find_removed(live, removed, options)?;
    let mut members = live.newest().members().to_vec();
    members.retain(|member| removed.iter().all(|removed| removed.node != member.node));
    for name in named {
        let node = editor.find(name)?.node;
        let Some(member) = members.iter_mut().find(|member| member.node == node) else {
            bail!("{name} cannot be both promoted and removed");
        };
        // The log has no record of a demotion that changes nothing, so the node cannot learn of it.
        if role == Role::Learner && member.role == role && keyspace_of(&live.nodes[0].0).is_none() {
            eprintln!(
                "warning: {name} is a learner already. If it has joined by itself and has never voted, it may still \
                 promote itself. To prevent that, restart it with self_join.role = \"learner\""
            );
        }
        member.role = role;
    }

    let system = options.system.as_deref();
    let build = |members| configuration(live, members, system);
    let advice = || {
        PromotionAdvice::find(&cluster_view(live, nodes)?, live.newest(), &members, system, |all| {
            build(all).ok()
        })
    };
    let after = build(members.clone()).map_err(|error| match advice() {
        Some(advice) => advice.explain_invalid(&error, nodes),
        None => error,
    })?;
    apply(live, &after, &removed, options).map_err(|error| match advice() {
        _ if !keeps_a_leader(live.newest(), &after) => explain_no_leader(error),
        Some(advice) => advice.explain_risks(error, nodes),
        None => error,
    })?;
    if !options.change.dry_run && keyspace_of(&live.nodes[0].0).is_none() {
        for Member { node, .. } in &removed {
            // This is no warning, and programs read the outcome from the last line of standard output.
            eprintln!("{}", credentials::format_advice(live, *node));
        }
    }
    Ok(())
}

pub(super) fn update(update: &UpdateArgs) -> Result<()> {
    let live = ClusterStatus::fetch_all(&update.options.change.common.admin)?;
    let editor = MemberEditor::of(&live);
    let mut members = editor.edited_members(&update.member, |member| {
        for (value, new, meant) in [
            (&mut member.address, &update.address, host_and_port as fn(&str) -> &str),
            (&mut member.region, &update.region, trimmed),
            (&mut member.zone, &update.zone, trimmed),
            (&mut member.client_url, &update.client_url, trimmed),
        ] {
            if let Some(new) = new {
                meant(new).clone_into(value);
            }
        }
    })?;
    let old = editor.find(&update.member)?;
    swap_addresses(&mut members, old, |displaced| has_moved(&live, displaced));

    let after = configuration(&live, members, update.options.system.as_deref())?;
    apply(&live, &after, &[], &update.options)
}

/// Returns whether a member reports that it runs at another address, or a peer finds another node at the recorded one.
fn has_moved(live: &ClusterStatus, member: &Member) -> bool {
    live.nodes.iter().any(|(_, status)| {
        let error = status.member(member.node).and_then(|it| it.connection_error.as_ref());
        // An error may be from before the last change of the address.
        let error = error.filter(|error| error.address.split(' ').next() == Some(member.address.as_str()));
        error.is_some_and(ConnectionErrorStatus::shows_other_node)
            || (status.node == member.node && status.address_error.is_some())
    })
}

/// Returns the nodes to remove. Some may have left the cluster in an earlier run of the command that has not finished.
fn find_removed(live: &ClusterStatus, names: &[String], options: &SystemChangeOptions) -> Result<Vec<Member>> {
    let editor = MemberEditor::new(live.newest());
    let (mut removed, mut unknown) = (Vec::new(), Vec::new());
    for name in names {
        match editor.find(name) {
            Ok(member) => removed.push(member.clone()),
            Err(error) => match departed::find(live, &options.change.common.admin, name)? {
                Some(member) => removed.push(member),
                None => unknown.push((name, error)),
            },
        }
    }
    removed.sort_by_key(|member| member.node);
    removed.dedup_by_key(|member| member.node);
    // A repeated command may name nodes that all logs have retired already. They cannot be told from typos.
    let is_repeated = !removed.is_empty() && removed.iter().all(|it| live.newest().member(it.node).is_none());
    for (name, error) in unknown {
        if !is_repeated {
            return Err(error);
        }
        eprintln!("warning: ignoring {name}, which is not a member: it is either removed already or misspelled");
    }
    Ok(removed)
}

fn configuration(live: &ClusterStatus, members: Vec<Member>, system: Option<&str>) -> Result<Configuration> {
    match system {
        Some(system) => with_system(live.newest(), members, system),
        None => MemberEditor::of(live).with_members(members),
    }
}

fn apply(live: &ClusterStatus, after: &Configuration, removed: &[Member], options: &SystemChangeOptions) -> Result<()> {
    let change = ConfigurationChange {
        live,
        after,
        system: options.system.as_deref(),
        removed,
        options: &options.change.common,
        dry_run: options.change.dry_run,
    };
    change.run()
}

/// Adds the way out to the rejection of a change that removes every possible leader of a keyspace.
fn explain_no_leader(error: Error) -> Error {
    let is_stuck = |rejection: &UnacceptedRisksError| Risk::KeyspaceStuck.is_accepted(&rejection.risks);
    if !error.downcast_ref().is_some_and(is_stuck) {
        return error;
    }
    error.context(
        "a keyspace needs one of its present voters to lead this change, so promote the new voters first, and \
         remove the old ones with a second command. As one change",
    )
}
