//! The sequence of requests that is sent to both etcd and Synod.

use std::fmt::Write;

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, DeleteRangeRequest, MemberListRequest, PutRequest, RangeRequest, StatusRequest, TxnRequest,
};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::answers::{show_delete, show_header, show_put, show_range, show_txn};
use super::requests::{always, delete, key, op, put, span, txn};
use crate::support::grpc;

/// Runs all steps against an empty store, and returns the formatted responses.
pub(crate) async fn run(endpoint: &str) -> String {
    run_at(grpc::endpoint(endpoint)).await
}

/// Like [`run`], for an endpoint whose origin may select a keyspace.
pub(crate) async fn run_at(endpoint: Endpoint) -> String {
    let channel = endpoint.connect().await.expect("it listens");
    let mut script = StepRecorder {
        kv: KvClient::new(channel.clone()),
        text: String::new(),
        channel: channel.clone(),
    };
    script.single_keys().await;
    script.ranges().await;
    script.sorts_and_filters().await;
    script.deletions().await;
    script.kept_values_and_leases().await;
    script.comparisons().await;
    script.transactions().await;
    script.transaction_faults().await;
    script.nested_transactions().await;
    script.transaction_order_of_effects().await;
    script.limits().await;
    script.compactions(channel.clone()).await;
    script.other_services(channel.clone()).await;
    script.leases(channel.clone()).await;
    script.locks(channel.clone()).await;
    script.elections(channel.clone()).await;
    script.users(channel).await;
    script.alarms().await;
    script.text
}

pub(crate) struct StepRecorder {
    pub(crate) kv: KvClient<Channel>,
    text: String,
    pub(crate) channel: Channel,
}

impl StepRecorder {
    pub(crate) async fn range(&mut self, name: &str, request: RangeRequest) {
        let answer = self
            .kv
            .range(request)
            .await
            .map(|answer| show_range(&answer.into_inner()));
        self.record(name, answer);
    }

    pub(crate) async fn put(&mut self, name: &str, request: PutRequest) {
        let answer = self.kv.put(request).await.map(|answer| show_put(&answer.into_inner()));
        self.record(name, answer);
    }

    pub(crate) async fn delete(&mut self, name: &str, request: DeleteRangeRequest) {
        let answer = self
            .kv
            .delete_range(request)
            .await
            .map(|answer| show_delete(&answer.into_inner()));
        self.record(name, answer);
    }

    pub(crate) async fn txn(&mut self, name: &str, request: TxnRequest) {
        let answer = self
            .kv
            .txn(request)
            .await
            .map(|answer| show_txn(&answer.into_inner(), 0));
        self.record(name, answer);
    }

    pub(crate) fn record(&mut self, name: &str, answer: Result<String, Status>) {
        let answer = answer.unwrap_or_else(|status| format!("error {:?}: {}", status.code(), status.message()));
        // Writing to a string does not fail.
        let _ = writeln!(self.text, "## {name}\n{}", answer.trim_end());
    }

    async fn single_keys(&mut self) {
        self.range("a key that never was", key("a")).await;
        self.range(
            "serializably, a key that never was",
            RangeRequest {
                serializable: true,
                ..key("a")
            },
        )
        .await;
        self.put("first put", put("a", "1")).await;
        self.put(
            "second put, with the previous value",
            PutRequest {
                prev_kv: true,
                ..put("a", "2")
            },
        )
        .await;
        self.put(
            "put of a new key, with the previous value",
            PutRequest {
                prev_kv: true,
                ..put("b", "")
            },
        )
        .await;
        self.range("a key that is", key("a")).await;
        self.range("a key with an empty value", key("b")).await;
        self.range(
            "in the past",
            RangeRequest {
                revision: 2,
                ..key("a")
            },
        )
        .await;
        self.range(
            "before it was",
            RangeRequest {
                revision: 1,
                ..key("a")
            },
        )
        .await;
        self.range(
            "now, by number",
            RangeRequest {
                revision: 4,
                ..key("a")
            },
        )
        .await;
        self.range(
            "in the future",
            RangeRequest {
                revision: 5,
                ..key("a")
            },
        )
        .await;
        self.range(
            "at a negative revision",
            RangeRequest {
                revision: -3,
                ..key("a")
            },
        )
        .await;
        self.range(
            "only its numbers",
            RangeRequest {
                keys_only: true,
                ..key("a")
            },
        )
        .await;
        self.range(
            "only the count",
            RangeRequest {
                count_only: true,
                ..key("a")
            },
        )
        .await;
        self.range("an empty key", key("")).await;
        self.range(
            "an empty key, serializably",
            RangeRequest {
                serializable: true,
                ..key("")
            },
        )
        .await;
        self.put("put to an empty key", put("", "x")).await;
        self.delete("deletion of an empty key", delete("", "")).await;
        self.put("a key of zero bytes", put("\0", "zero")).await;
        self.range("that key", key("\0")).await;
        self.delete("its deletion", delete("\0", "")).await;
    }

