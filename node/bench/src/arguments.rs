//! The generator's command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use client::connection::{LoginOptions, TlsOptions};
use settings::normalize::host_and_port;
use settings::parse_duration;

use super::error::UsageError;
use super::keep_alives::KeepAliveWorkload;
use super::plan::{BenchPlan, RunLength, WorkloadKind};

/// Measures the throughput and latency of a cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod bench put --endpoints 127.0.0.1:2379 --target-leader --clients 64 --duration 10s
  synod bench range --endpoints a:2379,b:2379,c:2379 --clients 256 --consistency serializable
  synod bench txn-put --ops 100 --clients 32 --total 10000 -o json
  synod bench mixed --reads 0.9 --rate 2000 --duration 30s
  synod bench watch --watchers 1000 --rate 1000
  synod bench keep-alive --leases 100000 --every 5s --prefill

Exit codes: 0 measured, 1 no request succeeded, 2 invalid arguments or no endpoint reachable.")]
pub struct BenchArgs {
    #[command(subcommand)]
    operation: WorkloadCommand,
}

#[derive(Debug, Subcommand)]
enum WorkloadCommand {
    /// Writes one key per request
    Put(CommonArgs),
    /// Reads one key per request
    Range {
        #[command(flatten)]
        common: CommonArgs,
        /// Whether a read must see every write that was acknowledged before it
        #[arg(long, value_enum, default_value = "linearizable")]
        consistency: Consistency,
        /// Read all keys with each request, up to this number, instead of one key
        #[arg(long, value_name = "KEYS")]
        limit: Option<i64>,
        /// Count all keys with each request instead of reading one
        #[arg(long, conflicts_with = "limit")]
        count: bool,
    },
    /// Writes many keys per request, in one transaction
    TxnPut {
        #[command(flatten)]
        common: CommonArgs,
        /// Puts in each transaction (etcd accepts up to 128)
        #[arg(long, default_value_t = 100)]
        ops: usize,
    },
    /// Mixes reads and puts of one key per request
    Mixed {
        #[command(flatten)]
        common: CommonArgs,
        /// Whether a read must see every write that was acknowledged before it
        #[arg(long, value_enum, default_value = "linearizable")]
        consistency: Consistency,
        /// Share of reads, 0 to 1
        #[arg(long, default_value_t = 0.8)]
        reads: f64,
    },
    /// Writes watched keys, and measures the time from a put until its watchers receive the event
    Watch {
        #[command(flatten)]
        common: CommonArgs,
        /// Number of watches, each on one key
        #[arg(long, default_value_t = 1000)]
        watchers: u64,
        /// Makes every watch cover all keys
        #[arg(long)]
        prefix: bool,
        /// Number of streams that the watches share, each with its own connection [default: one for every ten watches]
        #[arg(long)]
        streams: Option<usize>,
        /// Number of additional clients that watch all keys and never read their events
        #[arg(long, default_value_t = 0)]
        silent: usize,
    },
    /// Keeps leases alive; each client has a stream and its share of the leases. --prefill grants them first
    KeepAlive {
        #[command(flatten)]
        common: CommonArgs,
        /// Number of leases
        #[arg(long, default_value_t = 10_000)]
        leases: u64,
        /// Time between two renewals of a lease
        #[arg(long, value_parser = parse_duration, default_value = "5s")]
        every: Duration,
        /// Time to live of a lease, in seconds
        #[arg(long, default_value_t = 60)]
        ttl: i64,
    },
}

/// How fresh a read must be.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub enum Consistency {
    /// Sees every write acknowledged before the read began.
    Linearizable,
    /// Reads the member's local state, which may be stale.
    Serializable,
}

