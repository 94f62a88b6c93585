//! Tests that a call that waits for a lock or an election is authorized again when it becomes the first.

use std::time::Duration;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use proto::v3electionpb::CampaignRequest;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::lagging::{AuthFixture, LEASE, refused};
use super::requests::put;
use super::users::with_token;
use crate::support::TIMEOUT;

const QUEUE: &str = "a/jobs";
const HOLDER: &str = "a/jobs/holder";

#[derive(Copy, Clone)]
enum Call {
    Lock,
    Campaign,
}

async fn await_queue_length(fixture: &AuthFixture, length: i64) {
    let mut kv = KvClient::new(fixture.channel.clone());
    let range = RangeRequest {
        key: format!("{QUEUE}/").into(),
        range_end: format!("{QUEUE}0").into(),
        ..RangeRequest::default()
    };
    let has_length = async {
        loop {
            let response = kv.range(with_token(&fixture.root, range.clone())).await;
            if response.expect("read").into_inner().count == length {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, has_length).await.expect("the queue has this length");
}

/// Lets Ann wait behind a holder, revokes the permission of `role` on `prefix`, and releases the holder's key.
async fn wait_during_revocation(fixture: &AuthFixture, call: Call, role: &str, prefix: &str) -> Result<(), Status> {
    let mut kv = KvClient::new(fixture.channel.clone());
    let held = kv.put(with_token(&fixture.root, put(HOLDER, ""))).await;
    held.expect("written");

    let (channel, ann) = (fixture.channel.clone(), fixture.ann.clone());
    let waiter: JoinHandle<Result<(), Status>> = tokio::spawn(async move {
        let (name, lease) = (QUEUE.into(), LEASE);
        match call {
            Call::Lock => {
                let request = with_token(&ann, LockRequest { name, lease });
                LockClient::new(channel).lock(request).await.map(drop)
            }
            Call::Campaign => {
                let value = "ann".into();
                let request = with_token(&ann, CampaignRequest { name, lease, value });
                ElectionClient::new(channel).campaign(request).await.map(drop)
            }
        }
    });
    await_queue_length(fixture, 2).await;

    fixture.revoke_remotely(role, prefix);
    let release = DeleteRangeRequest {
        key: HOLDER.into(),
        ..DeleteRangeRequest::default()
    };
    let released = kv.delete_range(with_token(&fixture.root, release)).await;
    released.expect("deleted");
    timeout(TIMEOUT, waiter).await.expect("it ends").expect("no panic")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_that_has_lost_its_permission_fails_and_leaves_the_queue() {
    for call in [Call::Lock, Call::Campaign] {
        let fixture = AuthFixture::start().await;
        refused("the call", wait_during_revocation(&fixture, call, "ann", "a").await);
        await_queue_length(&fixture, 0).await;
        fixture.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_succeeds_after_a_change_of_other_permissions() {
    for call in [Call::Lock, Call::Campaign] {
        let fixture = AuthFixture::start().await;
        let result = wait_during_revocation(&fixture, call, "eve", "e").await;
        result.expect("Ann is the first");
        await_queue_length(&fixture, 1).await;
        fixture.stop().await;
    }
}
