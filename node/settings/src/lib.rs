//! A node's settings, resolved once into typed values.
//!
//! Later layers win: the defaults, the TOML file, the environment (`SYNOD_LISTEN_CLIENTS` is `listen.clients`), and the
//! flags (`--set listen.clients=…`). Every value records its origin, down to the line, and *all* errors are reported
//! together. An unknown key is an error that suggests the nearest known key, so a typo is never ignored.
//! `deploy/synod.toml` documents every key, and a test generates the settings reference from it.
//!
//! The quorum system and the members (`system`, `alpha`, `[[member]]`) are the configuration of the cluster's first slot.
//! They are read only at the first start, which records them in the data directory; later changes are in the log.
//!
//! * [`document`]: TOML with line numbers
//! * [`layers`]: file, environment and flags, merged by the `config` crate
//! * `renamed`: the former names of settings, which are errors
//! * [`keys`]: extracts typed values and collects errors
//! * `timing`, `limits`, [`compaction`]: intervals and timeouts, limits, and history retention
//! * `backup`: continuous backup
//! * [`genesis`]: members and quorum system
//! * `initial_goal`: the survival goal of a new cluster
//! * `bootstrap`: the initial configuration in the data directory of an initial member
//! * [`restored`]: the common first epoch of the nodes of a restored cluster
//! * [`join`]: the join document of a node that joins a running cluster
//! * `self_join`: joining without such a document
//! * [`keyspace`]: the settings of keyspaces other than `default`
//! * `credentials`: readable copies of protected files
//! * `warnings`: warnings about valid settings with unexpected effects
//! * [`tls`]: TLS for the client port and the admin port
//! * [`token`]: the admin token
//! * [`normalize`]: whitespace and URL schemes
//! * [`units`]: `100ms`, `64MiB`

mod advertise;
mod backup;
mod bootstrap;
mod compaction;
mod credentials;
pub mod document;
mod error;
mod etcd_version;
pub mod genesis;
mod initial_goal;
pub mod join;
mod keys;
pub mod keyspace;
mod layers;
mod limits;
mod log_level;
pub mod memory;
pub mod normalize;
mod origins;
pub mod permissions;
pub mod recipients;
mod renamed;
pub mod reserve;
pub mod restored;
mod self_join;
mod timing;
mod tls;
pub mod token;
pub mod toml_error;
mod trace;
mod units;
mod validation;
mod value_error;
mod warnings;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::clock::MAX_RATE_PPM;
use paxos::LeaseOptions;
use quorum::local_reads::DEFAULT_MAX_ROUND_TRIP;
use quorum::{Configuration, NodeId};

pub use advertise::AdvertiseSettings;
pub use backup::{BackupSettings, shares_provider};
pub use base::units::{ParseUnitError, parse_bytes, parse_duration};
pub use bootstrap::FILE_NAME as FOUNDED;
pub use compaction::{CompactionSettings, Retention};
pub use credentials::CredentialDirectory;
pub use error::FileError;
pub use etcd_version::EtcdVersion;
pub use initial_goal::InitialGoal;
pub use keys::has_unexpanded_tilde;
pub use layers::{SettingsLayers, is_setting};
pub use limits::Limits;
pub use log_level::{LogLevelError, parse as parse_log_level};
pub use origins::AllowedOrigins;
pub use self_join::SelfJoinSettings;
pub use timing::{DEFAULT_AUTH_TOKEN_TTL, TimingSettings, min_lease_ttl};
pub use tls::{ClientCa, OtherPortTrust, PortTlsSettings, TlsVersion};
pub use validation::{SettingError, SettingsErrors};

use base::rate_limit::RateLimit;
use transport::{CongestionControl, DetourMode};

use keys::SettingsReader;
use layers::MergedLayers;
use value_error::ValueError;

/// The default disk reserve. It leaves space for the work in progress when a node stops accepting writes: memtable
/// flushes of journal and state, their log files, and a compaction.
const DEFAULT_RESERVE_BYTES: usize = 512 << 20;

/// The settings of the scrub.
#[derive(Clone, Debug)]
pub struct ScrubSettings {
    /// The read rate limit, shared by the scrubs of all keyspaces; `None` disables the scrub.
    pub rate_limit: Option<RateLimit>,
    /// Pause between two passes.
    pub pause: Duration,
}

