//! `synod start`: runs a node.

use std::ffi::OsString;
use std::io::{IsTerminal, stderr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Args;
use settings::{LogFormat, Settings, SettingsErrors, SettingsLayers};
use storage::{DirectoryStatus, Store};
use time::OffsetDateTime;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, reload};
use transport::wire::VersionRange;

use super::bootstrap::BootstrapMode;
use super::environment::environment;
use super::log_output::{JsonWriter, text_fields};
use super::output::{self, invalid_usage, print_error};
use super::warning_layer::WarningLayer;

/// The error of a start without settings.
const NO_SETTINGS: &str = "\
no settings were given. Choose one of:
  synod dev                                 run a single node, without any setup
  synod init NAME --node HOST,REGION ...    write the settings and certificates of a new cluster
  synod start --settings FILE               run a node that has its settings";

/// Runs a node until it receives a signal to stop
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod start --settings /etc/synod/synod.toml
  synod start --settings cluster.toml --node use1-b --data-dir /var/lib/synod-b
  synod start --settings node-6.toml --join join.toml
  SYNOD_LOG_FORMAT=json synod start --settings cluster.toml --set timing.election_timeout=2s

Exit codes: 0 the node stopped on request; 1 the node failed; 2 the settings are invalid.")]
pub(super) struct Arguments {
    /// The settings file (TOML); deploy/synod.toml documents every key
    #[arg(long, value_name = "FILE", env = "SYNOD_SETTINGS")]
    settings: Option<PathBuf>,
    #[command(flatten)]
    overrides: SettingsOverrides,
    /// For tests and unattended set-ups: creates a new cluster without waiting for `synod bootstrap`, and fails if the
    /// node has data. With a UTC deadline at most a day ahead, such as 2027-01-31T14:00:00Z, the flag applies only
    /// until then and is ignored if the node has data. While it applies, a node that has lost its disk may vote again
    #[arg(long, value_name = "UNTIL", env = "SYNOD_BOOTSTRAP", value_parser = BootstrapMode::parse)]
    #[arg(num_args = 0..=1, default_missing_value = "true")]
    bootstrap: Option<BootstrapMode>,
    /// Uses the join document even if too few members respond to confirm that it is unused. If the node has started
    /// with it before, acknowledged writes can be lost
    #[arg(long, env = "SYNOD_TRUST_JOIN_DOCUMENT")]
    trust_join_document: bool,
    /// Stops when standard input closes, for example because the parent process has exited
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
    /// For tests: uses these wire versions instead of this build's, such as 2-3
    #[arg(long, hide = true, value_parser = parse_versions)]
    wire_versions: Option<VersionRange>,
}

/// The flags that override a settings file.
#[derive(Debug, Args)]
pub(super) struct SettingsOverrides {
    /// This node, by number or name
    #[arg(long)]
    node: Option<String>,
    /// The data directory
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Overrides any setting, for example listen.clients=127.0.0.1:2379; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Joins a running cluster with the document that `synod member add` or `replace` wrote
    #[arg(long, value_name = "FILE")]
    join: Option<PathBuf>,
}

impl SettingsOverrides {
    /// Returns the layers of a node's settings: the file, the environment and these flags.
    pub(super) fn layers(&self, file: Option<&Path>) -> Result<SettingsLayers> {
        self.layers_in(file, environment())
    }

    /// Like [`Self::layers`], with these variables instead of the process's.
    pub(super) fn layers_in(
        &self,
        file: Option<&Path>,
        variables: Vec<(OsString, OsString)>,
    ) -> Result<SettingsLayers> {
        let mut layers = SettingsLayers::new();
        if let Some(path) = file {
            layers = layers.with_file(path)?;
        }
        layers = layers.with_environment(variables);
        if let Some(node) = &self.node {
            layers = layers.with_flag("node", node);
        }
        if let Some(directory) = &self.data_dir {
            layers = layers.with_flag("data_dir", path_as_str(directory)?);
        }
        if let Some(document) = &self.join {
            layers = layers.with_flag("join", path_as_str(document)?);
        }
        for pair in &self.set {
            let (key, value) = split_override(pair)?;
            layers = layers.with_flag(key, value);
        }
        Ok(layers)
    }
}

/// Returns the key and the value of a `--set` flag.
pub(super) fn split_override(pair: &str) -> Result<(&str, &str)> {
    let (key, value) = pair
        .split_once('=')
        .with_context(|| format!("--set {pair} is not KEY=VALUE"))?;
    Ok((key.trim(), value.trim()))
}

fn parse_versions(text: &str) -> Result<VersionRange> {
    let (oldest, newest) = text
        .split_once('-')
        .context("expected two numbers separated by a hyphen")?;
    let (oldest, newest): (u16, u16) = (oldest.parse()?, newest.parse()?);
    if oldest == 0 || newest < oldest || newest - oldest > 255 {
        bail!("expected an ascending range that starts above 0 and spans at most 256 versions");
    }
    Ok(VersionRange { oldest, newest })
}

