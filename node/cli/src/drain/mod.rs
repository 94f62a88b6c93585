//! `synod drain`: moves a node's clients to other nodes before it is stopped.
//!
//! The command usually runs on the node's own machine and in its environment: as the stop command of a systemd unit, or
//! as the `preStop` hook of a pod. It then takes the address, the token file and the node's certificate from the node's
//! settings.

mod permit;
mod quorum_check;
mod shutdown;
mod supervisor;

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use admin_api::drain::{DrainRequest, StopIntent};
use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use client::admin_http::{AdminCredentials, post};
use client::connection::{ClientCertificate, Connector, TlsOptions};
use client::survey::cluster_status::DEFAULT_ENDPOINT;
use settings::{Settings, SettingsLayers, parse_duration};
use status::DrainResult;
use storage::machine::PermitKind;

use super::environment::environment;
use crate::output::{exit_code, print_step};
use permit::DrainingNode;
use shutdown::ShutdownDetector;
use supervisor::Supervisor;

/// Extra time to wait for a response, on top of the node's own timeout.
const RESPONSE_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// How long to wait for a connection over loopback before trying the other address family.
const LOOPBACK_TIMEOUT: Duration = Duration::from_secs(1);

/// Moves a node's clients to other nodes before it is stopped
///
/// The node transfers leadership, reports itself as not ready, keeps serving for a while, and then disconnects its
/// clients as their requests finish. It keeps voting until it is stopped, and accepts clients again only after a
/// restart.
///
/// With --wait, the command first waits for a maintenance permit, which is granted when every keyspace keeps its
/// quorums without the node. It is therefore safe to restart all nodes at once. The wait ends early if the whole
/// cluster is being stopped or uninstalled from Kubernetes.
///
/// The command warns about the keyspaces that have no quorum while the node is stopped.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod drain
  synod drain --settings /etc/synod/synod.toml --wait 5m
  synod drain --force && systemctl stop synod
  synod drain --endpoints 10.1.0.1:7480 --linger 10s --timeout 1m && systemctl stop synod

Exit codes: 0 the node has no clients and does not lead default (with --force: the node may be stopped); 1 the drain \
timed out, or the node did not respond.")]
pub(super) struct Arguments {
    /// The admin address (listen.http) of the one node to drain [default: from its settings, otherwise 127.0.0.1:7480]
    #[arg(long = "endpoints", value_name = "HOST:PORT", env = "SYNOD_ENDPOINT", value_parser = parse_single_endpoint)]
    endpoint: Option<String>,
    /// The settings file of a local node, which provides defaults for the address, the admin token and the certificates
    #[arg(long, value_name = "FILE", env = "SYNOD_SETTINGS")]
    settings: Option<PathBuf>,
    /// How long to keep serving while load balancers and clients notice that the node is not ready
    #[arg(long, value_parser = parse_duration, default_value = "5s")]
    linger: Duration,
    /// Timeout for the drain itself, not counting --wait
    #[arg(long, value_parser = parse_duration, default_value = "20s")]
    timeout: Duration,
    /// First waits up to this long for a maintenance permit; after that, drains without one and prints a warning
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// With --wait: stops without a permit once all running nodes have been waiting to stop for this long and none has
    /// come back
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "40s")]
    cluster_stop_after: Duration,
    /// Lets the node stop without a permit, even if the cluster loses its quorum; also ends a --wait that is in
    /// progress
    #[arg(long, conflicts_with = "wait")]
    force: bool,
    #[command(flatten)]
    credentials: AdminCredentials,
    #[command(flatten)]
    trust: TlsOptions,
}

fn parse_single_endpoint(text: &str) -> Result<String> {
    if text.contains(',') {
        bail!("a drain affects one node: give exactly one address");
    }
    Ok(text.to_owned())
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    exit_code(
        "drain",
        prepare_stop(arguments).map(|message| print_step("done", message)),
    )
}