/// The validated settings of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The cluster's name; nodes of clusters with different names ignore each other.
    pub cluster: String,
    /// This node's number.
    pub node: NodeId,
    /// The data directory, which contains the journal and the state.
    pub data_dir: PathBuf,
    /// Where the node listens.
    pub listen: ListenAddresses,
    /// The origins of web pages that may call the client API.
    pub cors: AllowedOrigins,
    /// The DNS domain whose subdomains name keyspaces.
    pub domain: Option<String>,
    /// The dedicated client ports of keyspaces.
    pub keyspace_ports: Vec<(String, SocketAddr)>,
    /// The version of etcd that clients see.
    pub etcd_version: EtcdVersion,
    /// The admin token file. Without one, changes are accepted only from this machine.
    pub admin_token_file: Option<PathBuf>,
    /// Whether the client port accepts changes of membership and leadership.
    pub client_port_operations: bool,
    /// The file of the audit log; `None` means the ordinary log.
    pub audit_file: Option<PathBuf>,
    /// The node's certificate for its peers.
    pub certificates: PeerCertificateFiles,
    /// TLS for the client port; `None` means plaintext.
    pub client_tls: Option<PortTlsSettings>,
    /// TLS for the admin port; `None` means plaintext.
    pub http_tls: Option<PortTlsSettings>,
    /// The members and the quorum system of the first slot.
    pub genesis: Configuration,
    /// The cluster's identity. It is `None` while the disk is empty, and in a cluster from release 0.8.0 or earlier.
    pub identity: Option<storage::ClusterIdentity>,
    /// The members and quorum system in the settings file, if they differ from those recorded at the first start. They
    /// have no effect, and are kept only for a warning.
    overridden: Option<Configuration>,
    /// The survival goal that `default` gets after the bootstrap.
    pub initial_goal: Option<InitialGoal>,
    /// The unknown environment variables that begin with `SYNOD_`.
    ignored_variables: Vec<String>,
    /// The keyspace of these settings; `None` for `default`.
    pub keyspace: Option<keyspace::KeyspaceIdentity>,
    /// For a node that joined after the bootstrap: the configuration that made it a member.
    pub introduced: Option<Configuration>,
    /// The join document that the administrator provided, if it still exists.
    pub join_document: Option<PathBuf>,
    /// The self-join settings; `None` if self-join is disabled.
    pub self_join: Option<SelfJoinSettings>,
    /// The values that this node records in its member entry.
    pub advertise: AdvertiseSettings,
    /// Overrides of the members' peer addresses, as `host:port`.
    pub dial: BTreeMap<NodeId, String>,
    /// Intervals and timeouts.
    pub timing: TimingSettings,
    /// The inverse leader priority: a node with a higher value waits longer before it campaigns.
    pub reluctance: u32,
    /// How long a node with a lower reluctance must have been available before this node transfers leadership to it.
    /// `None` disables this failback.
    pub failback_delay: Option<Duration>,
    /// The options of read leases. Without leases, a quorum round trip confirms each read.
    pub lease: Option<LeaseOptions>,
    /// The maximum clock drift, in parts per million.
    pub clock_drift_ppm: u32,
    /// The maximum round-trip time to the leader at which a node may still serve local reads.
    pub max_reader_round_trip: Duration,
    /// Congestion control for connections to peers.
    pub congestion: CongestionControl,
    /// Whether this node uses and forwards detours around failed links.
    pub detours: DetourMode,
    /// Whether this node probes its leaders' hosts, to detect a failed machine before the election timeout.
    pub host_probes: bool,
    /// The limits on requests, queues and the journal.
    pub limits: Limits,
    /// Automatic compaction.
    pub compaction: CompactionSettings,
    /// The settings for sending snapshots to lagging peers.
    pub catch_up: CatchUpSettings,
    /// Continuous backup.
    pub backup: BackupSettings,
    /// The settings of the scrub.
    pub scrub: ScrubSettings,
    /// Space that must be free on the disk of the data directory for the node to accept writes.
    pub reserve_bytes: u64,
    /// The size of the store above which clients cannot add data; 0 means no limit.
    pub quota_bytes: u64,
    /// The interval of test writes that change nothing; zero disables them.
    pub canary: Duration,
    /// The logging settings.
    pub log: LogSettings,
    /// The URL of the OpenTelemetry collector.
    pub otlp_endpoint: Option<String>,
    /// For tests: a delay for every sync of the journal, to simulate a slow disk.
    pub sync_delay: Duration,
    /// For tests: makes the node's clock run fast (or slow, if negative) by this many parts per million.
    pub clock_rate_ppm: i32,
}

