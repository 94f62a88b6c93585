//! The machines. Each has a volume, a process, and a copy of its node's files from the directory of `synod init`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use layout::Ports;
use testkit::Member;

use super::application::{Disruptions, KUBERNETES, KUBERNETES_PORT};
use super::connector::Connector;
use super::namespaces::{self, Host};

/// The name of the cluster, and of the directory of `synod init`.
pub(super) const CLUSTER: &str = "shop";
/// The directory of the CA that the keyspaces with their own CA share.
pub(super) const TENANT: &str = "tenant";

/// The directory of the continuous backup.
pub(super) const ARCHIVE: &str = "archive";

pub(super) const BACKUP_INTERVAL: Duration = Duration::from_secs(1);
const VOLUME_BYTES: u64 = 4 << 30;
const RESERVE_BYTES: u64 = 64 << 20;

pub(super) struct Machine {
    pub(super) member: Member,
    pub(super) host: Host,
    /// Whether commands are sent to it. They are not while it joins, leaves or is fenced.
    pub(super) is_endpoint: bool,
    /// Whether its next start has `--bootstrap`, because `synod bootstrap` refuses the earlier release.
    pub(super) bootstraps: bool,
}

/// Dropping it kills the processes, and discards the volumes.
pub(super) struct Deployment {
    /// The administrator's working directory.
    pub(super) directory: PathBuf,
    pub(super) synod: PathBuf,
    /// The earlier release, which the initial members run until they are upgraded.
    pub(super) old: Option<PathBuf>,
    pub(super) machines: BTreeMap<u64, Machine>,
    pub(super) connector: Arc<Connector>,
    pub(super) disruptions: Disruptions,
    last_host: u16,
}

impl Deployment {
    pub(super) fn new(directory: &Path, synod: &Path, old: Option<PathBuf>) -> anyhow::Result<Deployment> {
        let directory = directory.canonicalize()?;
        namespaces::mount_hosts(&directory)?;
        fs::create_dir(directory.join(ARCHIVE))?;
        Ok(Deployment {
            connector: Arc::new(Connector::new(&directory)),
            directory,
            synod: synod.to_owned(),
            old,
            machines: BTreeMap::new(),
            disruptions: Disruptions::default(),
            last_host: 0,
        })
    }

    pub(super) fn new_host(&mut self) -> Host {
        self.last_host += 1;
        Host(self.last_host)
    }

    pub(super) fn machine(&mut self, node: u64) -> &mut Machine {
        self.machines.get_mut(&node).expect("a node with a machine")
    }

    /// Returns the nodes that have a process.
    pub(super) fn running(&self) -> Vec<u64> {
        let running = self.machines.iter().filter(|(_, machine)| machine.member.is_running());
        running.map(|(node, _)| *node).collect()
    }

    /// Returns the nodes that run the earlier release.
    pub(super) fn outdated(&self) -> Vec<u64> {
        let old = self.machines.iter().filter(|(_, it)| it.member.binary != self.synod);
        old.map(|(node, _)| *node).collect()
    }

    /// Returns whether an upgrade has begun, but not finished.
    pub(super) fn has_mixed_releases(&self) -> bool {
        (1..self.machines.len()).contains(&self.outdated().len())
    }

    /// Returns the URLs of this port on the nodes that get commands, separated by commas.
    pub(super) fn endpoints(&self, port: u16) -> String {
        let machines = self.machines.values();
        let machines = machines.filter(|machine| machine.is_endpoint && machine.member.is_running());
        Vec::from_iter(machines.map(|machine| format!("https://{}:{port}", machine.host.name()))).join(",")
    }

    fn source(&self, node: u64) -> PathBuf {
        self.directory.join(format!("{CLUSTER}/n{node}"))
    }

    fn target(&self, node: u64) -> PathBuf {
        self.directory.join(format!("machines/n{node}"))
    }

    /// Edits a node's settings in the directory of `synod init`.
    pub(super) fn edit_settings(&self, node: u64, edit: impl FnOnce(String) -> String) -> anyhow::Result<()> {
        let file = self.source(node).join("synod.toml");
        Ok(fs::write(&file, edit(fs::read_to_string(&file)?))?)
    }

    /// Gives an initial member the settings that added nodes must inherit.
    pub(super) fn configure(&self, node: u64) -> anyhow::Result<()> {
        let tables = format!(
            "\n[backup]\nurl = \"file://{}/{ARCHIVE}\"\ninterval = \"{BACKUP_INTERVAL:?}\"\n\
             [timing]\nheartbeat_interval = \"300ms\"\nelection_timeout = \"1200ms\"\n\
             [storage]\nreserve_bytes = {RESERVE_BYTES}\n\
             [limits]\nmemory_budget = \"256MiB\"\nkeep_slots = 200\n",
            self.directory.display()
        );
        self.edit_settings(node, |settings| {
            settings.replace("client_port_operations = false", "client_port_operations = true") + &tables
        })
    }

    /// Gives a node a machine with an empty volume.
    pub(super) fn add_machine(&mut self, node: u64, host: Host) -> anyhow::Result<&mut Machine> {
        let settings = self.target(node).join("synod.toml");
        let mut member = Member::with_settings(node, Ports::DEFAULT, settings, &self.synod);
        member.fast_polling = false;
        namespaces::mount_volume(&member.data(), VOLUME_BYTES, false)?;
        Ok(self.machines.entry(node).or_insert(Machine {
            member,
            host,
            is_endpoint: false,
            bootstraps: false,
        }))
    }

    /// Switches a machine off, and discards its volume.
    pub(super) fn remove_machine(&mut self, node: u64) -> anyhow::Result<()> {
        self.kill(node);
        let machine = self.machines.remove(&node).context("no such machine")?;
        namespaces::unmount_volume(&machine.member.data())
    }

