//! Changes through the program `synod`, so that they pass the same checks of risks as a person's.

use std::fmt::Write;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use plan::{Note, Reason};
use quorum::Configuration;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::nodes::{Access, Node};

/// A change that takes longer is continued in the next round.
const PATIENCE: &str = "--patience=20s";
const TIMEOUT: Duration = Duration::from_secs(60);

/// The program, for the nodes of this region.
pub(crate) struct Commands<'a> {
    pub(crate) access: &'a Access,
    pub(crate) nodes: &'a [Node],
}

impl Commands<'_> {
    pub(crate) async fn reconfigure(&self, goal: &Configuration, risks: &[String]) -> Result<(), Note> {
        self.run(&["quorum", "apply", "/dev/stdin", PATIENCE], risks, &file(goal))
            .await
    }

    pub(crate) async fn create_keyspace(&self, name: &str, spec: &plan::keyspace::Spec) -> Result<(), Note> {
        let (home, system) = (
            format!("--home={}", spec.home),
            spec.system.as_ref().map(|system| format!("--system={system}")),
        );
        let mut words = vec!["keyspace", "create", name, &home];
        words.extend(system.as_deref());
        self.run(&words, &spec.accept_risks, "").await
    }

    pub(crate) async fn move_keyspace(&self, name: &str, home: &str) -> Result<(), Note> {
        self.run(&["keyspace", "move", name, &format!("--home={home}")], &[], "")
            .await
    }

    pub(crate) async fn reconfigure_keyspace(&self, name: &str, spec: &plan::keyspace::Spec) -> Result<(), Note> {
        let system = format!("--system={}", spec.system.as_deref().unwrap_or_default());
        self.run(
            &["quorum", "apply", "--keyspace", name, &system, PATIENCE],
            &spec.accept_risks,
            "",
        )
        .await
    }

    pub(crate) async fn delete_keyspace(&self, name: &str) -> Result<(), Note> {
        self.run(&["keyspace", "delete", name], &[], "").await
    }

    async fn run(&self, words: &[&str], risks: &[String], input: &str) -> Result<(), Note> {
        match self.complaint(words, risks, input).await {
            Ok(None) => Ok(()),
            Ok(Some(complaint)) => Err(note(&complaint)),
            Err(reason) => Err(Note::new(
                Reason::Retrying,
                format!("synod {}: {reason:#}", words.join(" ")),
            )),
        }
    }

    /// What the program says if it fails.
    async fn complaint(&self, words: &[&str], risks: &[String], input: &str) -> Result<Option<String>> {
        let mut command = Command::new("synod");
        command
            .args(words)
            .args(risks.iter().map(|risk| format!("--accept-risk={risk}")));
        let nodes = self.nodes.iter().filter(|node| node.has_token);
        command.args(nodes.map(|node| format!("--endpoint={}", node.http)));
        command.envs(
            self.access
                .token_file
                .iter()
                .map(|file| ("SYNOD_OPERATORS_TOKEN_FILE", file)),
        );
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn()?;
        child
            .stdin
            .take()
            .context("no input")?
            .write_all(input.as_bytes())
            .await?;
        let done = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await??;
        Ok((!done.status.success()).then(|| String::from_utf8_lossy(&done.stderr).into_owned()))
    }
}

/// A refusal because of a risk lasts until somebody accepts it.
fn note(complaint: &str) -> Note {
    let Some((_, options)) = complaint.split_once("To accept it:") else {
        return Note::new(
            Reason::Retrying,
            complaint.split_whitespace().collect::<Vec<_>>().join(" "),
        );
    };
    let risks: Vec<&str> = options
        .split("--accept-risk")
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next())
        .collect();
    let message = format!(
        "the change adds a risk. Name another system, or add to acceptRisks: {}",
        risks.join(", ")
    );
    Note::new(Reason::NeedsDecision, message)
}

/// For `synod quorum apply`, without incarnations: a node may have got a new one since it was seen.
fn file(goal: &Configuration) -> String {
    let mut text = format!("system = {}\n", Value::from(goal.spec().to_string()));
    for member in goal.members() {
        let _ = writeln!(text, "[[member]]\nnode = {}\nrole = \"{}\"", member.node.0, member.role);
        for (key, value) in [
            ("name", &member.name),
            ("region", &member.region),
            ("address", &member.address),
        ] {
            // A string of JSON is one of TOML.
            let _ = writeln!(text, "{key} = {}", Value::from(value.as_str()));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_for_a_risk_needs_a_decision() {
        let risk = note(
            "synod keyspace: refused, because of the risk shown above. To accept it: --accept-risk one-zone --accept-risk behind\n",
        );
        assert_eq!(risk.reason, Reason::NeedsDecision);
        assert!(risk.message.ends_with("acceptRisks: one-zone, behind"), "{risk:?}");
        assert_eq!(
            note("synod quorum apply: no node\n  answers\n"),
            Note::new(Reason::Retrying, "synod quorum apply: no node answers")
        );
    }
}
