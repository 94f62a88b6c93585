//! `synod dev`: runs a single node that needs no settings.
//!
//! Only the data lasts. Each start derives the settings from its flags and issues a new certificate, so neither can
//! be outdated, expired or partly written.

mod directory;
mod retention;

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use base::shell::quote;
use clap::Args;
use layout::{ClusterLayout, NodeLayout, Ports};
use quorum::NodeId;
use serde_json::json;
use settings::{ListenAddresses, Settings, SettingsLayers};
use storage::{DirectoryStatus, Store};

use crate::output::{exit_code, invalid_usage, print_report};
use crate::start::{run_node, split_override, start_logging};
pub(crate) use directory::find_data_dir;

/// The settings that would make this another node than the one in its directory.
const FIXED_KEYS: [&str; 4] = ["cluster", "node", "data_dir", "join"];

/// Runs a single node for development, without any setup
///
/// The node serves the etcd v3 API and the web console, and syncs every write to disk. The same command starts it again
/// with its data. It ignores the environment variables of settings. For a cluster, use `synod init`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod dev
  synod dev --data-dir /tmp/second --port 2389 --admin-port 7490
  synod dev --set log.level=info --set listen.keyspaces=orders=127.0.0.1:2479

Exit codes: 0 the node stopped on request; 1 the node failed, or cannot use a port or the directory; 2 invalid usage.")]
pub(super) struct Arguments {
    /// The directory for the data: new, empty, or from an earlier `synod dev`
    #[arg(long, value_name = "DIR", env = "SYNOD_DEV_DIR", default_value = "synod-data")]
    data_dir: PathBuf,
    /// The IP address to listen on; with 0.0.0.0, other machines can read and write all keys
    #[arg(long, value_name = "IP", env = "SYNOD_DEV_HOST", default_value = "127.0.0.1", value_parser = parse_host)]
    host: IpAddr,
    /// The client port
    #[arg(long, value_name = "PORT", default_value_t = Ports::DEFAULT.clients)]
    port: u16,
    /// The admin port, which has the console
    #[arg(long, value_name = "PORT", default_value_t = Ports::DEFAULT.http)]
    admin_port: u16,
    /// Overrides a setting, for example log.level=info; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
}

fn parse_host(text: &str) -> Result<IpAddr> {
    if text == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let ip = text.trim_matches(['[', ']']).parse().ok();
    ip.context("expected an IP address without a port, such as 127.0.0.1, ::1 or 0.0.0.0")
}

pub(super) fn run(arguments: &Arguments, release_memory: fn()) -> ExitCode {
    if let Err(error) = directory::check(&arguments.data_dir) {
        return exit_code("dev", Err(error));
    }
    let (layout, settings) = match arguments.plan() {
        Ok(planned) => planned,
        Err(error) => return invalid_usage("dev", error),
    };
    let _lock = match arguments.prepare(&layout, settings.listen) {
        Ok(lock) => lock,
        Err(error) => return exit_code("dev", Err(error)),
    };
    let status = match Store::try_directory_status(&settings.data_dir) {
        Ok(status) => status,
        Err(error) => return exit_code("dev", Err(error.into())),
    };
    start_logging(&settings);
    let options = server::StartOptions {
        // The node has no peer that could rely on the promises of a lost disk.
        bootstrap: status != DirectoryStatus::Something,
        release_memory: Some(release_memory),
        on_ready: Some(print_addresses),
        ..server::StartOptions::default()
    };
    run_node("dev", settings, options)
}

impl Arguments {
    fn plan(&self) -> Result<(ClusterLayout, Settings)> {
        let ports = Ports {
            clients: self.port,
            http: self.admin_port,
            ..Ports::DEFAULT
        };
        let mut node = single_node(ports.on(self.host));
        // The default of `compaction.keep` depends on the mode.
        let has_mode = |pair: &String| split_override(pair).is_ok_and(|(key, _)| key == "compaction.mode");
        if retention::is_limited(&self.data_dir) && !self.set.iter().any(has_mode) {
            node.limit_history();
        }
        // `--set` may change the client port or enable TLS, and the member must advertise the result.
        let (_, draft) = self.resolve(node.clone())?;
        node.member.client_url = url(draft.listen.clients, draft.client_tls.is_some());
        ensure!(
            draft.listen.clients.port() != 0 && draft.listen.http.port() != 0,
            "a port must be between 1 and 65535"
        );
        self.resolve(node)
    }