/// The addresses on which a node listens.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ListenAddresses {
    /// QUIC for peers, UDP.
    pub peers: SocketAddr,
    /// The etcd API for clients, TCP.
    pub clients: SocketAddr,
    /// Metrics, probes and status, TCP.
    pub http: SocketAddr,
}

/// The files of a node's certificate for peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificateFiles {
    /// The CA certificates that peers are verified against, in PEM.
    pub ca: PathBuf,
    /// This node's certificate, which carries its identity, in PEM.
    pub certificate: PathBuf,
    /// The certificate's private key, in PEM.
    pub key: PathBuf,
}

/// The settings for sending snapshots to lagging peers.
#[derive(Clone, Debug)]
pub struct CatchUpSettings {
    /// The rate limit for all snapshots that this node sends, shared by all its keyspaces.
    pub rate_limit: RateLimit,
}

/// The default of `log.slow_request`. It is longer than a normal write takes between two continents.
const DEFAULT_SLOW_REQUEST_THRESHOLD: Duration = Duration::from_millis(500);

/// The logging settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// The format of lines.
    pub format: LogFormat,
    /// A level, or directives such as `info,synod::transport=debug`.
    pub level: String,
    /// Requests that take at least this long are logged; zero disables that.
    pub slow_request: Duration,
}

