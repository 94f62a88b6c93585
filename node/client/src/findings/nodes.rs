//! The findings about the settings and addresses of nodes.

use super::{Finding, Survey};
use crate::survey::region::name_warnings;

/// Finds the settings in which the members differ, and the nodes that run at another address than the recorded one.
pub(super) fn find_differences(survey: &Survey<'_>) -> Vec<Finding> {
    let differences = survey.settings.iter().flat_map(|comparison| &comparison.differences);
    let differences = differences.map(|difference| {
        let text = format!("SETTINGS DIFFER: {}", difference.summary);
        Finding::warning("The nodes have different settings.", text)
    });
    let addresses = survey.live.nodes.iter().filter_map(|(_, status)| {
        let text = format!("WARNING from {}: {}", status.name, status.address_error.as_ref()?);
        Some(Finding::warning("A node does not run at its recorded address.", text))
    });
    differences.chain(addresses).collect()
}

/// Finds the settings that do not have the intended effect.
pub(super) fn find_warnings(survey: &Survey<'_>) -> Vec<Finding> {
    let live = survey.live;
    let warning = |title, text: &str| Finding::warning(title, format!("warning: {text}"));
    let mut findings = Vec::new();

    let open = live.nodes.iter().filter(|(_, status)| status.client_port_unprotected);
    let open = Vec::from_iter(open.map(|(_, status)| status.name.as_str())).join(", ");
    if !open.is_empty() {
        let text = format!(
            "any client of {open} can change membership and leadership; set admin.client_port_operations = false"
        );
        findings.push(warning("Clients can bypass admin access.", &text));
    }

    findings.extend(live.nodes.iter().filter_map(|(_, status)| {
        let (name, reason) = (&status.name, status.drain_access_error.as_ref()?);
        let text = format!("{name} would stop without a maintenance permit, because `synod drain` is denied: {reason}");
        Some(warning("A node cannot request a maintenance permit.", &text))
    }));

    let outdated = live.nodes.iter().filter_map(|(_, status)| {
        let is_outdated = status.credentials.as_ref()?.lists_replaced_token && !status.is_excluded();
        is_outdated.then_some(status.name.as_str())
    });
    let outdated = Vec::from_iter(outdated).join(", ");
    if !outdated.is_empty() {
        let text = format!(
            "admin.token_file of {outdated} lists a replaced token, which a cluster that is restored there would \
             accept: install the new hash (docs/operating/security.md#replace-the-admin-token)"
        );
        findings.push(warning("A token file is outdated.", &text));
    }

    let regions = name_warnings(live.newest().members().iter().map(|member| member.region.as_str()));
    findings.extend(
        regions
            .iter()
            .map(|text| warning("Two regions have almost the same name.", text)),
    );

    if let Some(reason) = live.leader().and_then(|leader| leader.initial_goal_error.as_ref()) {
        let text = format!("the setting initial_goal is not applied yet: {reason}");
        findings.push(warning("The initial survival goal is not applied.", &text));
    }
    findings
}
