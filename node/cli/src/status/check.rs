//! `synod status --check`.

use anyhow::{Context as _, Result, anyhow, ensure};
use client::findings::verdict::{describe_closed, describe_diverged};
use client::survey::verdict::VerdictError;
use control::verdict::{State, Verdict};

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
    fn the_check_fails_unless_the_keyspaces_are_known_to_work() {
        let verdict = || {
            let keyspaces = [("a", "working"), ("b", "unknown")]
                .map(|(name, state)| serde_json::json!({ "name": name, "state": state, "voting": [] }));
            let verdict = serde_json::json!({
                "state": "unknown", "summary": "", "weakest": [], "down": [], "keyspaces": keyspaces,
            });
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
