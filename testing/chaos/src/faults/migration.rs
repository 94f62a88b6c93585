//! Repeatedly migrates an etcd with authentication enabled into a keyspace, and rolls the migration back. This runs
//! while the other faults are being injected.
//!
//! One client writes new keys to both stores. A simulated administrator follows `docs/operating/migrate-from-etcd.md`,
//! retries each command until it succeeds, and kills some cutovers midway. Whichever store is serving must have every
//! acknowledged write, and must reject clients without a password.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use parking_lot::Mutex;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use quorum::NodeId;
use test_common::random::Random;
use testkit::{Process, try_free_port};
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

use super::FaultContext;
use crate::key_history::Violation;
use crate::node_process::NodeState;
use crate::plan::MIGRATED_KEYSPACE;
use crate::sabotage::DeliberateBug;
use crate::wire::REQUEST_TIMEOUT;

const NO_LOST_WRITE: &str = "a migration loses no acknowledged write";
const AUTHENTICATION_KEPT: &str = "a migration keeps authentication enabled";

const USER: &str = "root";
const PASSWORD: &str = "secret";

const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// The delay between two writes, and before a command is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The migration test, with its client and its administrator.
pub(crate) struct MigrationScenario {
    context: FaultContext,
    sabotage: Option<DeliberateBug>,
    etcd_client_port: u16,
    etcd_peer_port: u16,
    /// The acknowledged writes, each with its revision.
    acknowledged: Mutex<BTreeMap<String, i64>>,
}

/// Which of the two stores a request goes to.
#[derive(Copy, Clone, Debug)]
enum TargetStore {
    Etcd,
    Keyspace,
}

fn find_binary(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|directory| directory.join(name))
        .find(|file| file.is_file())
}

impl MigrationScenario {
    /// Runs complete cycles until the fault phase ends, and at least one. Does nothing if etcd is not installed.
    pub(crate) async fn run(
        context: FaultContext,
        mut random: Random,
        sabotage: Option<DeliberateBug>,
    ) -> anyhow::Result<()> {
        if find_binary("etcd").and(find_binary("etcdctl")).is_none() {
            eprintln!("etcd or etcdctl is not installed, so this round has no migration");
            return Ok(());
        }
        let migration = MigrationScenario {
            etcd_client_port: try_free_port()?,
            etcd_peer_port: try_free_port()?,
            acknowledged: Mutex::default(),
            context,
            sabotage,
        };
        let etcd = migration.start_etcd(0)?;
        for setup in [
            format!("user add {USER}:{PASSWORD}"),
            format!("user grant-role {USER} root"),
            "auth enable".to_owned(),
        ] {
            migration.set_up(&setup).await?;
        }
        let writing = migration.write(random.fork());
        tokio::select! {
            () = writing => Ok(()),
            ended = migration.administer(etcd, random) => ended,
        }
    }

    async fn administer(&self, mut etcd: Process, mut random: Random) -> anyhow::Result<()> {
        for cycle in 1.. {
            self.migrate_in(&mut random).await;
            self.check(TargetStore::Keyspace, &mut random).await;
            // The fenced etcd stays up for a while, and the client keeps trying it.
            sleep(random.duration_between(Duration::from_secs(1), Duration::from_secs(5))).await;
            drop(etcd);
            self.roll_back(cycle, &mut random).await?;
            etcd = self.start_etcd(cycle)?;
            self.check(TargetStore::Etcd, &mut random).await;
            self.retry_command(
                "a migrated keyspace deleted",
                &format!("keyspace delete {MIGRATED_KEYSPACE}"),
            )
            .await;
            self.retry_command(
                "a migrated keyspace purged",
                &format!("keyspace purge {MIGRATED_KEYSPACE}"),
            )
            .await;
            if self.context.is_over() || self.has_violation() {
                break;
            }
        }
        Ok(())
    }

    fn migrate_command(&self, flags: &str) -> String {
        let port = self.etcd_client_port;
        format!("migrate 127.0.0.1:{port} --user {USER}:{PASSWORD} --keyspace {MIGRATED_KEYSPACE} {flags}")
    }

