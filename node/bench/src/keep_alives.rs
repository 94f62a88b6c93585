//! Clients that keep leases alive like the usual client libraries: each has one stream for all its leases, and twice a
//! second renews those that are due.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use prost::Message;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};

use super::connection::{CallError, Connection, broken, frame};
use super::error::BenchError;
use super::load::{RunClock, SharedRun};
use super::plan::BenchPlan;
use super::stats::RunStats;
use super::stream::{GrpcStream, ReadMode};
use super::workload::RequestKind;

/// How often a client renews the leases that are due.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);

/// The parameters of the keep-alive workload.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct KeepAliveWorkload {
    /// The number of leases.
    pub(super) leases: u64,
    /// The interval between two renewals of a lease.
    pub(super) every: Duration,
    /// Time to live in seconds.
    pub(super) ttl: i64,
}

impl KeepAliveWorkload {
    /// Returns the IDs of one client's leases.
    fn lease_ids(self, client: usize, plan: &BenchPlan) -> impl Iterator<Item = i64> + use<> {
        (client as u64..self.leases)
            .step_by(plan.clients)
            .map(|number| 1 + number.cast_signed())
    }
}

/// Grants one client's leases; existing ones stay as they are.
pub(super) async fn grant(
    plan: &BenchPlan,
    work: KeepAliveWorkload,
    connection: &Connection,
    client: usize,
) -> Result<(), BenchError> {
    let mut connected = connection.client();
    for id in work.lease_ids(client, plan) {
        let request = frame(&LeaseGrantRequest { ttl: work.ttl, id });
        match connected
            .call("/etcdserverpb.Lease/LeaseGrant", request, plan.timeout)
            .await
        {
            Ok(_) => {}
            Err(CallError::Status { message, .. }) if message.ends_with("lease already exists") => {}
            Err(error) => return Err(BenchError::LeaseGrant(error)),
        }
    }
    Ok(())
}

/// Keeps one client's leases alive until the run ends.
pub(super) async fn run_client(
    shared: &SharedRun,
    work: KeepAliveWorkload,
    client: usize,
    clock: &RunClock,
    tally: &RefCell<RunStats>,
) {
    if let Err(error) = renew_leases(shared, work, client, clock, tally).await {
        tally.borrow_mut().record_error(&error.label());
    }
}

async fn renew_leases(
    shared: &SharedRun,
    work: KeepAliveWorkload,
    client: usize,
    clock: &RunClock,
    tally: &RefCell<RunStats>,
) -> Result<(), CallError> {
    let plan = &shared.plan;
    let leases: Vec<i64> = work.lease_ids(client, plan).collect();
    let Some(first) = leases.first() else {
        return Ok(());
    };
    let ask = |id: i64| frame(&LeaseKeepAliveRequest { id });
    let endpoint = &plan.endpoints[client % plan.endpoints.len()];
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let mut stream = GrpcStream::open(endpoint, path, ask(*first), ReadMode::Eager, plan.timeout).await?;
    stream.responses.next().await?;

    let turns = work.every.div_duration_f64(RENEW_INTERVAL).ceil().max(1.0) as usize;
    let pace = work.every / u32::try_from(turns).unwrap_or(u32::MAX);
    // Stagger the clients' renewals, because all clients start at the same time.
    let mut due = Instant::now() + pace.mul_f64(client as f64 / plan.clients as f64);
    let mut in_flight: VecDeque<(Instant, bool)> = VecDeque::new();
    let mut turn = 0;
    let mut ended = false;
    while !ended || !in_flight.is_empty() {
        let wake = if ended { due + plan.timeout } else { due };
        tokio::select! {
            answer = stream.responses.next() => {
                let answer = LeaseKeepAliveResponse::decode(answer?);
                let answer = answer.map_err(|error| CallError::Broken(error.to_string()))?;
                let Some((asked, true)) = in_flight.pop_front() else {
                    continue;
                };
                let mut tally = tally.borrow_mut();
                if answer.ttl > 0 {
                    tally.record(RequestKind::KeepAlive, asked.elapsed());
                } else {
                    tally.record_error("the lease does not exist: grant the leases first with --prefill");
                }
            }
            () = tokio::time::sleep_until(wake.into()) => {
                if ended {
                    tally.borrow_mut().record_errors(&CallError::TimedOut.label(), in_flight.len() as u64);
                    return Ok(());
                }
                let now = Instant::now();
                for id in leases.iter().skip(turn % turns).step_by(turns) {
                    let Some(measured) = shared.may_begin(clock, now) else {
                        ended = true;
                        break;
                    };
                    let sent = stream.requests.send_data(ask(*id), false);
                    sent.map_err(|error| broken(&error))?;
                    in_flight.push_back((now, measured));
                }
                // Check the clock here too, so that a client that had no lease to renew in this round stops at the same
                // time as the others.
                ended |= clock.is_over(now);
                turn += 1;
                due += pace;
            }
        }
    }
    Ok(())
}