/// The format of log lines.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Settings {
    /// Returns whether other machines can connect to a client port without a client certificate.
    #[must_use]
    pub fn accepts_any_client(&self) -> bool {
        let mut ports = (self.keyspace_ports.iter().map(|(_, port)| port)).chain([&self.listen.clients]);
        let client_ca = self.client_tls.as_ref().and_then(|tls| tls.client_ca.as_ref());
        ports.any(|port| !port.ip().is_loopback()) && client_ca.is_none_or(|ca| !ca.required)
    }

    /// Merges the layers and validates the result. The error lists every invalid key with the origin of its value.
    pub fn resolve(layers: &SettingsLayers) -> Result<Settings, SettingsErrors> {
        let MergedLayers {
            values,
            errors: mut faults,
            syntax_errors,
        } = layers.merge();
        if !syntax_errors.is_empty() {
            return Err(SettingsErrors(syntax_errors));
        }
        let mut keys = SettingsReader::new(values, layers.directory());
        let read = Settings::read(&mut keys);
        faults.extend(keys.finish());
        match read {
            Some(mut settings) if faults.is_empty() => {
                settings.ignored_variables = layers.ignored().map(str::to_owned).collect();
                Ok(settings)
            }
            _ => {
                faults.sort();
                Err(SettingsErrors(faults))
            }
        }
    }

    /// Reads every key. Returns `None` after recording an error in `keys` if a key is missing or invalid.
    fn read(keys: &mut SettingsReader) -> Option<Settings> {
        // Every key is read before the first early return, so that all errors are reported together.
        let data_dir = keys.path("data_dir");
        keys.read_credentials_directory();
        let invited = join::read(keys, data_dir.as_deref());
        let (join, join_document) = match invited.clone().flatten() {
            Some(join::JoinSource { joining, given }) => (Some(joining), given),
            None => (None, None),
        };
        let cluster = match &join {
            Some(join) => keys.or("cluster", join.cluster.clone(), keys::cluster),
            None => keys.required("cluster", keys::cluster),
        };
        let listen = ListenAddresses::read(keys);
        let cors = keys.or("listen.cors", AllowedOrigins::none(), AllowedOrigins::parse);
        let domain = keys.or("listen.domain", None, keyspace::domain);
        let keyspace_ports = keys.or("listen.keyspaces", Vec::new(), keyspace::ports);
        if let Some(listen) = listen {
            listen.check_conflicts(keyspace_ports.as_deref().unwrap_or_default(), keys);
        }
        let etcd_version = keys.or("listen.reported_etcd_version", EtcdVersion::DEFAULT, EtcdVersion::parse);
        let admin_token_file = read_admin_token(keys);
        let client_port_operations = keys.or("admin.client_port_operations", true, keys::boolean);
        let audit_file = keys.optional_path("audit.file");
        let certificates = PeerCertificateFiles::read(keys);
        let served = tls::read(keys);
        let timing = TimingSettings::read(keys);
        let reluctance = keys.or("reluctance", 0, |text| keys::integer(text, 0..=1000));
        let failback_delay = keys.or("failback_delay", Duration::from_secs(30), units::duration);
        let lease = read_lease(keys);
        let max_reader_round_trip = keys.or("reads.max_round_trip", DEFAULT_MAX_ROUND_TRIP, units::positive_duration);
        let congestion = keys.or("peers.congestion_control", CongestionControl::Rate, |text| match text {
            "rate" => Ok(CongestionControl::Rate),
            "cubic" => Ok(CongestionControl::Cubic),
            _ => Err(ValueError::Neither("rate", "cubic")),
        });
        let detours = keys.or("peers.detours", DetourMode::On, |text| match text {
            "on" => Ok(DetourMode::On),
            "off" => Ok(DetourMode::Off),
            "anywhere" => Ok(DetourMode::Anywhere),
            _ => Err(ValueError::DetourMode),
        });
        let host_probes = keys.or("peers.host_probes", true, keys::boolean);
        let limits = Limits::read(keys);
        let compaction = CompactionSettings::read(keys);
        let catch_up = CatchUpSettings::read(keys);
        let backup = BackupSettings::read(keys, data_dir.as_deref());
        let scrub = read_scrub(keys);
        let reserve_bytes = keys.or("storage.reserve_bytes", DEFAULT_RESERVE_BYTES, units::bytes);
        let quota_bytes = keys.or("storage.quota_bytes", 0, units::bytes_or_zero);
        let canary = keys.or("canary.interval", Duration::ZERO, units::duration);
        let log = LogSettings::read(keys);
        let otlp_endpoint = trace::read_endpoint(keys);
        let sync_delay = keys.or("sync_delay", Duration::ZERO, units::duration);
        let clock_rate_ppm = keys.or("clock_rate_ppm", 0, clock_rate);
        let node = match &join {
            Some(join) => keys.or("node", join.node.to_string(), |text| Ok(text.to_owned())),
            None => keys.required("node", |text| Ok(text.to_owned())),
        };
        let genesis = genesis::read(keys, join.as_ref(), data_dir.as_deref());
        let introduced = join.as_ref().map(|join| join.introduced.clone());
        // A joining node is a member of the newest configuration, but perhaps not of the first.
        let members = introduced
            .as_ref()
            .or(genesis.as_ref().map(|genesis| &genesis.configuration));
        let dial = genesis::read_dial(keys);
        let advertise = AdvertiseSettings::read(keys);
        let mut self_join = SelfJoinSettings::read(keys);
        let is_blank = join.is_none()
            && data_dir
                .as_ref()
                .is_some_and(|dir| !bootstrap::has_entry(keys, dir, "journal"));
        let initial_goal = InitialGoal::read(keys, members, is_blank);
        let enabled = self_join.as_mut().and_then(Option::as_mut).filter(|_| is_blank);
        let newcomer =
            enabled.and_then(|enabled| enabled.identify_new_node(node.as_ref()?, certificates.as_ref()?, members?));
        let node = newcomer.or_else(|| genesis::find_own_member(keys, node, members));
        if let (Some(join), Some(cluster), Some(node)) = (&join, &cluster, &node)
            && (&join.cluster, join.node) != (cluster, *node)
        {
            keys.add_error(
                "join",
                &format!(
                    "is for node {} of cluster {}, not for this one",
                    join.node, join.cluster
                ),
            );
        }
        invited?;
        let (lease, clock_drift_ppm) = lease?;
        let genesis = genesis?;
        let served = served?;
        Some(Settings {
            cluster: cluster?,
            node: node?,
            data_dir: data_dir?,
            listen: listen?,
            cors: cors?,
            etcd_version: etcd_version?,
            domain: domain?,
            keyspace_ports: keyspace_ports?,
            admin_token_file: admin_token_file?,
            client_port_operations: client_port_operations?,
            audit_file,
            certificates: certificates?,
            client_tls: served.clients,
            http_tls: served.http,
            genesis: genesis.configuration,
            identity: genesis.identity,
            overridden: genesis.overridden,
            initial_goal: initial_goal?,
            ignored_variables: Vec::new(),
            keyspace: None,
            introduced,
            join_document,
            self_join: self_join?,
            advertise: advertise?,
            dial,
            timing: timing?,
            reluctance: u32::try_from(reluctance?).ok()?,
            failback_delay: failback_delay.map(|span| (!span.is_zero()).then_some(span))?,
            lease,
            clock_drift_ppm,
            max_reader_round_trip: max_reader_round_trip?,
            congestion: congestion?,
            detours: detours?,
            host_probes: host_probes?,
            limits: limits?,
            compaction: compaction?,
            catch_up: catch_up?,
            backup: backup?,
            scrub: scrub?,
            reserve_bytes: reserve_bytes? as u64,
            quota_bytes: quota_bytes? as u64,
            canary: canary?,
            log: log?,
            otlp_endpoint: otlp_endpoint?,
            sync_delay: sync_delay?,
            clock_rate_ppm: clock_rate_ppm?,
        })
    }

    /// Records the first configuration in the data directory. A joining node saves its join document, so that the
    /// original is no longer needed. An initial member saves the initial configuration, so that later edits of the
    /// settings cannot change it.
    pub fn save_initial_configuration(&self) -> std::io::Result<()> {
        let Some(introduced) = &self.introduced else {
            return bootstrap::save(&self.data_dir, &self.cluster, &self.genesis, self.identity);
        };
        let joining = join::ValidatedJoin {
            cluster: self.cluster.clone(),
            node: self.node,
            identity: self.identity,
            genesis: self.genesis.clone(),
            introduced: introduced.clone(),
        };
        joining.save(&self.data_dir)
    }

    /// Returns this node's member entry in the newest configuration of its settings.
    #[must_use]
    pub fn member(&self) -> Option<&quorum::Member> {
        self.introduced.as_ref().unwrap_or(&self.genesis).member(self.node)
    }

    /// Returns the ID of the log on the wire. The ID of `default` is the cluster ID.
    #[must_use]
    pub fn cluster_id(&self) -> paxos::ClusterId {
        if let Some(keyspace) = &self.keyspace {
            return keyspace.log;
        }
        match self.identity {
            Some(identity) => paxos::ClusterId(identity.id),
            None => restored::cluster_id(&self.cluster, self.genesis.epoch()),
        }
    }

    /// Replaces the initial configuration with the one recorded in the data directory `dir`, because the settings on
    /// this machine may differ from the recorded one.
    pub fn load_initial_configuration(&mut self, dir: &Path) -> Result<(), FileError> {
        (self.genesis, self.identity) = match (join::load_saved(dir)?, bootstrap::load(dir)?) {
            (Some(join), _) => (join.genesis, join.identity),
            (None, Some(founded)) => (bootstrap::effective(&founded.genesis, &self.genesis), founded.identity),
            (None, None) => (restored::apply_recorded_epoch(dir, self.genesis.clone())?, None),
        };
        Ok(())
    }
}

