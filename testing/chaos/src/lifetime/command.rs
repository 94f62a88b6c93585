//! One run of `synod` or `etcdctl`, and its output as a script would parse it.

use std::fmt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use layout::Ports;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use super::deployment::{CLUSTER, Deployment};
use super::writer::ROOT_PASSWORD;
use crate::cluster::split_arguments;

/// The arguments of `synod`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommandLine(pub(super) Vec<String>);

impl CommandLine {
    pub(super) fn parse(line: &str) -> CommandLine {
        CommandLine(split_arguments(line))
    }

    /// Returns the words before the first flag.
    pub(super) fn words(&self) -> Vec<&str> {
        let words = self.0.iter().map(String::as_str);
        words.take_while(|word| !word.starts_with('-')).collect()
    }

    /// Returns the command and its subcommand, or for `recover` its first flag.
    pub(super) fn name(&self) -> String {
        self.0[..self.0.len().min(2)].join(" ")
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.0.iter().any(|own| own == word)
    }

    /// Returns the words between a flag and the next one, split at commas.
    pub(super) fn values(&self, flag: &str) -> Vec<&str> {
        let after = self.0.iter().skip_while(|word| *word != flag).skip(1);
        let values = after.take_while(|word| !word.starts_with('-'));
        values.flat_map(|word| word.split(',')).collect()
    }

    pub(super) fn value(&self, flag: &str) -> Option<&str> {
        let mut after = self.0.iter().skip_while(|word| *word != flag);
        after.nth(1).map(String::as_str)
    }

    /// Returns a copy with more arguments.
    pub(super) fn with(&self, more: &str) -> CommandLine {
        CommandLine([self.0.clone(), split_arguments(more)].concat())
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("synod")?;
        self.0.iter().try_for_each(|word| match word.contains(' ') {
            true => write!(f, " '{word}'"),
            false => write!(f, " {word}"),
        })
    }
}

/// A command that the output names as a remedy.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Advice {
    pub(super) arguments: Vec<String>,
    pub(super) placeholders: Vec<String>,
    #[serde(default)]
    pub(super) optional: bool,
    #[serde(default)]
    pub(super) destructive: bool,
}

/// A risk that the output names for a keyspace.
#[derive(Clone, Debug)]
pub(super) struct NamedRisk {
    pub(super) keyspace: String,
    pub(super) risk: String,
}

/// The output of a command.
#[derive(Debug)]
pub(super) struct Reply {
    /// The exit code, or `None` if the command was killed.
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl Reply {
    pub(super) fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns the result, or the last step.
    pub(super) fn json(&self) -> Value {
        self.documents().last().unwrap_or_default()
    }

    fn documents(&self) -> impl Iterator<Item = Value> {
        let documents = serde_json::Deserializer::from_str(&self.stdout).into_iter();
        documents.map_while(Result::ok)
    }

    pub(super) fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_value(self.json()).ok()
    }

    /// Returns the names of the risks that the command demands to be accepted.
    pub(super) fn risks(&self) -> Vec<String> {
        Vec::deserialize(&self.json()["risks"]).unwrap_or_default()
    }

    /// Returns the risks that the command demands to be accepted, with their keyspaces.
    pub(super) fn refused_risks(&self) -> Vec<NamedRisk> {
        let (failure, risks) = (self.json(), self.risks());
        risks.iter().flat_map(|risk| named_risks(&failure, risk)).collect()
    }

    /// Returns the risks of which any step of the command has warned.
    pub(super) fn warned_risks(&self) -> Vec<NamedRisk> {
        let mut risks = Vec::new();
        for document in self.documents() {
            for warning in document["warnings"].as_array().into_iter().flatten() {
                risks.extend(
                    warning["risk"]
                        .as_str()
                        .into_iter()
                        .flat_map(|risk| named_risks(warning, risk)),
                );
            }
        }
        risks
    }

    /// Returns the advice of a failure or result, or that of all endpoints of `synod status`.
    pub(super) fn advice(&self) -> Vec<Advice> {
        let parts = match self.json() {
            Value::Array(parts) => parts,
            other => vec![other],
        };
        let lists = parts
            .iter()
            .filter_map(|part| Vec::<Advice>::deserialize(&part["advice"]).ok());
        lists.flatten().collect()
    }

    /// Returns how the command has ended.
    pub(super) fn describe(&self) -> String {
        match self.code {
            Some(0) => "done".to_owned(),
            Some(code) => format!("exit code {code}: {}", self.stderr.trim()),
            None => "killed".to_owned(),
        }
    }
}

/// Returns a risk for each of the `keyspaces` of an object.
fn named_risks(object: &Value, risk: &str) -> Vec<NamedRisk> {
    let keyspaces = Vec::<String>::deserialize(&object["keyspaces"]).unwrap_or_default();
    let named = |keyspace| NamedRisk {
        keyspace,
        risk: risk.to_owned(),
    };
    keyspaces.into_iter().map(named).collect()
}

async fn read_all(pipe: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

impl Deployment {
    /// Runs `synod` with the administrator's environment, and kills it after `limit`.
    pub(super) async fn synod(&self, line: &CommandLine, limit: Duration) -> anyhow::Result<Reply> {
        let mut command = testkit::clean_command(&self.synod);
        command
            .args(&line.0)
            .args((!line.has("-o")).then_some(["-o", "json"]).into_iter().flatten())
            .env("SYNOD_CLI_TOKEN_FILE", format!("{CLUSTER}/admin.token"))
            .envs(Some(("SYNOD_ENDPOINTS", self.endpoints(Ports::DEFAULT.http))).filter(|(_, all)| !all.is_empty()));
        self.run(command, limit).await
    }

    /// Runs `etcdctl` as the user root of `default`.
    pub(super) async fn etcdctl(&self, line: &str, limit: Duration) -> anyhow::Result<Reply> {
        let mut command = testkit::clean_command("etcdctl");
        command
            .args(split_arguments(line))
            .env("ETCDCTL_USER", format!("root:{ROOT_PASSWORD}"))
            .env("ETCDCTL_ENDPOINTS", self.endpoints(Ports::DEFAULT.clients));
        self.run(command, limit).await
    }

    async fn run(&self, mut command: std::process::Command, limit: Duration) -> anyhow::Result<Reply> {
        let ca = self.directory.join(CLUSTER).join("ca/ca.pem");
        command
            .current_dir(&self.directory)
            // A killed command leaves its temporary files there.
            .env("TMPDIR", &self.directory)
            .envs(ca.exists().then_some(("ETCDCTL_CACERT", ca)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let program = command.get_program().to_owned();
        let mut command = tokio::process::Command::from(command);
        let failure = || format!("cannot run {}", program.display());
        let mut child = command.kill_on_drop(true).spawn().with_context(failure)?;

        // A command that is killed may have printed a warning by then.
        let (stdout, stderr) = (read_all(child.stdout.take()), read_all(child.stderr.take()));
        let exit = async {
            match timeout(limit, child.wait()).await {
                Ok(status) => Ok(status?.code()),
                Err(_) => child.kill().await.map(|()| None),
            }
        };
        let (code, stdout, stderr) = tokio::try_join!(exit, stdout, stderr).with_context(failure)?;
        Ok(Reply { code, stdout, stderr })
    }
}