    fn resolve(&self, node: NodeLayout) -> Result<(ClusterLayout, Settings)> {
        let layout = ClusterLayout::new("dev", vec![node]);
        let text = layout.format_settings(&layout.nodes[0]);
        let mut layers = SettingsLayers::new().with_text("generated settings", self.data_dir.clone(), text);
        for pair in &self.set {
            let (key, value) = split_override(pair)?;
            ensure!(
                !FIXED_KEYS.contains(&key),
                "--set cannot change {key} here: use --data-dir for another directory, or `synod init` for a cluster"
            );
            layers = layers.with_flag(key, value);
        }
        Ok((layout, Settings::resolve(&layers)?))
    }

    /// Writes the node's files, unless a port is in use. Returns the lock of the directory.
    fn prepare(&self, layout: &ClusterLayout, listen: ListenAddresses) -> Result<File> {
        check_port(listen.clients, "--port")?;
        check_port(listen.http, "--admin-port")?;
        settings::permissions::restrict_new_files(&self.data_dir);
        let lock = directory::lock(&self.data_dir)?;
        retention::record(&self.data_dir).context("cannot write to --data-dir")?;
        layout.write_certificates(&layout.nodes[0], &layout.create_ca()?, &self.data_dir)?;
        Ok(lock)
    }
}

fn single_node(listen: ListenAddresses) -> NodeLayout {
    let mut node = NodeLayout::new(NodeId(1), "local", "127.0.0.1", listen);
    // No peer ever connects, so any free port will do.
    node.listen.peers = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    node.close_client_port_operations();
    node.set("log.level", "warn", "The log must not hide the printed addresses.");
    node.set(
        "timing.election_timeout",
        "300ms",
        "Each start waits up to twice this long for its election.",
    );
    node
}

fn check_port(address: SocketAddr, flag: &str) -> Result<()> {
    match TcpListener::bind(address) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrInUse => bail!(
            "{address} is already in use, perhaps by etcd or another Synod node: stop that process (ss -tlpn shows it), or choose another {flag}"
        ),
        Err(error) => bail!("cannot listen on {address}: {error}; choose another --host or {flag}"),
    }
}

/// Returns the URL at which this machine reaches a listening socket.
fn url(mut address: SocketAddr, has_tls: bool) -> String {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    format!("{}://{address}", if has_tls { "https" } else { "http" })
}

fn print_addresses(settings: &Settings) {
    let clients = url(settings.listen.clients, settings.client_tls.is_some());
    let console = url(settings.listen.http, settings.http_tls.is_some()) + "/";
    let dir = &settings.data_dir;
    let dir = std::path::absolute(dir)
        .unwrap_or_else(|_| dir.to_owned())
        .display()
        .to_string();
    let mut summary = "Synod is ready. Ctrl-C stops it, and the same command starts it again with its data.".to_owned();
    let mut text = format!(
        "{summary}\n\n  \
         clients  {clients}\n  console  {console}\n  data     {dir}\n\n\
         Write a key:\n  etcdctl --endpoints {} put hello world",
        quote(&clients)
    );
    if !settings.listen.clients.ip().is_loopback() {
        let listen = settings.listen.clients;
        let warning = format!("The client port listens on {listen}, so other machines may reach it.");
        summary += &format!(" {warning}");
        text += &format!(
            "\n\n{warning}\n\
             From outside this machine or container, admin commands and the console's keys need a token. Create it inside:\n  \
             synod token create NAME --role admin"
        );
    }
    print_report(
        "ready",
        &text,
        &summary,
        json!({ "client_url": clients, "console_url": console, "data_dir": dir }),
    );
}
