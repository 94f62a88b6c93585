//! Clients that keep leases alive like the usual client libraries: each has one stream for all its leases, and twice a
//! second renews those that are due.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use prost::Message;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};

use super::connection::{CallError, Connection, broken};
use super::error::BenchError;
use super::load::{Clock, Load};
use super::plan::Plan;
use super::stream::{Reader, Stream};
use super::tally::Tally;
use super::workload::{Kind, frame};

/// How often a client renews the leases that are due.
const TICK: Duration = Duration::from_millis(500);

/// The parameters of the keep-alive workload.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct KeepAlive {
    /// The number of leases.
    pub(super) leases: u64,
    /// The interval between two renewals of a lease.
    pub(super) every: Duration,
    /// Time to live in seconds.
    pub(super) ttl: i64,
}

impl KeepAlive {
    /// Returns the IDs of one client's leases.
    fn of(self, client: usize, plan: &Plan) -> impl Iterator<Item = i64> + use<> {
        (client as u64..self.leases)
            .step_by(plan.clients)
            .map(|number| 1 + number.cast_signed())
    }
}

/// Grants one client's leases; existing ones stay as they are.
pub(super) async fn grant(
    plan: &Plan,
    work: KeepAlive,
    connection: &Connection,
    client: usize,
) -> Result<(), BenchError> {
    let mut connected = connection.client();
    for id in work.of(client, plan) {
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
pub(super) async fn keep(shared: &Load, work: KeepAlive, client: usize, clock: &Clock, tally: &RefCell<Tally>) {
    if let Err(error) = converse(shared, work, client, clock, tally).await {
        tally.borrow_mut().fail(&error.label());
    }
}

async fn converse(
    shared: &Load,
    work: KeepAlive,
    client: usize,
    clock: &Clock,
    tally: &RefCell<Tally>,
) -> Result<(), CallError> {
    let plan = &shared.plan;
    let leases: Vec<i64> = work.of(client, plan).collect();
    let Some(first) = leases.first() else {
        return Ok(());
    };
    let ask = |id: i64| frame(&LeaseKeepAliveRequest { id });
    let endpoint = &plan.endpoints[client % plan.endpoints.len()];
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let mut stream = Stream::open(endpoint, path, ask(*first), Reader::Eager, plan.timeout).await?;
    stream.answers.next().await?;

    let turns = work.every.div_duration_f64(TICK).ceil().max(1.0) as usize;
    let pace = work.every / u32::try_from(turns).unwrap_or(u32::MAX);
    // Clients that start together spread their renewals.
    let mut due = Instant::now() + pace.mul_f64(client as f64 / plan.clients as f64);
    let mut under_way: VecDeque<(Instant, bool)> = VecDeque::new();
    let mut turn = 0;
    let mut ended = false;
    while !ended || !under_way.is_empty() {
        let wake = if ended { due + plan.timeout } else { due };
        tokio::select! {
            answer = stream.answers.next() => {
                let answer = LeaseKeepAliveResponse::decode(answer?);
                let answer = answer.map_err(|error| CallError::Broken(error.to_string()))?;
                let Some((asked, true)) = under_way.pop_front() else {
                    continue;
                };
                let mut tally = tally.borrow_mut();
                if answer.ttl > 0 {
                    tally.record(Kind::KeepAlive, asked.elapsed());
                } else {
                    tally.fail("the lease does not exist: grant the leases first with --prefill");
                }
            }
            () = tokio::time::sleep_until(wake.into()) => {
                if ended {
                    tally.borrow_mut().fail_often(&CallError::TimedOut.label(), under_way.len() as u64);
                    return Ok(());
                }
                let now = Instant::now();
                for id in leases.iter().skip(turn % turns).step_by(turns) {
                    let Some(measured) = shared.may_begin(clock, now) else {
                        ended = true;
                        break;
                    };
                    let sent = stream.questions.send_data(ask(*id), false);
                    sent.map_err(|error| broken(&error))?;
                    under_way.push_back((now, measured));
                }
                // A client without due leases ends at the same time as the others.
                ended |= clock.is_over(now);
                turn += 1;
                due += pace;
            }
        }
    }
    Ok(())
}