    async fn migrate_in(&self, random: &mut Random) {
        // Do not pass `--home`, because the other faults may leave any region without a node that can lead.
        let mut flags = vec!["--system majority --accept-risk one-zone --switch --yes"];
        flags.extend(self.context.cluster.plan.placement_flag());
        let switch = self.migrate_command(&flags.join(" "));
        if random.chance(500) {
            let life = random.duration_between(Duration::from_millis(300), Duration::from_secs(3));
            self.context
                .command("a switch with little time", &words(&switch), life)
                .await;
        }
        self.retry_command("an etcd migrated in", &switch).await;
    }

    /// Rolls the migration back, and creates the data directory for this cycle's etcd from a backup.
    async fn roll_back(&self, cycle: u64, random: &mut Random) -> anyhow::Result<()> {
        let file = format!("back-{cycle}.db");
        let is_early = self.sabotage == Some(DeliberateBug::EarlyBackup);
        if is_early {
            self.save(&file, random).await;
            let known = self.acknowledged.lock().len();
            while self.acknowledged.lock().len() < known + 2 && !self.has_violation() {
                sleep(RETRY_DELAY).await;
            }
        }
        self.retry_command("a keyspace handed back", &self.migrate_command("--rollback"))
            .await;
        if !is_early {
            self.save(&file, random).await;
        }
        // etcdctl 3.6 has no `restore`.
        let tool = find_binary("etcdutl").map_or("etcdctl", |_| "etcdutl");
        let restore = format!("snapshot restore {file} {}", self.member_flags(cycle));
        match self.run_tool(tool, &restore).await {
            Err(reason) if !self.has_violation() => Err(reason),
            _ => Ok(()),
        }
    }