fn prepare_stop(arguments: &Arguments) -> Result<&'static str> {
    let settings = arguments.settings.as_deref().and_then(load_settings);
    let (endpoint, credentials) = resolve_target(arguments, settings.as_ref());
    choose_trust(arguments, settings.as_ref(), &endpoint).install();
    let departure = DrainingNode {
        endpoint: &endpoint,
        credentials: &credentials,
        started_at: Instant::now(),
        max_wait: arguments.wait.unwrap_or_default(),
        granted_until: Instant::now().into(),
        stops: None.into(),
    };
    if arguments.force {
        departure.record_forced_permit();
        // The last nodes of a cluster cannot transfer leadership, and must stop regardless.
        if let Err(reason) = drain(arguments, &endpoint, &credentials) {
            eprintln!("synod drain: {reason:#}");
        }
        departure.warn_about_outage();
        // Announce the forced stop last. The announcement ends any `synod drain --wait` that is in progress, and the
        // supervisor then stops the node.
        shutdown::announce(&departure, StopIntent::Force)?;
        return Ok("the node may be stopped without a maintenance permit");
    }
    if arguments.wait.is_none() {
        let drained = drain(arguments, &endpoint, &credentials);
        departure.warn_about_outage();
        return drained;
    }
    let mut watch = ShutdownDetector::new(Supervisor::detect(), arguments.cluster_stop_after);
    let has_permit = departure.wait_for(PermitKind::Granted, &mut watch);
    let drained = drain(arguments, &endpoint, &credentials);
    if has_permit {
        // V5: confirm the permit again, because other nodes may have failed during the drain.
        departure.wait_for(PermitKind::Taken, &mut watch);
    }
    departure.warn_about_outage();
    drained
}

fn drain(arguments: &Arguments, endpoint: &str, credentials: &AdminCredentials) -> Result<&'static str> {
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let request = DrainRequest {
        linger_ms: millis(arguments.linger),
        timeout_ms: millis(arguments.timeout),
    };
    let json = serde_json::to_string(&request)?;
    let timeout = arguments.timeout + RESPONSE_GRACE_PERIOD;
    let (code, body) = post(endpoint, "/v1/drain", &json, credentials, timeout)?;
    if code != 200 {
        bail!("{endpoint}: HTTP status {code}: {}", body.trim());
    }
    let drained: DrainResult = serde_json::from_str(&body).with_context(|| format!("{endpoint}: invalid response"))?;
    match drained {
        DrainResult {
            done: false, waiting, ..
        } => Err(anyhow!(
            "timed out with clients still connected and {waiting} requests in flight"
        )),
        DrainResult { leads: true, .. } => Err(anyhow!(
            "no client is left, but no other node could take over: this node is still the leader"
        )),
        DrainResult { .. } => Ok("drained: no client is left; the node still votes until it is stopped"),
    }
}

/// Adds the cluster's CA to the TLS options if the node's admin port works with it. Detecting a shutdown of the cluster
/// needs the admin ports of the other nodes, whereas the local one needs no CA, even if its certificate has expired.
fn choose_trust(arguments: &Arguments, settings: Option<&Settings>, endpoint: &str) -> TlsOptions {
    let given = arguments.trust.clone().or_environment();
    let Some(settings) = settings.filter(|settings| settings.http_tls.is_some() && given.cacert.is_none()) else {
        return given;
    };
    let with_ca = TlsOptions {
        cacert: Some(settings.certificates.ca.clone()),
        ..given.clone()
    };
    let probe = || {
        let connector = Connector::new(endpoint, &with_ca, RESPONSE_GRACE_PERIOD).ok()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .ok()?;
        runtime.block_on(connector.get("/livez")).ok()
    };
    if probe().is_some() { with_ca } else { given }
}

/// Loads the node's settings. Errors are only printed, because a node with invalid settings must be stoppable too.
fn load_settings(file: &Path) -> Option<Settings> {
    let layers = SettingsLayers::new().with_file(file).map_err(anyhow::Error::from);
    let settings = layers.and_then(|layers| {
        let layers = layers.with_environment(environment());
        Settings::resolve(&layers).map_err(anyhow::Error::from)
    });
    settings
        .inspect_err(|reason| eprintln!("synod drain: continuing without the node's settings: {reason:#}"))
        .ok()
}