    /// Copies the node's files to its machine, and starts it, with a join document if there is one.
    pub(super) fn start(&mut self, node: u64, join: Option<&str>) -> anyhow::Result<()> {
        copy_files(&self.source(node), &self.target(node))?;
        let join = join.map(|file| format!("--join={}", self.directory.join(file).display()));
        let Machine {
            member,
            host,
            bootstraps,
            ..
        } = self.machine(node);
        let host = *host;
        // All machines share one network namespace.
        member.edit_settings(|settings| settings.replace("\"0.0.0.0:", &format!("\"{}:", host.address())));
        let bootstrap = std::mem::take(bootstraps).then(|| "--bootstrap".to_owned());
        member.arguments = Vec::from_iter(bootstrap.into_iter().chain(join));
        member.set(&format!("data_dir={}", member.data().display()));
        member.set(&format!(
            "listen.keyspaces={KUBERNETES}={}:{KUBERNETES_PORT}",
            host.address()
        ));
        member.try_start(false).context("cannot start a node")?;
        self.connector.set_host(node, Some(host));
        Ok(())
    }

    pub(super) fn kill(&mut self, node: u64) {
        self.connector.set_host(node, None);

        let member = &mut self.machine(node).member;
        let was_alive = member.is_alive();
        let start = Instant::now();
        member.kill();
        if was_alive {
            self.disruptions.on_kill(node, start..=Instant::now());
        }
    }

    /// Replaces a stopped node's volume with an empty one.
    pub(super) fn wipe(&mut self, node: u64) -> anyhow::Result<()> {
        let data = self.machine(node).member.data();
        namespaces::unmount_volume(&data)?;
        namespaces::mount_volume(&data, VOLUME_BYTES, false)
    }

    /// Shrinks a volume until less than the reserve is free, or enlarges it again.
    pub(super) fn set_full(&mut self, node: u64, is_full: bool) -> anyhow::Result<()> {
        if is_full {
            self.disruptions.on_failure(node, Instant::now());
        }

        let data = self.machine(node).member.data();
        let full = namespaces::used_bytes(&data)? + RESERVE_BYTES * 7 / 8;
        namespaces::mount_volume(&data, if is_full { full } else { VOLUME_BYTES }, true)
    }

    /// Copies the certificates to the machines that run. The others get them when they start.
    pub(super) fn copy_certificates(&self) -> anyhow::Result<()> {
        let copy = |node| {
            copy_files(
                &self.source(node).join("certificates"),
                &self.target(node).join("certificates"),
            )
        };
        self.running().into_iter().try_for_each(copy)
    }

    /// Installs the tenant's CA and revocation list for a keyspace, also in the directory of `synod init`.
    pub(super) fn install_tenant(&self, keyspace: &str) -> anyhow::Result<()> {
        for (file, extension) in [("ca.pem", "pem"), ("crl.pem", "crl")] {
            let file = self.directory.join(TENANT).join(file);
            for node in self.machines.keys().filter(|_| file.exists()) {
                let name = format!("certificates/keyspaces/{keyspace}.{extension}");
                fs::copy(&file, self.source(*node).join(name))?;
            }
        }
        self.copy_certificates()
    }

    /// Returns the number of CAs in a machine's `ca.pem`.
    pub(super) fn count_cas(&self, node: u64) -> usize {
        let file = fs::read_to_string(self.target(node).join("certificates/ca.pem"));
        file.unwrap_or_default().matches("BEGIN CERTIFICATE").count()
    }

    /// Returns the directory of a node's replica of the keyspace with this number.
    pub(super) fn replica_directory(&self, node: u64, number: u64) -> PathBuf {
        let data = self.machines[&node].member.data();
        match number {
            0 => data,
            _ => data.join(format!("keyspaces/{number}")),
        }
    }

    /// Returns a directory in which a node has data of the keyspace with this number, even from before a recovery.
    pub(super) fn find_copy(&self, node: u64, number: u64) -> Option<PathBuf> {
        let data = self.machines[&node].member.data();
        let fenced = fs::read_dir(data.join("fenced")).into_iter().flatten().flatten();
        let roots = fenced.map(|entry| entry.path()).chain([data]);
        let mut copies = roots.map(|root| root.join(format!("keyspaces/{number}/state")));
        copies.find(|copy| copy.exists())
    }

    /// Returns the end of the log of a process that has exited by itself.
    pub(super) fn exit_report(&mut self) -> Option<String> {
        self.machines.iter_mut().find_map(|(node, Machine { member, .. })| {
            (member.is_running() && !member.is_alive()).then(|| format!("n{node} has exited:\n{}", member.log_tail()))
        })
    }

    /// Kills all processes, and copies their volumes, which end with the namespace, to `saved-data`.
    pub(super) fn save_volumes(&mut self) -> anyhow::Result<()> {
        self.running().into_iter().for_each(|node| self.kill(node));
        self.machines.iter().try_for_each(|(node, machine)| {
            let copy = self.target(*node).join("saved-data");
            namespaces::run(Command::new("cp").arg("-a").arg(machine.member.data()).arg(copy))
        })
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        for node in Vec::from_iter(self.machines.keys().copied()) {
            // A volume that stays mounted only keeps the round's directory from being deleted.
            let _ = self.remove_machine(node);
        }
    }
}

/// Copies a directory, and replaces each changed file atomically.
fn copy_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_files(&entry.path(), &target)?;
        } else if fs::read(&target).ok() != Some(fs::read(entry.path())?) {
            let temporary = to.join(".copy");
            fs::copy(entry.path(), &temporary)?;
            fs::rename(temporary, target)?;
        }
    }
    Ok(())
}
