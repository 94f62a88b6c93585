//! Source etcd processes with custom flags.

use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use tonic::Status;
use tonic::transport::Channel;

use super::super::retry_until_ok;
use crate::support::admin::output_text;
use crate::support::{Cluster, Process, clean_command, free_port, grpc};

const ETCD: &str = "/usr/bin/etcd";

pub(super) fn is_installed() -> bool {
    let is_installed = Path::new(ETCD).exists();
    if !is_installed {
        eprintln!("LEFT OUT: etcd is not installed (Debian: etcd-server, etcd-client)");
    }
    is_installed
}

/// One process of etcd in the cluster's directory. It runs until it is dropped.
pub(super) struct SourceEtcd {
    /// The client address, as `host:port`.
    pub(super) address: String,
    _process: Process,
}

pub(super) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl SourceEtcd {
    /// Starts a single-member cluster.
    pub(super) async fn start(cluster: &Cluster, name: &str, scheme: &str, flags: &str) -> SourceEtcd {
        let (address, peer) = (free_address(), free_address());
        let member_flags = SourceEtcd::member_flags(name, &format!("{scheme}://{address}"), &peer);
        SourceEtcd::run(
            cluster,
            address,
            &format!("{member_flags} --initial-cluster {name}=http://{peer} {flags}"),
        )
        .await
    }

    /// The flags that every member needs.
    pub(super) fn member_flags(name: &str, url: &str, peer: &str) -> String {
        format!(
            "--name {name} --data-dir {name} --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls http://{peer} \
             --initial-advertise-peer-urls http://{peer} --bcrypt-cost 4"
        )
    }

    /// Starts etcd with these arguments, and waits until it listens at `address`.
    pub(super) async fn run(cluster: &Cluster, address: String, member_flags: &str) -> SourceEtcd {
        let process = Process::spawn(ETCD, |command| {
            command
                .args(member_flags.split_whitespace())
                .current_dir(cluster.directory.path())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
        });
        let process = process.expect("etcd starts");
        retry_until_ok(cluster, async || Ok(TcpStream::connect(&address)?)).await;
        SourceEtcd {
            address,
            _process: process,
        }
    }

    pub(super) fn channel(&self) -> Channel {
        grpc::channel(&format!("http://{}", self.address))
    }
}

/// Runs a binary in the cluster's directory. An error contains all of its output.
pub(super) async fn run(cluster: &Cluster, program: &str, line: &str) -> Result<String, Status> {
    let mut command = tokio::process::Command::from(clean_command(program));
    command
        .args(line.split_whitespace())
        .current_dir(cluster.directory.path());
    let output = command.output().await.expect("it runs");
    if output.status.success() {
        Ok(output_text(&output))
    } else {
        Err(Status::unknown(format!("{program} {line}: {}", output_text(&output))))
    }
}

/// Repeats a command of etcdctl in the cluster's directory until it succeeds.
pub(super) async fn etcdctl_in(cluster: &Cluster, line: &str) -> String {
    retry_until_ok(cluster, async || run(cluster, "etcdctl", line).await).await
}
