//! Applies changes by running the `synod` CLI, so that they pass the same risk checks as an administrator's.

use std::fmt::Write;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use plan::{PlacementSpec, Quorums, Reason, StatusNote, goal_options};
use quorum::Configuration;
use quorum::goal::SurvivalGoal;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::nodes::{Node, NodeClient};

/// How long the CLI waits for a quorum change. A slower change continues in the next reconciliation.
const WAIT_OPTION: &str = "--wait=20s";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the `synod` CLI against the nodes of this region.
pub(crate) struct CliRunner<'a> {
    pub(crate) node_client: &'a NodeClient,
    pub(crate) nodes: &'a [Node],
}

/// The last line that a failed command prints under `--output=json`.
#[derive(Deserialize)]
struct CliFailure {
    text: String,
    /// The values for `--accept-risk` that would let the change pass.
    #[serde(default)]
    risks: Vec<String>,
    /// The keyspaces that have these risks.
    #[serde(default)]
    keyspaces: Vec<String>,
}

impl CliRunner<'_> {
    pub(crate) async fn reconfigure(&self, target: &Configuration, quorums: &Quorums) -> Result<(), StatusNote> {
        let args = ["quorum", "apply", "/dev/stdin", WAIT_OPTION];
        self.run(&args, &quorums.accept_risks, &render_configuration(target, quorums))
            .await
    }

    pub(crate) async fn set_goal(&self, name: &str, goal: &SurvivalGoal, risks: &[String]) -> Result<(), StatusNote> {
        let options = goal_options(goal);
        let mut args = vec!["keyspace", "goal", name];
        args.extend(options.iter().map(String::as_str));
        self.run(&args, risks, "").await
    }

    /// With a `password`, the keyspace requires authentication from the start.
    pub(crate) async fn create_keyspace(
        &self,
        name: &str,
        spec: &plan::keyspace::Spec,
        password: Option<&str>,
    ) -> Result<(), StatusNote> {
        let (home, system) = (
            format!("--home={}", spec.home),
            spec.system.as_ref().map(|system| format!("--system={system}")),
        );
        let mut args = vec!["keyspace", "create", name, &home];
        args.extend(system.as_deref());
        let goal = spec.goal().as_ref().map(goal_options).unwrap_or_default();
        args.extend(goal.iter().map(String::as_str));
        let placement = spec
            .placement()
            .as_ref()
            .map(PlacementSpec::options)
            .unwrap_or_default();
        args.extend(placement.iter().map(String::as_str));
        args.extend(password.map(|_| "--root-password-file=/dev/stdin"));
        if spec.no_auth && password.is_none() {
            args.push("--no-auth");
        }
        self.run(&args, &spec.accept_risks, password.unwrap_or_default()).await
    }

    /// Starts a move. Later reconciliations report its progress.
    pub(crate) async fn place_keyspace(
        &self,
        name: &str,
        spec: &plan::keyspace::Spec,
        placement: &PlacementSpec,
    ) -> Result<(), StatusNote> {
        let mut options = placement.options();
        options.push(format!("--home={}", spec.home));
        options.extend(spec.system.as_ref().map(|system| format!("--system={system}")));
        let mut args = vec!["keyspace", "place", name, "--wait=0s"];
        args.extend(options.iter().map(String::as_str));
        self.run(&args, &spec.accept_risks, "").await
    }

    pub(crate) async fn move_keyspace(&self, name: &str, home: &str) -> Result<(), StatusNote> {
        self.run(&["keyspace", "move", name, &format!("--home={home}")], &[], "")
            .await
    }

    pub(crate) async fn reconfigure_keyspace(&self, name: &str, spec: &plan::keyspace::Spec) -> Result<(), StatusNote> {
        let system = format!("--system={}", spec.system.as_deref().unwrap_or_default());
        self.run(
            &["quorum", "apply", "--keyspace", name, &system, WAIT_OPTION],
            &spec.accept_risks,
            "",
        )
        .await
    }

    pub(crate) async fn limit_size(&self, name: &str, bytes: u64) -> Result<(), StatusNote> {
        self.run(&["keyspace", "limit", name, &format!("--size-limit={bytes}")], &[], "")
            .await
    }

    pub(crate) async fn delete_keyspace(&self, name: &str) -> Result<(), StatusNote> {
        self.run(&["keyspace", "delete", name], &[], "").await
    }

    async fn run(&self, args: &[&str], risks: &[String], input: &str) -> Result<(), StatusNote> {
        match self.try_run(args, risks, input).await {
            Ok(None) => Ok(()),
            Ok(Some(failure)) => Err(failure.into_note()),
            Err(reason) => Err(StatusNote::new(
                Reason::Retrying,
                format!("synod {}: {reason:#}", args.join(" ")),
            )),
        }
    }

    /// Runs the CLI, and returns its error if it fails.
    async fn try_run(&self, args: &[&str], risks: &[String], input: &str) -> Result<Option<CliFailure>> {
        let mut command = Command::new("synod");
        command
            .args(args)
            .arg("--output=json")
            .args(risks.iter().map(|risk| format!("--accept-risk={risk}")));
        let nodes = self.nodes.iter().filter(|node| node.has_token);
        command.args(nodes.map(|node| format!("--endpoints={}", node.admin_endpoint().url())));
        if let Some(node) = self.nodes.iter().find(|node| node.http_tls) {
            command.args(node.tls.cli_options());
        }
        command.envs(
            self.node_client
                .token_file
                .iter()
                .map(|path| ("SYNOD_CLI_TOKEN_FILE", path)),
        );
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn()?;
        child
            .stdin
            .take()
            .context("the child process has no stdin")?
            .write_all(input.as_bytes())
            .await?;
        let done = tokio::time::timeout(COMMAND_TIMEOUT, child.wait_with_output()).await??;
        Ok((!done.status.success()).then(|| {
            CliFailure::parse(
                &String::from_utf8_lossy(&done.stdout),
                &String::from_utf8_lossy(&done.stderr),
            )
        }))
    }
}