/// Reads the admin token once, so that a node does not start with an unusable file. Each admin request reads the file
/// again, because it may be replaced.
fn read_admin_token(keys: &mut SettingsReader) -> Option<Option<PathBuf>> {
    let Some(path) = keys.optional_file("admin.token_file") else {
        return Some(None);
    };
    match token::read(&path) {
        Ok(_) => Some(Some(path)),
        Err(error) => {
            keys.add_error("admin.token_file", &error.to_string());
            None
        }
    }
}

/// Parses `clock_rate_ppm`.
fn clock_rate(text: &str) -> Result<i32, ValueError> {
    let rate: Option<i32> = text.trim().parse().ok();
    rate.filter(|rate| rate.unsigned_abs() <= MAX_RATE_PPM)
        .ok_or_else(|| ValueError::Integer {
            text: text.to_owned(),
            min: -i128::from(MAX_RATE_PPM),
            max: i128::from(MAX_RATE_PPM),
        })
}

/// Returns the read lease options and the clock drift. Read leases are off by default, because they depend on clocks.
/// The drift is returned separately, because client leases always need it.
fn read_lease(keys: &mut SettingsReader) -> Option<(Option<LeaseOptions>, u32)> {
    let duration = keys.or("reads.lease", Duration::ZERO, units::duration);
    let drift = keys.or("reads.clock_drift_ppm", 1_000, |text| keys::integer(text, 0..=200_000));
    let lease = LeaseOptions {
        duration: duration?,
        drift_ppm: u32::try_from(drift?).ok()?,
    };
    Some(((!lease.duration.is_zero()).then_some(lease), lease.drift_ppm))
}