/// Returns the endpoint and the admin credentials, from the arguments or else from the node's settings.
fn resolve_target(arguments: &Arguments, settings: Option<&Settings>) -> (String, AdminCredentials) {
    let endpoint = arguments.endpoint.clone();
    let endpoint = endpoint.or_else(|| settings.map(|settings| local_address(settings.listen.http).to_string()));
    let mut credentials = arguments.credentials.clone();
    if let Some(settings) = settings {
        // The environment variable may name a token file that only root can read. In that case, use the path from the
        // settings, which points to the systemd unit's readable copy of the token.
        let closed = |file: &PathBuf| File::open(file).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        let given = credentials.token_file.take();
        let given = given.filter(|file| settings.admin_token_file.is_none() || !closed(file));
        credentials.token_file = given.or_else(|| settings.admin_token_file.clone());
        // The node's peer certificate is also valid as a client certificate.
        credentials.shown = Some(ClientCertificate {
            certificate: settings.certificates.certificate.clone(),
            key: settings.certificates.key.clone(),
        });
    }
    (endpoint.unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned()), credentials)
}

/// Returns the address at which a local process can connect to a listener. A wildcard address becomes the loopback
/// address. `[::]` covers both address families, and a machine may have either one disabled.
fn local_address(listen: SocketAddr) -> SocketAddr {
    let ipv4 = SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port()));
    let ipv6 = SocketAddr::from((Ipv6Addr::LOCALHOST, listen.port()));
    let connects = |address| TcpStream::connect_timeout(&address, LOOPBACK_TIMEOUT).is_ok();
    match listen.ip() {
        address if !address.is_unspecified() => listen,
        IpAddr::V6(_) if connects(ipv6) || !connects(ipv4) => ipv6,
        _ => ipv4,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn resolve(line: &[&str], settings: Option<&Settings>) -> (String, AdminCredentials) {
        let line = TestCli::try_parse_from([&["drain"][..], line].concat()).expect("a good command line");
        resolve_target(&line.arguments, settings)
    }

    #[test]
    fn a_node_is_found_by_its_settings_unless_an_endpoint_is_named() {
        let directory = tempfile::tempdir().expect("a directory");
        let (file, token) = (directory.path().join("synod.toml"), directory.path().join("token"));
        let text = "cluster = \"c\"\nnode = 1\ndata_dir = \"data\"\nsystem = \"majority\"\n\
            listen = { http = \"0.0.0.0:9480\" }\nadmin = { token_file = \"token\" }\n\
            certificates = { ca_file = \"ca\", cert_file = \"c\", key_file = \"k\" }\n\
            member = [{ node = 1, name = \"a\", region = \"r\", address = \"127.0.0.1:7401\" }]\n";
        std::fs::write(&file, text).expect("written");
        assert!(load_settings(&file).is_none(), "there is no token");
        assert_eq!(resolve(&[], None).0, DEFAULT_ENDPOINT);
        std::fs::write(&token, "0123456789abcdef").expect("written");
        let settings = load_settings(&file).expect("valid settings");
        let (endpoint, credentials) = resolve(&[], Some(&settings));
        assert_eq!(
            (endpoint.as_str(), credentials.token_file),
            ("127.0.0.1:9480", Some(token))
        );
        let shown = credentials.shown.expect("the node has a certificate");
        assert_eq!(
            (shown.certificate, shown.key),
            (directory.path().join("c"), directory.path().join("k"))
        );
        let (endpoint, credentials) = resolve(&["--endpoints", "db:1", "--token-file", "mine"], Some(&settings));
        assert_eq!(
            (endpoint.as_str(), credentials.token_file),
            ("db:1", Some("mine".into()))
        );
    }

    #[test]
    fn a_node_that_listens_everywhere_is_reached_over_loopback() {
        for (listen, reached) in [
            ("0.0.0.0:7480", "127.0.0.1:7480"),
            ("[::]:0", "[::1]:0"),
            ("10.1.0.1:7480", "10.1.0.1:7480"),
        ] {
            let listen: SocketAddr = listen.parse().expect("an address");
            assert_eq!(local_address(listen).to_string(), reached);
        }
    }

    #[test]
    fn a_node_that_listens_on_both_families_is_reached_over_the_one_that_works() {
        let only_ipv4 = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = only_ipv4.local_addr().expect("it is bound");
        assert_eq!(local_address((Ipv6Addr::UNSPECIFIED, address.port()).into()), address);
    }
}