#[derive(Clone, Debug, Args)]
struct CommonArgs {
    /// Client addresses of the members (host:port), separated by commas
    #[arg(
        long,
        env = "SYNOD_BENCH_ENDPOINTS",
        default_value = "127.0.0.1:2379",
        value_delimiter = ','
    )]
    endpoints: Vec<String>,
    /// Sends all requests to the leader
    #[arg(long)]
    target_leader: bool,
    /// Number of concurrent clients, each with one request in flight
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// HTTP/2 connections that the clients share [default: one for every ten clients]
    #[arg(long)]
    connections: Option<usize>,
    /// Stops after this many measured requests
    #[arg(long, conflicts_with = "duration")]
    total: Option<u64>,
    /// Stops after this long, warm-up not counted [default: 10s]
    #[arg(long, value_parser = parse_duration)]
    duration: Option<Duration>,
    /// How long to run before measuring
    #[arg(long, value_parser = parse_duration, default_value = "1s")]
    warm_up: Duration,
    /// Number of distinct keys
    #[arg(long, default_value_t = 100_000)]
    key_space: u64,
    /// Key size in bytes, at least 8
    #[arg(long, default_value_t = 16)]
    key_size: usize,
    /// Value size in bytes
    #[arg(long, default_value_t = 256)]
    value_size: usize,
    /// Requests per second over all clients [default: unlimited]
    #[arg(long)]
    rate: Option<f64>,
    /// Timeout of a request
    #[arg(long, value_parser = parse_duration, default_value = "10s")]
    timeout: Duration,
    /// Number of threads, each with its share of clients and connections
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Seed of the sequence of keys
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Writes every key once before the measurement
    #[arg(long)]
    prefill: bool,
    /// Writes a CSV row for each second, including the warm-up: responses, errors and the longest time without a
    /// response
    #[arg(long, value_name = "FILE")]
    series: Option<PathBuf>,
    #[command(flatten)]
    trust: TlsOptions,
    #[command(flatten)]
    login: LoginOptions,
}

impl BenchArgs {
    fn common(&self) -> &CommonArgs {
        match &self.operation {
            WorkloadCommand::Put(common)
            | WorkloadCommand::Range { common, .. }
            | WorkloadCommand::TxnPut { common, .. }
            | WorkloadCommand::Mixed { common, .. }
            | WorkloadCommand::Watch { common, .. }
            | WorkloadCommand::KeepAlive { common, .. } => common,
        }
    }

    pub(super) fn trust(&self) -> &TlsOptions {
        &self.common().trust
    }

    pub(super) fn login(&self) -> &LoginOptions {
        &self.common().login
    }

    /// Validates the arguments and converts them to a plan.
    pub(super) fn plan(&self) -> Result<BenchPlan, UsageError> {
        let (work, common) = (self.operation.work(), self.common());
        work.check(common.key_space, common.value_size)?;
        let endpoints: Result<Vec<_>, _> = common.endpoints.iter().map(|text| endpoint(text)).collect();
        let clients = positive(common.clients, "clients")?;
        let threads = positive(common.threads, "threads")?.min(clients);
        let connections = positive(common.connections.unwrap_or(clients.div_ceil(10)), "connections")?;
        if common.key_size < 8 {
            return Err(UsageError::KeyTooSmall(common.key_size));
        }
        if let Some(rate) = common.rate
            && !(rate.is_finite() && rate > 0.0)
        {
            return Err(UsageError::InvalidRate(rate));
        }
        let length = match (common.total, common.duration) {
            (Some(total), _) => RunLength::Requests(total),
            (None, duration) => RunLength::Time(duration.unwrap_or(Duration::from_secs(10))),
        };
        Ok(BenchPlan {
            work,
            endpoints: endpoints?,
            target_leader: common.target_leader,
            clients,
            connections: connections.clamp(threads, clients),
            threads,
            length,
            warm_up: common.warm_up,
            key_space: work.keys(common.key_space),
            key_size: common.key_size,
            value_size: common.value_size,
            rate: common.rate,
            timeout: common.timeout,
            seed: common.seed,
            prefill: common.prefill,
            series: common.series.clone(),
        })
    }
}