    async fn deletions(&mut self) {
        self.delete("of nothing", delete("nowhere", "")).await;
        self.delete("of a range of nothing", delete("n", "o")).await;
        self.delete(
            "of one key, with what it was",
            DeleteRangeRequest {
                prev_kv: true,
                ..delete("r/2", "")
            },
        )
        .await;
        self.range("after the deletion", span("r/", "r0")).await;
        self.range(
            "before the deletion",
            RangeRequest {
                revision: 14,
                ..key("r/2")
            },
        )
        .await;
        self.put(
            "put after the deletion",
            PutRequest {
                prev_kv: true,
                ..put("r/2", "again")
            },
        )
        .await;
        self.range("a key that came back", key("r/2")).await;
        self.delete(
            "of a range, with what was",
            DeleteRangeRequest {
                prev_kv: true,
                ..delete("r/4", "r0")
            },
        )
        .await;
        self.delete("of a prefix", delete("r/", "r0")).await;
        self.delete("of the prefix again", delete("r/", "r0")).await;
        self.delete("with an end before the key", delete("b", "a")).await;
    }

    async fn kept_values_and_leases(&mut self) {
        self.put(
            "the value of nothing is kept",
            PutRequest {
                ignore_value: true,
                ..put("k", "")
            },
        )
        .await;
        self.put(
            "the lease of nothing is kept",
            PutRequest {
                ignore_lease: true,
                ..put("k", "v")
            },
        )
        .await;
        self.put(
            "a value is kept and given",
            PutRequest {
                ignore_value: true,
                ..put("a", "v")
            },
        )
        .await;
        self.put(
            "a lease is kept and given",
            PutRequest {
                ignore_lease: true,
                lease: 5,
                ..put("a", "v")
            },
        )
        .await;
        self.put(
            "a lease that does not exist",
            PutRequest {
                lease: 5,
                ..put("a", "v")
            },
        )
        .await;
        self.put(
            "a value is kept",
            PutRequest {
                ignore_value: true,
                prev_kv: true,
                ..put("a", "")
            },
        )
        .await;
        self.put(
            "a lease is kept",
            PutRequest {
                ignore_lease: true,
                ..put("a", "w")
            },
        )
        .await;
        self.range("after all that", key("a")).await;
        self.put(
            "an empty key with a kept value",
            PutRequest {
                ignore_value: true,
                ..put("", "v")
            },
        )
        .await;
    }

    async fn limits(&mut self) {
        let puts = |count: usize| {
            (0..count)
                .map(|n| op(put(&format!("l/{n:03}"), "")))
                .collect::<Vec<_>>()
        };
        self.txn("more operations than allowed", txn(vec![], puts(129), vec![]))
            .await;
        self.txn(
            "more comparisons than allowed",
            txn(vec![always(); 129], vec![], vec![]),
        )
        .await;
        self.txn("more in the other branch than allowed", txn(vec![], vec![], puts(129)))
            .await;
        self.txn(
            "a nested one takes from the budget",
            txn(vec![], vec![op(txn(vec![], puts(128), vec![]))], vec![]),
        )
        .await;
        let most = self.kv.txn(txn(vec![], puts(128), vec![])).await;
        self.record(
            "as many as allowed",
            most.map(|answer| format!("{} responses", answer.into_inner().responses.len())),
        );
        let big = "x".repeat(1_600_000);
        self.put("a value that is too large", put("big", &big)).await;
        self.txn(
            "a transaction that is too large",
            txn(vec![], vec![op(put("big", &big))], vec![]),
        )
        .await;
        self.put("a value that is just small enough", put("big", &big[..1_500_000]))
            .await;
        let read = self
            .kv
            .range(key("big"))
            .await
            .map(|answer| answer.into_inner().kvs[0].value.len().to_string());
        self.record("its length", read);
        self.delete("and gone", delete("big", "")).await;
    }

    async fn other_services(&mut self, channel: Channel) {
        let status = MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await;
        self.record(
            "the status",
            status.map(|answer| {
                let answer = answer.into_inner();
                let leads = answer
                    .header
                    .as_ref()
                    .is_some_and(|header| header.member_id == answer.leader);
                format!(
                    "{}leads {leads}, errors {:?}, learner {}",
                    show_header(&answer.header),
                    answer.errors,
                    answer.is_learner
                )
            }),
        );
        let members = ClusterClient::new(channel.clone())
            .member_list(MemberListRequest::default())
            .await;
        self.record(
            "the members",
            members.map(|answer| {
                let answer = answer.into_inner();
                let names: Vec<_> = answer
                    .members
                    .iter()
                    .map(|member| (&member.name, member.is_learner))
                    .collect();
                format!("{}{names:?}", show_header(&answer.header))
            }),
        );
        let alarms = MaintenanceClient::new(channel).alarm(AlarmRequest::default()).await;
        self.record(
            "the alarms",
            alarms.map(|answer| {
                let answer = answer.into_inner();
                format!("{}{:?}", show_header(&answer.header), answer.alarms)
            }),
        );
    }
}
