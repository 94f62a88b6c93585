//! Writes, deletes, compacts and rolls back the keys of `default`, in rounds whose clients use another keyspace.
//!
//! Replicas collect the garbage and switch to a staged state at different times, which no comparison may take for a
//! mismatch.

use std::time::Duration;

use admin_api::rollback::{PATH, RollbackRequest, RollbackStatus};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest};
use storage::machine::{CopiedVersion, KeyVersion, RollbackCommand, RollbackPage, RollbackStep};
use test_common::random::Random;
use tokio::time::timeout;
use tonic::codegen::http::Request;
use tonic::transport::Endpoint;

use super::FaultContext;
use crate::cluster::request_json;
use crate::node_process::NodeState;

const PAUSE: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(4);
const KEYS: u64 = 40;
/// The sizes of values that are stored in their row, in a value row, and in the value log.
const VALUE_BYTES: [usize; 3] = [10, 1500, 9000];

/// Runs until the fault phase ends.
pub(crate) async fn run(context: FaultContext, mut random: Random) -> anyhow::Result<()> {
    while !context.is_over() {
        context.sleep(PAUSE).await;
        let up = context.cluster.nodes_in(&[NodeState::Up]);
        if up.is_empty() {
            continue;
        }
        let (endpoint, http) = {
            let process = context.cluster.process(*random.pick(&up));
            (process.member.endpoint(), process.member.http)
        };
        let (kind, result) = if random.chance(300) {
            ("a rollback", timeout(TIMEOUT, roll_back(http, &mut random)).await)
        } else {
            (
                "a compaction",
                timeout(TIMEOUT, write_and_compact(endpoint, &mut random)).await,
            )
        };
        context.counters.count_change(kind, matches!(result, Ok(Some(()))));
    }
    Ok(())
}

fn key(number: u64) -> String {
    format!("garbage/{number:02}")
}

async fn write_and_compact(endpoint: String, random: &mut Random) -> Option<()> {
    let mut client = KvClient::new(Endpoint::from_shared(endpoint).ok()?.connect().await.ok()?);
    for _ in 0..4 {
        let value = "v".repeat(*random.pick(&VALUE_BYTES));
        client.put(testkit::put(&key(random.below(KEYS)), &value)).await.ok()?;
    }
    let first = random.below(KEYS);
    let deletion = DeleteRangeRequest {
        key: key(first).into(),
        range_end: key(first + 5).into(),
        prev_kv: false,
    };
    let newest = client.delete_range(deletion).await.ok()?.into_inner().header?.revision;
    let revision = newest - random.below(3).cast_signed();
    client
        .compact(CompactionRequest {
            revision,
            physical: false,
        })
        .await
        .ok()
        .map(drop)
}

/// Sends the steps of `synod backup rollback`, with random keys in place of an archived state.
async fn roll_back(port: u16, random: &mut Random) -> Option<()> {
    let send = async |body: RollbackRequest| {
        let request = Request::post(PATH).header("content-type", "application/json");
        request_json::<RollbackStatus>(port, request, serde_json::to_string(&body).ok()?, TIMEOUT).await
    };
    let number = send(RollbackRequest::default()).await?.progress.number + 1;
    let value = vec![b'r'; *random.pick(&VALUE_BYTES)];
    let put = Some(KeyVersion {
        create_revision: 1,
        version: 1,
        lease: 0,
        value: &value,
    });
    let kept = (0..KEYS).filter(|_| random.chance(300));
    let versions = kept
        .map(|index| CopiedVersion::new(key(index).into(), 2, put))
        .collect();
    let (page, source) = (
        RollbackPage {
            leases: Vec::new(),
            versions,
        },
        random.next_u64(),
    );
    for step in [
        RollbackStep::Begin { floor: 2 },
        RollbackStep::Stage { index: 0, page },
        RollbackStep::Commit { pages: 1 },
        RollbackStep::Close,
    ] {
        send(RollbackRequest::of(&RollbackCommand { number, source, step })).await?;
    }
    Some(())
}
