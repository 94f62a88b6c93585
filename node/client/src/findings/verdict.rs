//! The findings about connections, replicas, recoveries, certificates and zones.

use base::shell::quote;
use control::verdict::{CertificateKind, ExpiryLevel, Verdict};
use quorum::Member;
use status::{suggests_recovery, warns_of_split_brain};

use super::{Finding, Level, Survey, Vantage};
use crate::survey::connections::describe_errors;

const OUTAGE_LASTS: &str = "If the outage lasts.";
const LINK_DOWN: &str = "A link between nodes is down.";

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let errors = describe_errors(survey.live).into_iter();
    let errors = errors.map(|error| Finding::warning("Nodes cannot connect to each other.", error));
    let mut findings = Vec::from_iter(isolation(survey));
    let Ok(verdict) = survey.verdict else {
        findings.extend(errors);
        return findings;
    };

    let links = verdict.failed_links.iter();
    findings.extend(links.map(|link| Finding::warning(LINK_DOWN, format!("link down: {link}"))));
    findings.extend(errors);
    findings.extend(describe_diverged(verdict).map(|text| Finding::new(Level::Bad, "Replicas differ.", text)));
    findings.extend(describe_closed(verdict).map(|text| Finding::new(Level::Bad, "Clients are rejected.", text)));
    findings.extend(before_recovery(survey, verdict));
    findings.extend(recovery(survey, verdict));
    findings.extend(fenced(verdict));
    findings.extend(certificates(verdict));
    findings.extend(client_urls(verdict));
    findings.extend(zones(verdict));
    findings.extend(cut_off(survey, verdict));
    findings
}

/// Says what to check first if a node cannot tell whether the others work.
fn isolation(survey: &Survey<'_>) -> Option<Finding> {
    let name = &survey.isolated_node()?.name;
    let text = format!(
        "{name} reaches no other node, so it cannot tell whether they work. First check the network and the firewall \
         of {name}, and open the console of another node. Then run `synod status` on a machine that should reach all \
         nodes"
    );
    Some(Finding::new(Level::Bad, "What to check first.", text))
}

/// Warns that the nodes which a recovery would give up may be working.
fn before_recovery(survey: &Survey<'_>, verdict: &Verdict) -> Option<Finding> {
    let is_suggested = verdict.recovery_advice.as_deref().is_some_and(suggests_recovery);
    let text = "This node cannot tell whether the nodes that it does not reach are down, or only cut off from it. \
                First run `synod status` on a machine that should reach all nodes";
    let applies = is_suggested && survey.vantage == Vantage::Node && survey.isolated_node().is_none();
    applies.then(|| Finding::new(Level::Advice, OUTAGE_LASTS, text))
}

fn recovery(survey: &Survey<'_>, verdict: &Verdict) -> Option<Finding> {
    let advice = verdict.recovery_advice.as_ref()?;
    if warns_of_split_brain(advice) {
        return Some(Finding::new(Level::Bad, "The cluster has a split brain.", advice));
    }
    if !suggests_recovery(advice) {
        return Some(Finding::warning("A recovery is not complete.", advice));
    }
    let finding = Finding::new(Level::Advice, OUTAGE_LASTS, advice);
    isolation(survey).is_none().then_some(finding)
}

/// Returns a line for each keyspace whose replicas differ.
pub fn describe_diverged(verdict: &Verdict) -> impl Iterator<Item = String> {
    verdict.keyspaces.iter().filter_map(|keyspace| {
        let (name, mismatch) = (&keyspace.name, keyspace.mismatch.as_ref()?);
        Some(format!("REPLICAS DIFFER in {name}: {mismatch}"))
    })
}

