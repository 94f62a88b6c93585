//! Moves between regions lose no write, event or lease, also if nodes crash.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest};
use proto::mvccpb::Event;
use status::KeyspaceStatus;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use super::super::{client, get_with_retry, put_with_retry, retry_until_ok};
use super::Regions;
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{grpc, put};
use crate::watches::script::Watcher;

const LEASE: i64 = 7;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The keys of a watch's events, by revision.
type Events = Arc<Mutex<BTreeMap<i64, Vec<u8>>>>;

/// Writers, a watch and a lease. Each takes its next endpoint after a failure, as etcd's clients do.
struct Workload {
    writers: Writers,
    events: Events,
    tasks: [JoinHandle<()>; 2],
}

impl Workload {
    async fn start(regions: &Regions) -> Workload {
        let endpoints: Vec<String> = regions
            .ports
            .iter()
            .map(|port| format!("http://127.0.0.1:{port}"))
            .collect();
        retry_until_ok(&regions.cluster, async || {
            let mut leases = lease_client(&endpoints[0]);
            match leases.lease_grant(LeaseGrantRequest { ttl: 60, id: LEASE }).await {
                Err(status) if !status.message().contains("already exists") => Err(status),
                _ => Ok(()),
            }
        })
        .await;
        let held = PutRequest {
            lease: LEASE,
            ..put("held", "yes")
        };
        let first = put_with_retry(&regions.cluster, regions.ports[0], held).await + 1;
        let events = Events::default();
        let tasks = [
            tokio::spawn(watch(endpoints.clone(), first, events.clone())),
            tokio::spawn(keep_alive(endpoints.clone())),
        ];
        let writers = Writers::start_at(&endpoints, 2, 0);
        Workload { writers, events, tasks }
    }

    /// Stops the clients, and checks their results at the replica with this port.
    async fn check(self, regions: &Regions, port: u16) {
        let cluster = &regions.cluster;
        let acknowledged = self.writers.stop().await;
        let request = proto::etcdserverpb::RangeRequest {
            key: "w/".to_owned().into(),
            range_end: "w0".to_owned().into(),
            ..Default::default()
        };
        let stored = retry_until_ok(cluster, async || {
            client(port)
                .await?
                .max_decoding_message_size(usize::MAX)
                .range(request.clone())
                .await
        });
        let stored = stored.await.into_inner().kvs;
        let content: Vec<_> = stored
            .iter()
            .map(|kv| (kv.key.to_vec(), kv.value.to_vec(), kv.mod_revision))
            .collect();
        assert_all_present(&acknowledged, &content, &cluster.logs());
        let has_all = async || {
            let events = self.events.lock().expect("no panic");
            content
                .iter()
                .all(|(key, _, revision)| events.get(revision) == Some(key))
                .then_some(())
        };
        cluster.until("the watch has every write", has_all).await;
        assert_eq!(get_with_retry(cluster, port, "held").await, "yes");
        assert!(self.tasks.iter().all(|task| !task.is_finished()), "a client has failed");
        self.tasks.iter().for_each(JoinHandle::abort);
        println!("{} puts acknowledged; none lost", acknowledged.len());
    }
}

async fn watch(endpoints: Vec<String>, mut next: i64, events: Events) {
    for endpoint in endpoints.iter().cycle() {
        tokio::time::sleep(RETRY_PAUSE).await;
        let Some(mut watcher) = Watcher::try_open(endpoint, true).await else {
            continue;
        };
        watcher.watch_from("w/", "w0", next).await;
        while let Ok(response) = watcher.next().await {
            assert_eq!(response.compact_revision, 0, "{response:?}");
            for kv in response
                .events
                .into_iter()
                .filter_map(|event| Event::decode(event).expect("an event").kv)
            {
                assert!(kv.mod_revision >= next, "an event is repeated");
                next = kv.mod_revision + 1;
                events
                    .lock()
                    .expect("no panic")
                    .insert(kv.mod_revision, kv.key.to_vec());
            }
        }
    }
}

fn lease_client(endpoint: &str) -> LeaseClient<Channel> {
    LeaseClient::new(grpc::channel(endpoint))
}

async fn keep_alive(endpoints: Vec<String>) {
    let renew = async |endpoint: &String| -> Result<i64, Status> {
        let unavailable = || Status::unavailable("no response");
        let mut leases = lease_client(endpoint);
        let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: LEASE }]);
        let mut responses = leases.lease_keep_alive(requests).await?.into_inner();
        Ok(responses.message().await?.ok_or_else(unavailable)?.ttl)
    };
    for endpoint in endpoints.iter().cycle() {
        assert_ne!(renew(endpoint).await.ok(), Some(0), "the lease has expired");
        tokio::time::sleep(RETRY_PAUSE * 4).await;
    }
}

/// The points of a move at which nodes are killed. Each takes the status, and the epoch before the move.
const STEPS: [fn(&KeyspaceStatus, u64) -> bool; 4] = [
    // The catalogue has the placement.
    |_, _| true,
    // The new members are learners.
    |orders, before| orders.epoch > before,
    // The old voters have left.
    |orders, before| orders.epoch > before + 1,
    // The old replicas are being erased.
    |orders, _| orders.placement.as_ref().is_some_and(|placement| placement.met),
];

/// Moves `orders` from region to region under load. `kills` has the step of each move at which nodes are killed, if any,
/// and whether that hits all nodes or one node of the old region and one of the new.
async fn move_under_load(names: &[&str], size: usize, kills: &[Option<(usize, bool)>]) {
    let layout: Vec<&str> = names.iter().flat_map(|name| vec![*name; size]).collect();
    let mut regions = Regions::start(&layout).await;
    let workload = Workload::start(&regions).await;
    let version = regions.place(0, &names[..1]).await;
    let mut epoch = regions.await_met(0, version, &[]).await.epoch;
    let mut first = 0;
    for (count, kill) in kills.iter().enumerate() {
        let (old, to) = (first, (count + 1) % names.len());
        first = to * size;
        let version = regions.place(old, &names[to..=to]).await;
        if let Some((step, is_all)) = *kill {
            regions
                .await_orders(old, "the step is reached", |orders| STEPS[step](orders, epoch))
                .await;
            let victims: Vec<usize> = if is_all {
                (0..layout.len()).collect()
            } else {
                vec![old, first]
            };
            victims.iter().for_each(|index| regions.cluster.members[*index].kill());
            victims
                .iter()
                .for_each(|index| regions.cluster.members[*index].start(false));
        }
        epoch = regions.await_met(first, version, &[]).await.epoch;
        assert_eq!(
            regions.holders(),
            Vec::from_iter((1..=size as u64).map(|at| first as u64 + at))
        );
        workload.writers.wait_for(&regions.cluster, 20).await;
    }
    workload.check(&regions, regions.ports[first]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_survives_a_crash_of_all_nodes_at_each_step() {
    let kills: Vec<_> = (0..STEPS.len()).map(|step| Some((step, true))).collect();
    move_under_load(&["us", "eu"], 2, &kills).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes"]
async fn twenty_moves_and_crashes_on_nine_nodes_lose_nothing() {
    let crashes = (0..STEPS.len()).flat_map(|step| [Some((step, true)), Some((step, false))]);
    let kills: Vec<_> = [None; 20].into_iter().chain(crashes).collect();
    move_under_load(&["us", "eu", "ap"], 3, &kills).await;
}
