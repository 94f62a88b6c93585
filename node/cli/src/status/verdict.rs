//! What `synod status` does with the verdict over all keyspaces.

use anyhow::{Context as _, Result, anyhow, ensure};
use client::survey::availability::Availability;
use client::survey::keyspaces::{GOAL_UNMET, KeyspaceHealth, KeyspaceSummary};
use client::survey::verdict::VerdictError;
use control::verdict::{CertificateKind, Compliance, ExpiryLevel, LinkVerdict, State, Verdict};
use quorum::{Member, NodeId};

/// Returns the first line, and the lines on links, certificates and zones. `availability` must describe the same verdict.
pub(super) fn summary(
    availability: &Availability,
    verdict: Result<&Verdict, &VerdictError>,
    rows: &[KeyspaceSummary],
    connection_errors: &[String],
) -> String {
    let line = availability.summary();
    let errors = String::from_iter(connection_errors.iter().map(|error| format!("\n{error}")));
    let degraded = count_worse(rows, KeyspaceHealth::Degraded, "NOT EVERY NODE VOTES");
    let verdict = match verdict {
        Ok(verdict) => verdict,
        Err(_) if rows.is_empty() => return line + &errors,
        Err(error) => {
            let stopped = count_worse(rows, KeyspaceHealth::Unavailable, "WRITES DO NOT WORK");
            return format!("{line}{stopped}{degraded}; this tolerance is only that of default: {error}{errors}");
        }
    };
    let line = match availability.log().goal {
        Some(Compliance::Unmet) if rows.is_empty() => format!("{line}; the goal is {GOAL_UNMET}"),
        _ => line + &degraded,
    };
    let text = line + &describe_links(&verdict.failed_links) + &errors;
    let text = describe_diverged(verdict)
        .chain(describe_closed(verdict))
        .chain(verdict.recovery_advice.clone())
        .chain(describe_fenced(verdict))
        .fold(text, |text, line| format!("{text}\n{line}"));
    let text = text + &describe_tls(verdict);
    let mismatches = verdict.zone_mismatches.iter();
    mismatches.fold(text, |text, mismatch| {
        let label = if mismatch.pending { "" } else { "ZONE MISMATCH: " };
        format!("{text}\n{label}{mismatch}")
    })
}

/// Returns a line for each keyspace whose replicas differ.
fn describe_diverged(verdict: &Verdict) -> impl Iterator<Item = String> {
    verdict.keyspaces.iter().filter_map(|keyspace| {
        Some(format!(
            "REPLICAS DIFFER in {}: {}",
            keyspace.name,
            keyspace.mismatch.as_ref()?
        ))
    })
}