pub(super) fn run(arguments: &Arguments, release_memory: fn()) -> ExitCode {
    let settings = match resolve_settings(arguments) {
        Ok(settings) => settings,
        Err(error) => return invalid_usage("start", error),
    };
    start_logging(&settings);
    let bootstrap = match should_bootstrap(arguments, &settings) {
        Ok(bootstrap) => bootstrap,
        Err(error) => return invalid_usage("start", error),
    };
    let start = server::StartOptions {
        bootstrap,
        trust_join_document: arguments.trust_join_document,
        exit_with_stdin: arguments.exit_with_stdin,
        wire_versions: arguments.wire_versions,
        release_memory: Some(release_memory),
        on_ready: None,
    };
    run_node("start", settings, start)
}

/// Runs the node in this process, and exits when it stops.
pub(super) fn run_node(command: &str, settings: Settings, start: server::StartOptions) -> ! {
    abort_on_panic();
    settings::permissions::restrict(&settings.data_dir);
    match server::run(settings, start) {
        Ok(()) => exit_immediately(0),
        Err(error) => {
            tracing::error!(%error, "the node failed");
            print_error(command, error);
            exit_immediately(1)
        }
    }
}

/// Returns whether this start bootstraps a new cluster.
fn should_bootstrap(arguments: &Arguments, settings: &Settings) -> Result<bool> {
    let bootstrap = arguments.bootstrap.unwrap_or_default();
    if bootstrap == BootstrapMode::Now && arguments.overrides.join.is_some() {
        bail!("--join cannot be used with --bootstrap: a node either joins a cluster or bootstraps one");
    }
    let has_data =
        settings.introduced.is_some() || Store::try_directory_status(&settings.data_dir)? == DirectoryStatus::Something;
    bootstrap.should_bootstrap(has_data, OffsetDateTime::now_utc())
}

/// Exits immediately, without running destructors. Threads that use the journal or the state may still be blocked on a
/// failing disk (A5). A normal exit would destroy RocksDB's global objects while those threads use them, which
/// sometimes crashes the process with a signal.
fn exit_immediately(code: i32) -> ! {
    output::flush();
    signal_hook::low_level::exit(code)
}

fn resolve_settings(arguments: &Arguments) -> Result<Settings> {
    match Settings::resolve(&arguments.overrides.layers(arguments.settings.as_deref())?) {
        Err(errors) if arguments.settings.is_none() && is_unconfigured(&errors) => bail!(NO_SETTINGS),
        resolved => Ok(resolved?),
    }
}

/// Returns whether the only errors are missing keys, and not even a cluster or a CA is named.
fn is_unconfigured(SettingsErrors(errors): &SettingsErrors) -> bool {
    let is_reported = |key: &str| errors.iter().any(|error| error.key == key);
    errors.iter().all(|error| error.origin.is_empty()) && is_reported("cluster") && is_reported("certificates.ca_file")
}

/// Converts a path to a setting's value, which must be UTF-8.
pub(super) fn path_as_str(path: &Path) -> Result<&str> {
    path.to_str()
        .with_context(|| format!("the path {} is not valid UTF-8", path.display()))
}

/// Sets up logging to standard error, and logs the warnings about the settings. Standard output is reserved for results.
pub(super) fn start_logging(settings: &Settings) {
    let log = &settings.log;
    let (filter, handle) = reload::Layer::new(log_filter(&log.level));
    let lines = tracing_subscriber::fmt::layer()
        // The library would report a failed write on standard error as well, and panic when that fails too. Drop the
        // log line instead.
        .log_internal_errors(false)
        .with_ansi(stderr().is_terminal());
    let filtered = tracing_subscriber::registry().with(filter).with(WarningLayer);
    match log.format {
        LogFormat::Text => filtered
            .with(lines.fmt_fields(text_fields()).with_writer(stderr))
            .init(),
        LogFormat::Json => filtered
            .with(lines.json().flatten_event(true).with_writer(|| JsonWriter(stderr())))
            .init(),
    }
    // Reloading fails only after the subscriber has been dropped, which the global one never is.
    let reload = move |directives: &str| drop(handle.reload(log_filter(directives)));
    base::log_filter::register(&log.level, Box::new(reload));
    for remark in settings.warnings() {
        tracing::warn!("{remark}");
    }
}

/// Returns the filter for `directives`. Unless they name it, the bucket's client is silent: it would log every retry
/// with an error text that may contain a secret, and the archiver reports failures itself.
fn log_filter(directives: &str) -> EnvFilter {
    EnvFilter::new(format!("object_store=off,{directives}"))
}

/// Makes any panic abort the process. A panic means a violated invariant, and no thread may continue with corrupt
/// state.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::force_capture();
        tracing::error!(%panic, %backtrace, "panic, aborting the process; restart the node and report this as a bug");
        std::process::abort();
    }));
}