impl ListenAddresses {
    fn read(keys: &mut SettingsReader) -> Option<ListenAddresses> {
        let peers = keys.or("listen.peers", SocketAddr::from(([0, 0, 0, 0], 7400)), keys::socket);
        let clients = keys.or("listen.clients", SocketAddr::from(([127, 0, 0, 1], 2379)), keys::socket);
        let http = keys.or("listen.http", SocketAddr::from(([127, 0, 0, 1], 7480)), keys::socket);
        Some(ListenAddresses {
            peers: peers?,
            clients: clients?,
            http: http?,
        })
    }

    /// Records an error for each TCP port that cannot be bound beside an earlier one. Peers use UDP.
    fn check_conflicts(self, keyspaces: &[(String, SocketAddr)], keys: &mut SettingsReader) {
        let mut ports = vec![("listen.clients", self.clients), ("listen.http", self.http)];
        ports.extend(keyspaces.iter().map(|(_, address)| ("listen.keyspaces", *address)));
        for (position, (key, address)) in ports.iter().enumerate() {
            if let Some((owner, _)) = ports[..position].iter().find(|(_, other)| overlap(*address, *other)) {
                keys.add_error(key, &format!("{address} is taken by {owner}"));
            }
        }
    }
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let has_wildcard = one.is_ipv4() == other.is_ipv4() && (one.ip().is_unspecified() || other.ip().is_unspecified());
    one.port() != 0 && one.port() == other.port() && (one == other || has_wildcard)
}

impl PeerCertificateFiles {
    fn read(keys: &mut SettingsReader) -> Option<PeerCertificateFiles> {
        let ca = keys.peer_file("certificates.ca_file");
        let certificate = keys.peer_file("certificates.cert_file");
        let key = keys.peer_file("certificates.key_file");
        Some(PeerCertificateFiles {
            ca: ca?,
            certificate: certificate?,
            key: key?,
        })
    }
}

impl CatchUpSettings {
    fn read(keys: &mut SettingsReader) -> Option<CatchUpSettings> {
        let max_bytes_per_second = keys.or("catch_up.max_bytes_per_second", 32 << 20, |text| {
            // A snapshot chunk is about 1 MiB, and the receiver times out if none arrives for a few seconds.
            units::bytes(text).and_then(|bytes| match bytes {
                0..0x10_0000 => Err(ValueError::RateTooLow {
                    consequence: "snapshot transfers would time out",
                }),
                _ => Ok(bytes),
            })
        });
        Some(CatchUpSettings {
            rate_limit: RateLimit::new(max_bytes_per_second? as u64),
        })
    }
}

fn read_scrub(keys: &mut SettingsReader) -> Option<ScrubSettings> {
    let bytes_per_second = keys.or("scrub.bytes_per_second", 4 << 20, units::bytes_or_zero);
    let pause = keys.or("scrub.pause", Duration::from_secs(24 * 3600), units::positive_duration);
    let bytes_per_second = bytes_per_second? as u64;
    Some(ScrubSettings {
        rate_limit: (bytes_per_second > 0).then(|| RateLimit::new(bytes_per_second)),
        pause: pause?,
    })
}

impl LogSettings {
    fn read(keys: &mut SettingsReader) -> Option<LogSettings> {
        let format = keys.or("log.format", LogFormat::Text, |text| match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => Err(ValueError::Neither("\"text\"", "\"json\"")),
        });
        let level = keys.or("log.level", log_level::DEFAULT_LEVEL.to_owned(), |text| {
            log_level::parse(text).map_err(ValueError::from)
        });
        let slow_request = keys.or("log.slow_request", DEFAULT_SLOW_REQUEST_THRESHOLD, units::duration);
        Some(LogSettings {
            slow_request: slow_request?,
            format: format?,
            level: level?,
        })
    }
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