    /// Saves a backup from whichever node provides one first, as a client of the keyspace's address would.
    async fn save(&self, file: &str, random: &mut Random) {
        while !self.has_violation() {
            if let Some(port) = self.port(TargetStore::Keyspace, random) {
                let save = format!(
                    "--endpoints 127.0.0.1:{port} --user {USER}:{PASSWORD} --command-timeout 10s snapshot save {file}"
                );
                let saved = self.run_tool("etcdctl", &save).await;
                self.context
                    .counters
                    .count_change("a backup for etcd saved", saved.is_ok());
                if saved.is_ok() {
                    return;
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn retry_command(&self, kind: &'static str, line: &str) {
        while !self.has_violation() && !self.context.command(kind, &words(line), COMMAND_TIMEOUT).await {
            sleep(RETRY_DELAY).await;
        }
    }

    async fn set_up(&self, line: &str) -> anyhow::Result<String> {
        let endpoint = format!(
            "--endpoints 127.0.0.1:{} --dial-timeout 30s --command-timeout 30s",
            self.etcd_client_port
        );
        self.run_tool("etcdctl", &format!("{endpoint} {line}")).await
    }

    /// Runs one of etcd's tools in the round's directory.
    async fn run_tool(&self, binary: &str, line: &str) -> anyhow::Result<String> {
        let mut command = tokio::process::Command::new(binary);
        command.args(words(line)).current_dir(&self.context.cluster.directory);
        let output = timeout(
            COMMAND_TIMEOUT,
            command.stdin(Stdio::null()).kill_on_drop(true).output(),
        )
        .await;
        match output {
            Ok(Ok(output)) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            other => bail!("{binary} {line}: {other:?}"),
        }
    }

    /// Returns etcd's membership flags. Each cycle's etcd gets its own cluster ID.
    fn member_flags(&self, cycle: u64) -> String {
        let peer = format!("http://127.0.0.1:{}", self.etcd_peer_port);
        format!(
            "--name etcd --data-dir etcd-{cycle} --initial-cluster etcd={peer} --initial-advertise-peer-urls {peer} --initial-cluster-token {cycle}"
        )
    }

    fn start_etcd(&self, cycle: u64) -> anyhow::Result<Process> {
        let failed = "cannot start etcd";
        let directory = &self.context.cluster.directory;
        let (clients, peers) = (self.etcd_client_port, self.etcd_peer_port);
        let line = format!(
            "{} --listen-peer-urls http://127.0.0.1:{peers} --listen-client-urls http://127.0.0.1:{clients} \
             --advertise-client-urls http://127.0.0.1:{clients} --bcrypt-cost 4",
            self.member_flags(cycle)
        );
        let log = std::fs::File::create(directory.join(format!("etcd-{cycle}.log"))).context(failed)?;
        let etcd = Process::spawn("etcd", |command| {
            command.args(words(&line)).current_dir(directory);
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log)
        });
        etcd.context(failed)
    }

    /// Returns the port of etcd, or of the keyspace at a random node that is up.
    fn port(&self, store: TargetStore, random: &mut Random) -> Option<u16> {
        let up: Vec<NodeId> = self.context.cluster.nodes_in(&[NodeState::Up]);
        match store {
            TargetStore::Etcd => Some(self.etcd_client_port),
            TargetStore::Keyspace if up.is_empty() => None,
            TargetStore::Keyspace => {
                Some(self.context.cluster.process(*random.pick(&up)).keyspace_ports[MIGRATED_KEYSPACE])
            }
        }
    }

    /// Writes to both stores in turn, regardless of which one should be serving. Never returns.
    async fn write(&self, mut random: Random) {
        for (number, store) in (0_u64..).zip([TargetStore::Etcd, TargetStore::Keyspace].into_iter().cycle()) {
            let (key, port) = (format!("key/{number}"), self.port(store, &mut random));
            let written = async {
                let put = PutRequest {
                    key: key.clone().into(),
                    ..PutRequest::default()
                };
                let (mut client, token) = log_in(port?).await?;
                Some(
                    client
                        .put(with_token(token, put))
                        .await
                        .ok()?
                        .into_inner()
                        .header?
                        .revision,
                )
            };
            if let Ok(Some(revision)) = timeout(REQUEST_TIMEOUT, written).await {
                self.acknowledged.lock().insert(key, revision);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Reads all keys from a store, retrying until it responds, and checks the result.
    async fn check(&self, store: TargetStore, random: &mut Random) {
        while !self.has_violation() {
            let (expected, port) = (self.acknowledged.lock().clone(), self.port(store, random));
            let all = || RangeRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                ..RangeRequest::default()
            };
            let read = async {
                let (mut client, token) = log_in(port?).await?;
                let keys = client.range(with_token(token, all())).await.ok()?.into_inner().kvs;
                Some((keys, client.range(all()).await.is_ok()))
            };
            if let Ok(Some((keys, is_public))) = timeout(REQUEST_TIMEOUT, read).await {
                let found: BTreeMap<&[u8], i64> = keys.iter().map(|kv| (&kv.key[..], kv.mod_revision)).collect();
                let lost = expected
                    .iter()
                    .find(|(key, revision)| found.get(key.as_bytes()) != Some(revision));
                if let Some((key, revision)) = lost {
                    let text = format!("{store:?} lacks {key}, which was acknowledged at revision {revision}");
                    self.context
                        .history
                        .report_violation(Violation::new(NO_LOST_WRITE, text));
                }
                if is_public {
                    let text = format!("{store:?} shows its keys to a client without a password");
                    self.context
                        .history
                        .report_violation(Violation::new(AUTHENTICATION_KEPT, text));
                }
                self.context
                    .history
                    .note(&format!("{store:?} was checked for {} writes", expected.len()));
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn has_violation(&self) -> bool {
        self.context.history.has_violation()
    }
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Connects and authenticates. Returns the client and its token, or no token if authentication is disabled.
async fn log_in(port: u16) -> Option<(KvClient<Channel>, Option<AsciiMetadataValue>)> {
    let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).ok()?;
    let channel = endpoint.connect().await.ok()?;
    let (name, password) = (USER.to_owned(), PASSWORD.to_owned());
    let login = AuthClient::new(channel.clone())
        .authenticate(AuthenticateRequest { name, password })
        .await;
    let token = match login {
        Ok(answer) => answer.into_inner().token.parse().ok(),
        Err(status) if status.code() == tonic::Code::FailedPrecondition => None,
        Err(_) => return None,
    };
    Some((KvClient::new(channel), token))
}

fn with_token<M>(token: Option<AsciiMetadataValue>, message: M) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    request
}