/// Returns a line for each keyspace whose clients some replicas reject, and for each unusable revocation list.
pub fn describe_closed(verdict: &Verdict) -> impl Iterator<Item = String> {
    let closed = verdict.keyspaces.iter().filter(|it| !it.closed_on.is_empty());
    let keyspaces = closed.map(|keyspace| {
        format!(
            "ALL CLIENTS of {} ARE REJECTED on {}: its CA or revocation list is missing or unusable. \
             Run: synod certs status",
            keyspace.name,
            keyspace.closed_on.join(", ")
        )
    });
    keyspaces.chain(verdict.unusable_lists.iter().map(|list| {
        format!(
            "UNUSABLE REVOCATION LIST on {}: {}. The clients of its CA are rejected until you install it again",
            list.nodes.join(", "),
            list.file
        )
    }))
}

fn fenced(verdict: &Verdict) -> Option<Finding> {
    let names = Vec::from_iter(verdict.fenced_data.iter().map(|member| member.name.as_str())).join(",");
    let size = base::space::ByteSize(verdict.fenced_data.iter().map(|member| member.data.bytes).sum());
    let text = format!(
        "{size} from before a recovery remain in fenced/. To review them: synod recover --delete-fenced {names}"
    );
    (!names.is_empty()).then(|| Finding::warning("Nodes keep data from before a recovery.", text))
}

fn certificates(verdict: &Verdict) -> Vec<Finding> {
    let expiring = &verdict.expiring_certificates;
    let mut findings = Vec::from_iter(expiring.iter().map(|certificate| {
        let (level, title, state) = match certificate.level {
            ExpiryLevel::Expired => (Level::Bad, "A certificate has expired.", "EXPIRED"),
            _ => (Level::Warn, "A certificate expires soon.", "EXPIRING"),
        };
        let (nodes, summary) = (certificate.nodes.join(", "), &certificate.summary);
        Finding::new(level, title, format!("CERTIFICATE {state} on {nodes}: {summary}"))
    }));
    if findings.is_empty() {
        return findings;
    }

    let expires = |kinds: &[CertificateKind]| expiring.iter().any(|it| kinds.contains(&it.kind));
    let mut text = "To renew certificates, see docs/operating/certificates.md".to_owned();
    if expires(&[CertificateKind::Ca]) {
        text += ". For those from `synod init`: synod certs renew --dir DIR --ca";
    } else if expires(&[
        CertificateKind::Node,
        CertificateKind::ClientTls,
        CertificateKind::HttpTls,
    ]) {
        text += ". For those from `synod init`: synod certs renew --dir DIR";
    }
    findings.push(Finding::new(Level::Advice, super::remedies::TITLE, text));
    findings
}

fn client_urls(verdict: &Verdict) -> impl Iterator<Item = Finding> {
    verdict.url_mismatches.iter().map(|url| {
        let text = format!(
            "WARNING: {0} advertises {1}, but its port requires TLS. Run: synod member update {0} --client-url {2}",
            url.name,
            url.advertised,
            quote(&url.expected)
        );
        Finding::warning("A node advertises a wrong client URL.", text)
    })
}

fn zones(verdict: &Verdict) -> impl Iterator<Item = Finding> {
    verdict.zone_mismatches.iter().map(|mismatch| {
        if mismatch.pending {
            return Finding::note("The zone of a node is being recorded.", mismatch.to_string());
        }
        Finding::warning(
            "The zone of a node is not recorded.",
            format!("ZONE MISMATCH: {mismatch}"),
        )
    })
}

/// Names each member that counts as down although it runs, as the ends of a failed link do.
fn cut_off(survey: &Survey<'_>, verdict: &Verdict) -> Vec<Finding> {
    let has_failed_link = |member: &Member| verdict.failed_links.iter().any(|it| it.between.contains(&member.name));
    let members = survey.live.newest().members().iter();
    let cut_off = members.filter(|member| survey.now.down.contains(&member.node) && has_failed_link(member));
    Vec::from_iter(cut_off.map(|member| {
        let text = format!(
            "{} is running, but counts as down because no leader reaches it",
            member.name
        );
        Finding::warning(LINK_DOWN, text)
    }))
}