impl WorkloadCommand {
    fn work(&self) -> WorkloadKind {
        let serializable = |consistency: Consistency| consistency == Consistency::Serializable;
        match *self {
            WorkloadCommand::Put(_) => WorkloadKind::Put,
            WorkloadCommand::Range {
                consistency,
                limit,
                count,
                ..
            } => {
                let serializable = serializable(consistency);
                match limit {
                    Some(limit) => WorkloadKind::List { serializable, limit },
                    None if count => WorkloadKind::Count { serializable },
                    None => WorkloadKind::Range { serializable },
                }
            }
            WorkloadCommand::TxnPut { ops, .. } => WorkloadKind::TxnPut { ops },
            WorkloadCommand::Mixed { consistency, reads, .. } => WorkloadKind::Mixed {
                serializable: serializable(consistency),
                reads,
            },
            WorkloadCommand::Watch {
                watchers,
                prefix,
                streams,
                silent,
                ..
            } => WorkloadKind::Watch {
                watchers,
                prefix,
                streams: streams.unwrap_or(watchers.div_ceil(10) as usize).min(watchers as usize),
                silent,
            },
            WorkloadCommand::KeepAlive { leases, every, ttl, .. } => {
                WorkloadKind::KeepAlive(KeepAliveWorkload { leases, every, ttl })
            }
        }
    }
}

fn positive(value: usize, name: &'static str) -> Result<usize, UsageError> {
    match value {
        0 => Err(UsageError::Zero(name)),
        value => Ok(value),
    }
}

/// Validates an endpoint, which may be a URL. The scheme is kept, because it selects TLS.
fn endpoint(text: &str) -> Result<String, UsageError> {
    let url = text.trim().trim_end_matches('/');
    match host_and_port(url).rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(url.to_owned()),
        _ => Err(UsageError::InvalidEndpoint(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        arguments: BenchArgs,
    }

    fn plan(line: &str) -> Result<BenchPlan, String> {
        TestCommand::try_parse_from(line.split(' '))
            .map_err(|error| error.to_string())?
            .arguments
            .plan()
            .map_err(|error| error.to_string())
    }

    #[test]
    fn ten_clients_share_a_connection_by_default() {
        assert_eq!(plan("bench put --clients 64").expect("valid").connections, 7);
        assert_eq!(
            plan("bench put --clients 64 --connections 64")
                .expect("valid")
                .connections,
            64
        );
        assert_eq!(
            plan("bench put --clients 2 --connections 64")
                .expect("valid")
                .connections,
            2
        );
    }

    #[test]
    fn every_key_that_is_put_has_a_watcher() {
        assert_eq!(plan("bench watch --watchers 30").expect("valid").key_space, 30);
        assert_eq!(plan("bench watch --key-space 10").expect("valid").key_space, 10);
    }

    #[test]
    fn an_endpoint_keeps_its_scheme() {
        let plan = plan("bench put --endpoints https://a:1/,http://b:2,c:3").expect("valid");
        assert_eq!(plan.endpoints, ["https://a:1", "http://b:2", "c:3"]);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (line, part) in [
            ("bench put --endpoints nowhere", "not host:port"),
            ("bench put --endpoints https://a", "not host:port"),
            ("bench put --clients 0", "--clients is 0"),
            ("bench put --key-size 4", "at least 8"),
            ("bench txn-put --ops 10 --key-space 5", "set each key only once"),
            ("bench mixed --reads 2", "between 0 and 1"),
            ("bench put --rate 0", "positive"),
            ("bench watch --streams 0", "--streams is 0"),
            ("bench watch --value-size 4", "8-byte timestamp"),
            ("bench keep-alive --every 0s", "more than 0"),
            ("bench put --total 5 --duration 5s", "cannot be used with"),
        ] {
            let fault = plan(line).expect_err(line);
            assert!(fault.contains(part), "{line}: {fault}");
        }
    }
}