/// Returns a line for each keyspace whose clients some replicas reject, and for each unusable revocation list.
fn describe_closed(verdict: &Verdict) -> impl Iterator<Item = String> {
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

/// Returns a line on the data from before recoveries, if members keep any.
fn describe_fenced(verdict: &Verdict) -> Option<String> {
    let names = Vec::from_iter(verdict.fenced_data.iter().map(|member| member.name.as_str())).join(",");
    let size = base::space::ByteSize(verdict.fenced_data.iter().map(|member| member.data.bytes).sum());
    (!names.is_empty()).then(|| {
        format!(
            "{size} from before a recovery remain in fenced/. To review them: synod recover --delete-fenced {names}"
        )
    })
}

/// Returns an extra line for each expiring certificate and each wrong client URL.
fn describe_tls(verdict: &Verdict) -> String {
    let mut text = String::new();
    for certificate in &verdict.expiring_certificates {
        let state = if certificate.level == ExpiryLevel::Expired {
            "EXPIRED"
        } else {
            "EXPIRING"
        };
        text += &format!(
            "\nCERTIFICATE {state} on {}: {}",
            certificate.nodes.join(", "),
            certificate.summary
        );
    }
    let expires = |kinds: &[CertificateKind]| verdict.expiring_certificates.iter().any(|it| kinds.contains(&it.kind));
    if !text.is_empty() {
        text += "\nTo renew certificates, see docs/operating/certificates.md";
    }
    if expires(&[CertificateKind::Ca]) {
        text += ". For those from `synod init`: synod certs renew --dir DIR --ca";
    } else if expires(&[
        CertificateKind::Node,
        CertificateKind::ClientTls,
        CertificateKind::HttpTls,
    ]) {
        text += ". For those from `synod init`: synod certs renew --dir DIR";
    }
    for url in &verdict.url_mismatches {
        text += &format!(
            "\nWARNING: {0} advertises {1}, but its port requires TLS. Run: synod member update {0} --client-url {2}",
            url.name, url.advertised, url.expected
        );
    }
    text
}

/// Returns the end of the first line, and one more line for each failed link.
fn describe_links(links: &[LinkVerdict]) -> String {
    let count = match links.len() {
        0 => String::new(),
        1 => "; 1 link is down".to_owned(),
        count => format!("; {count} links are down"),
    };
    links
        .iter()
        .fold(count, |text, link| format!("{text}\nlink down: {link}"))
}

/// Returns an extra line for each member that counts as `down` although it runs, as the ends of a failed link do.
pub(super) fn describe_cut_off(members: &[Member], down: &[NodeId], verdict: Option<&Verdict>) -> String {
    let links = verdict.map_or(&[][..], |verdict| &verdict.failed_links);
    let line = |member: &Member| {
        let is_cut_off = down.contains(&member.node) && links.iter().any(|link| link.between.contains(&member.name));
        is_cut_off.then(|| {
            format!(
                "\n{} is running, but counts as down because no leader reaches it",
                member.name
            )
        })
    };
    members.iter().filter_map(line).collect()
}

/// Counts the keyspaces with this health, if it is worse than that of `default`.
fn count_worse(rows: &[KeyspaceSummary], health: KeyspaceHealth, fault: &str) -> String {
    match rows
        .iter()
        .filter(|row| row.health == health && health > rows[0].health)
        .count()
    {
        0 => String::new(),
        count => format!("; {fault} in {count} of the keyspaces below"),
    }
}

/// Checks that every keyspace works and has no diverged replica, or the one with this name. A split brain fails too.
pub(super) fn check(verdict: Result<Verdict, VerdictError>, name: Option<&str>) -> Result<()> {
    let verdict = verdict.map_err(|error| anyhow!("it is unknown whether writes work: {error}"))?;
    let verdict = match name {
        Some(name) => verdict
            .only(name)
            .with_context(|| format!("there is no keyspace {name}"))?,
        None => verdict,
    };
    let all_work = verdict
        .keyspaces
        .iter()
        .all(|keyspace| keyspace.state == State::Working);
    ensure!(verdict.state == State::Working && all_work, "{}", verdict.summary);
    let diverged = Vec::from_iter(describe_diverged(&verdict));
    ensure!(diverged.is_empty(), "{}", diverged.join("; "));
    let advice = verdict.recovery_advice.as_deref().unwrap_or_default();
    ensure!(!status::warns_of_split_brain(advice), "{advice}");
    let closed = Vec::from_iter(describe_closed(&verdict));
    ensure!(closed.is_empty(), "{}", closed.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_behind_a_failed_link_is_distinguished_from_one_that_has_stopped() {
        let members: [Member; 3] = [1, 2, 3].map(|node| {
            let member =
                serde_json::json!({ "node": node, "name": format!("n{node}"), "region": "r", "address": "h:1" });
            serde_json::from_value(member).expect("a member")
        });
        let verdict = serde_json::json!({
            "state": "working", "summary": "", "weakest": [], "down": [], "keyspaces": [],
            "failed_links": [{ "between": ["n1", "n2"], "seconds": 9, "via": [] }],
        });
        let verdict: Verdict = serde_json::from_value(verdict).expect("a verdict");
        assert_eq!(
            describe_links(&verdict.failed_links),
            "; 1 link is down\nlink down: n1 - n2 for 9 s, NO DETOUR"
        );
        assert_eq!(
            describe_cut_off(&members, &[NodeId(2), NodeId(3)], Some(&verdict)),
            "\nn2 is running, but counts as down because no leader reaches it"
        );
    }

    #[test]
    fn the_check_fails_unless_the_keyspaces_are_known_to_work() {
        let verdict = || {
            let keyspaces = [("a", "working"), ("b", "unknown")]
                .map(|(name, state)| serde_json::json!({ "name": name, "state": state, "voting": [] }));
            let verdict = serde_json::json!({ "state": "unknown", "summary": "", "weakest": [], "down": [], "keyspaces": keyspaces });
            serde_json::from_value(verdict).map_err(VerdictError::from)
        };
        let passed = [Some("a"), Some("b"), Some("c"), None].map(|name| check(verdict(), name).is_ok());
        assert_eq!(passed, [true, false, false, false]);
        let error = check(Err(VerdictError::NoMember), None).expect_err("no verdict");
        assert!(error.to_string().contains("no member"), "{error}");
    }

    #[test]
    fn the_check_fails_while_one_replica_rejects_the_clients_of_a_keyspace() {
        let verdict = || {
            let verdict = serde_json::json!({
                "state": "working", "summary": "", "weakest": [], "down": [],
                "keyspaces": [
                    { "name": "a", "state": "working", "voting": [] },
                    { "name": "b", "state": "working", "voting": [], "closed_on": ["n3"] },
                ],
            });
            serde_json::from_value(verdict).map_err(VerdictError::from)
        };
        assert!(check(verdict(), Some("a")).is_ok());
        let error = check(verdict(), None).expect_err("b is closed on n3");
        assert!(error.to_string().contains("of b ARE REJECTED on n3"), "{error}");
    }
}
