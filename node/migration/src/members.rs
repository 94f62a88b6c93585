//! Checks of the old etcd's individual members: data consistency, gRPC proxies, the auth revision, and the v2 API.

use std::time::Duration;

use client::admin::RETRY_DELAY;
use futures_util::future::join_all;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{HashKvRequest, MemberListRequest, StatusResponse};

use super::etcd::EtcdClient;

/// Timeout for a hash request, for which a member reads its whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);

/// The result of comparing the members' data.
pub(super) enum MemberConsistency {
    /// This many members have the same data. The others could not be compared.
    Equal(usize),
    /// The members differ. The text lists each member's revision or hash.
    Different(String),
}

/// The state of a member's v2 API.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum V2ApiState {
    Disabled,
    Empty,
    /// The client port does not respond to HTTP/1, which may be served on a separate port.
    Unknown,
    /// The API has keys, or requires a password to list them.
    InUse,
}

#[derive(Copy, Clone, PartialEq, Eq)]
struct StoreHash {
    /// The revision that was hashed, and the member's compacted revision. Two hashes are comparable only if they have
    /// the same range.
    range: (i64, i64),
    hash: u32,
}

impl EtcdClient {
    pub(super) fn compare(&self, members: &[usize]) -> MemberConsistency {
        let revisions = || self.call_each(members, self.timeout(), async |caller| self.revision_at(caller).await);
        let mut result = MemberConsistency::Equal(1);
        // Try up to three times, because a compaction may happen between the requests. The second attempt asks for
        // revision 0 (the current one), because an idle etcd may be compacted at its newest revision, and cannot hash
        // that revision by number.
        for at_present in [false, true, false] {
            let first = revisions();
            let Some(newest) = first
                .iter()
                .map(|(_, revision)| *revision)
                .max()
                .filter(|_| first.len() > 1)
            else {
                break;
            };
            // Reads are linearizable, so a member that is merely behind catches up first.
            let second = revisions();
            if second.iter().any(|(_, revision)| *revision < newest) {
                return self.describe(&second, |revision| format!("revision {revision}"));
            }
            let current: Vec<usize> = second.iter().map(|(member, _)| *member).collect();
            let hashes = self.hashes(&current, if at_present { 0 } else { newest });
            let peers = |one: StoreHash| hashes.iter().filter(move |(_, other)| other.range == one.range);
            if hashes.iter().any(|(_, one)| peers(*one).any(|(_, other)| other != one)) {
                result = self.describe(&hashes, |one| format!("hash {} at revision {}", one.hash, one.range.0));
            } else if hashes
                .first()
                .is_some_and(|(_, one)| peers(*one).count() == current.len())
            {
                return MemberConsistency::Equal(current.len());
            }
            std::thread::sleep(RETRY_DELAY);
        }
        result
    }

    fn describe<A>(&self, responses: &[(usize, A)], show: impl Fn(&A) -> String) -> MemberConsistency {
        let each = responses
            .iter()
            .map(|(member, response)| format!("{} has {}", self.url(*member), show(response)));
        MemberConsistency::Different(each.collect::<Vec<_>>().join(", "))
    }

    /// Returns each member's hash up to `revision`; 0 means the member's current revision.
    fn hashes(&self, members: &[usize], revision: i64) -> Vec<(usize, StoreHash)> {
        self.call_each(members, self.timeout().max(HASH_TIMEOUT), async |caller| {
            let response = MaintenanceClient::new(caller)
                .hash_kv(HashKvRequest { revision })
                .await?;
            let response = response.into_inner();
            let present = self.revision_in(response.header)?;
            Ok(StoreHash {
                range: (
                    if revision == 0 { present } else { revision },
                    response.compact_revision,
                ),
                hash: response.hash,
            })
        })
    }

    /// Returns whether `etcd grpc-proxy` serves this address. A proxy forwards a member's status, but lists itself as
    /// the only member, without an ID. A proxy that advertises no address forwards the member list too, and is
    /// recognized by its HTTP routes.
    pub(super) fn is_proxy(&self, member: usize, status: &StatusResponse) -> bool {
        let id = status.header.map_or(0, |header| header.member_id);
        let lists = self.call_each(&[member], self.timeout(), async |caller| {
            let list = ClusterClient::new(caller)
                .member_list(MemberListRequest::default())
                .await?;
            Ok(list.get_ref().members.iter().all(|listed| listed.id != id))
        });
        let page = |path| self.runtime.block_on(self.server(member).get(path)).ok();
        lists.iter().any(|(_, is_unlisted)| *is_unlisted)
            || matches!(page("/version"), Some((404, _))) && matches!(page("/health"), Some((200 | 503, _)))
    }

    /// Returns the auth revision from the metrics of the member that has responded last. etcd 3.4 has no request for it.
    pub(super) fn auth_revision_metric(&self) -> Option<String> {
        let (_, page) = self
            .runtime
            .block_on(self.server(self.preferred()).get("/metrics"))
            .ok()?;
        let (_, rest) = page.split_once("\netcd_debugging_auth_revision ")?;
        Some(rest.split_once('\n')?.0.to_owned())
    }

    /// Returns the highest level of v2 API use among these members.
    pub(super) fn v2_api(&self, members: &[usize]) -> V2ApiState {
        let pages = members.iter().map(|member| self.server(*member).get("/v2/keys"));
        let states = self
            .runtime
            .block_on(join_all(pages))
            .into_iter()
            .map(|page| match page {
                Ok((200, body)) if body.contains("\"nodes\"") => V2ApiState::InUse,
                Ok((200, body)) if body.contains("\"action\"") => V2ApiState::Empty,
                Ok((401, body)) if body.contains("\"errorCode\"") => V2ApiState::InUse,
                Ok(_) => V2ApiState::Disabled,
                Err(_) => V2ApiState::Unknown,
            });
        states.max().unwrap_or(V2ApiState::Disabled)
    }
}