impl CliFailure {
    /// Falls back to stderr if there is no JSON, as after a usage error.
    fn parse(stdout: &str, stderr: &str) -> CliFailure {
        serde_json::from_str(stdout.lines().last().unwrap_or_default()).unwrap_or_else(|_| CliFailure {
            text: stderr.to_owned(),
            risks: Vec::new(),
            keyspaces: Vec::new(),
        })
    }

    /// A rejection because of risks persists until an administrator accepts them. Any other failure is retried.
    fn into_note(self) -> StatusNote {
        if self.risks.is_empty() {
            return StatusNote::new(
                Reason::Retrying,
                self.text.split_whitespace().collect::<Vec<_>>().join(" "),
            );
        }
        let risks = self.risks.join(", ");
        let affected = match &self.keyspaces[..] {
            [] => String::new(),
            keyspaces => format!(" for {}", keyspaces.join(", ")),
        };
        let deleted = if self.keyspaces.iter().any(|name| name != "default") {
            " A deleted keyspace counts for a day, or until `synod keyspace purge`."
        } else {
            ""
        };
        let message = format!(
            "the change adds a risk{affected}.{deleted} Choose another quorum system or goal, or add to acceptRisks: {risks}"
        );
        StatusNote::new(Reason::NeedsDecision, message)
    }
}

/// Renders the input file of `synod quorum apply`. Incarnations are omitted, because a node may have been given a new
/// one since it was observed. So is the quorum system unless the resource has one, because it would end a survival goal.
fn render_configuration(target: &Configuration, quorums: &Quorums) -> String {
    let mut text = String::new();
    if quorums.system.is_some() {
        let _ = writeln!(text, "system = {}", Value::from(target.spec().to_string()));
    }
    for member in target.members() {
        let _ = writeln!(text, "[[member]]\nnode = {}\nrole = \"{}\"", member.node.0, member.role);
        for (key, value) in [
            ("name", &member.name),
            ("region", &member.region),
            ("address", &member.address),
        ] {
            // A JSON string is also a valid TOML string.
            let _ = writeln!(text, "{key} = {}", Value::from(value.as_str()));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_system_from_the_resource_is_applied() {
        let member = serde_json::json!({ "node": 1, "name": "eu-0", "region": "eu", "address": "eu-0:7400" });
        let proposal = serde_json::from_value(serde_json::json!({ "member": [member] })).expect("a proposal");
        let (target, mut quorums) = (Configuration::new(proposal).expect("it fits"), Quorums::default());
        assert!(render_configuration(&target, &quorums).starts_with("[[member]]"));
        quorums.system = Some("majority".to_owned());
        assert!(render_configuration(&target, &quorums).starts_with("system = \"majority\"\n[[member]]"));
    }

    #[test]
    fn only_a_rejection_with_risks_needs_a_decision() {
        let stdout = "{\"step\":\"checked\"}\n{\"step\":\"failed\",\"text\":\"any wording\",\"risks\":[\"one-zone\",\"behind\"]}\n";
        let note = CliFailure::parse(stdout, "").into_note();
        assert_eq!(note.reason, Reason::NeedsDecision);
        assert!(note.message.ends_with("acceptRisks: one-zone, behind"), "{note:?}");
        let stdout = r#"{"step":"failed","text":"","risks":["no-quorum"],"keyspaces":["mail","orders"]}"#;
        let note = CliFailure::parse(stdout, "").into_note();
        assert!(note.message.contains("a risk for mail, orders."), "{note:?}");
        assert!(note.message.contains("synod keyspace purge"), "{note:?}");

        for (stdout, stderr) in [
            (r#"{"step":"failed","text":"no node responds","risks":[]}"#, "ignored"),
            ("", "no node\n  responds\n"),
        ] {
            let expected = StatusNote::new(Reason::Retrying, "no node responds");
            assert_eq!(CliFailure::parse(stdout, stderr).into_note(), expected);
        }
    }

    #[test]
    fn a_change_that_has_to_wait_is_retried_and_shows_the_finding() {
        let text = "not finished within 20s (waiting for: epoch 5 has to wait: orders may need the node)";
        let waiting = r#"{"step":"waiting","text":"epoch 5 has to wait"}"#;
        let failed = serde_json::json!({ "step": "failed", "text": text, "risks": [] });
        let note = CliFailure::parse(&format!("{waiting}\n{failed}\n"), "").into_note();
        assert_eq!(note, StatusNote::new(Reason::Retrying, text));
    }
}
