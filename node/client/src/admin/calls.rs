//! The calls of the admin API. A response is a [`Value`] if commands print it with the fields that they do not know, or
//! if its fields depend on the request.

use std::time::Duration;

use admin_api::comparison::{self, ComparisonStarted, TrustRequest};
use admin_api::import::{self, ImportInfo, StepRequest, StepResponse};
use admin_api::keyspaces::{self, KeyspaceRequest};
use admin_api::leadership::{self, LeaderMoved, MoveLeaderRequest};
use admin_api::maintenance::{self, PermitRequest};
use admin_api::reconfigure::{self, ChangeRequest, ChangeResponse};
use admin_api::recovery::{
    self, DeleteFencedRequest, DeleteFencedResponse, RecoverRequest, RecoverResponse, RejoinRequest, RejoinResponse,
};
use admin_api::revocations::{self, RevocationRequest, RevokedNode};
use admin_api::rollback::{self, PrefixRequest, RollbackRequest, RollbackStatus};
use admin_api::tokens::{self, CreatedToken, ReplacementRequest, ReplacementStatus, TokenList, TokenRequest};
use control::comparison::ComparisonStatus;
use serde::de::IgnoredAny;
use serde_json::Value;
use status::KeyspaceStatus;
use storage::machine::{CopyChange, KeyspaceTombstone, MirrorPage, PrefixChanges};

use super::call::RetryPolicy::{self, AtMostOnce, EachEndpoint};
use super::call::{Call, Scope};

/// The timeout for one step of an import. Like the next two, it is longer than the node's own timeout.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const KEYSPACE_TIMEOUT: Duration = Duration::from_secs(30);
const RECONFIGURE_TIMEOUT: Duration = Duration::from_secs(20);

/// The times that a node may spend on a call.
const MOVE_LEADER_PROCESSING_TIME: Duration = Duration::from_secs(6);
const TOKEN_PROCESSING_TIME: Duration = Duration::from_secs(15);
const REVOCATION_PROCESSING_TIME: Duration = Duration::from_secs(40);

/// The time for all rounds of a recovery, and for one step of a rejoin.
const RECOVERY_PROCESSING_TIME: Duration = Duration::from_secs(360);
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads a keyspace's status. `T` is [`status::NodeStatus`], or has some of its fields.
pub fn read_status<T>() -> Call<T> {
    Call::public("/v1/status").with_scope(Scope::Keyspace)
}

/// Lists the keyspaces.
pub fn list_keyspaces() -> Call<Vec<KeyspaceStatus>> {
    Call::public(keyspaces::PATH)
}

/// Changes a keyspace. Every such request is idempotent.
pub fn change_keyspace(request: &KeyspaceRequest, retry: RetryPolicy) -> Call<Value> {
    Call::new("POST", keyspaces::PATH, retry)
        .with_body(request)
        .with_timeout(KEYSPACE_TIMEOUT)
}

/// Changes or assesses a configuration. The epoch makes the change idempotent (R2).
pub fn reconfigure(request: &ChangeRequest) -> Call<ChangeResponse> {
    Call::new("POST", reconfigure::PATH, EachEndpoint)
        .with_body(request)
        .with_scope(Scope::Keyspace)
        .with_timeout(RECONFIGURE_TIMEOUT)
}

/// Makes a keyspace's replicas hash their rows. A repetition joins a running comparison.
pub fn start_comparison() -> Call<ComparisonStarted> {
    Call::new("POST", comparison::PATH, EachEndpoint)
        .with_scope(Scope::Keyspace)
        .with_timeout(KEYSPACE_TIMEOUT)
}

/// Decides a keyspace's mismatches for the replica on `node`, which must receive the call.
pub fn trust_replica(node: u64) -> Call<ComparisonStatus> {
    Call::new("POST", comparison::TRUST_PATH, EachEndpoint)
        .with_body(&TrustRequest { node })
        .with_scope(Scope::Keyspace)
        .with_timeout(KEYSPACE_TIMEOUT)
}

/// Reads the results of a keyspace's comparisons.
pub fn read_comparison() -> Call<ComparisonStatus> {
    Call::public(comparison::PATH).with_scope(Scope::Keyspace)
}

/// Transfers leadership. A repetition could transfer it a second time.
pub fn move_leader(request: &MoveLeaderRequest) -> Call<LeaderMoved> {
    Call::new("POST", leadership::PATH, AtMostOnce)
        .with_body(request)
        .with_processing_time(MOVE_LEADER_PROCESSING_TIME)
}

/// Lists the maintenance permits.
pub fn list_permits() -> Call<Value> {
    Call::public(maintenance::PATH)
}

/// Requests a maintenance permit. A repetition renews it.
pub fn request_permit(request: &PermitRequest) -> Call<Value> {
    permit_call("POST", maintenance::PATH).with_body(request)
}

/// Ends a node's maintenance permit, if it has one.
pub fn end_permit(node: &str) -> Call<IgnoredAny> {
    permit_call("DELETE", &format!("{}/{node}", maintenance::PATH))
}

fn permit_call<T>(method: &'static str, path: &str) -> Call<T> {
    Call::new(method, path, EachEndpoint).with_processing_time(maintenance::RESPONSE_TIMEOUT)
}

/// Lists the named tokens.
pub fn list_tokens() -> Call<TokenList> {
    token_call("GET", tokens::PATH, EachEndpoint)
}

/// Creates a named token. A repetition would not return the same secret.
pub fn create_token(request: &TokenRequest) -> Call<CreatedToken> {
    token_call("POST", tokens::PATH, AtMostOnce).with_body(request)
}

/// Revokes a named token. A repetition changes nothing.
pub fn revoke_token(name: &str) -> Call<IgnoredAny> {
    token_call("DELETE", &format!("{}/{name}", tokens::PATH), EachEndpoint)
}

/// Replaces a token of the nodes' token files. A repetition only reports the progress.
pub fn replace_token(request: &ReplacementRequest) -> Call<ReplacementStatus> {
    token_call("POST", tokens::REPLACEMENT_PATH, EachEndpoint).with_body(request)
}

fn token_call<T>(method: &'static str, path: &str, retry: RetryPolicy) -> Call<T> {
    Call::new(method, path, retry).with_processing_time(TOKEN_PROCESSING_TIME)
}

/// Recovers the cluster without some nodes, or reports what that would do. Only the administrator repeats an attempt
/// whose outcome is unknown, because a second one would interrupt it.
pub fn recover(request: &RecoverRequest) -> Call<RecoverResponse> {
    Call::new("POST", recovery::PATH, AtMostOnce)
        .with_body(request)
        .with_processing_time(RECOVERY_PROCESSING_TIME)
}

/// Takes the next steps of a rejoin after a recovery.
pub fn rejoin(request: &RejoinRequest) -> Call<RejoinResponse> {
    Call::new("POST", recovery::REJOIN_PATH, EachEndpoint)
        .with_body(request)
        .with_processing_time(REJOIN_TIMEOUT)
}

/// Deletes or lists the data that nodes have set aside when they were fenced.
pub fn delete_fenced(request: &DeleteFencedRequest) -> Call<DeleteFencedResponse> {
    Call::new("POST", recovery::DELETE_FENCED_PATH, EachEndpoint)
        .with_body(request)
        .with_processing_time(REJOIN_TIMEOUT)
}

/// Lists the nodes with revoked certificates.
pub fn list_revocations() -> Call<Vec<RevokedNode>> {
    Call::public(revocations::PATH)
}

/// Revokes or allows a node's certificates, and lists the nodes with revoked certificates.
pub fn change_revocation(request: &RevocationRequest) -> Call<Vec<RevokedNode>> {
    Call::new("POST", revocations::PATH, EachEndpoint)
        .with_body(request)
        .with_processing_time(REVOCATION_PROCESSING_TIME)
}

/// Reads what the cluster remembers of deleted keyspaces with this name.
pub fn read_tombstone(name: &str) -> Call<Option<KeyspaceTombstone>> {
    Call::public(&format!("{}/{name}", rollback::TOMBSTONES_PATH)).with_timeout(STEP_TIMEOUT)
}

/// Reads the limits and the progress of an import.
pub fn read_import_info() -> Call<ImportInfo> {
    Call::public(import::PATH).with_scope(Scope::Keyspace)
}

/// Asks whether clients could reach a keyspace with this name at a node.
pub fn has_address(name: &str) -> Call<bool> {
    Call::public(&format!("{}/{name}", import::ADDRESS_PATH))
}

/// Proposes one step of an import.
pub fn propose_import_step(change: CopyChange) -> Call<StepResponse> {
    step_call(import::PATH, EachEndpoint).with_body(&StepRequest::of(change))
}

/// Asks whether an import has begun or could begin.
pub fn check_import(retry: RetryPolicy) -> Call<bool> {
    step_call(import::CHECK_PATH, retry)
}

/// Reads the page of a migration's mirror that starts at the key `first`.
pub fn read_mirror_page(first: &[u8], retry: RetryPolicy) -> Call<MirrorPage> {
    step_call(import::PAGE_PATH, retry).with_body(&first)
}

/// Stops writes to a migrated keyspace, and returns its last revision.
pub fn roll_back_migration(retry: RetryPolicy) -> Call<u64> {
    step_call(import::ROLLBACK_PATH, retry)
}

/// Proposes one step of a rollback, or reads its status.
pub fn propose_rollback_step(request: &RollbackRequest, retry: RetryPolicy) -> Call<RollbackStatus> {
    step_call(rollback::PATH, retry).with_body(request)
}

/// Rolls back a range of keys, or tells what that would change.
pub fn roll_back_keys(request: &PrefixRequest, retry: RetryPolicy) -> Call<PrefixChanges> {
    step_call(rollback::PREFIX_PATH, retry).with_body(request)
}

/// All steps of imports and rollbacks are idempotent.
fn step_call<T>(path: &str, retry: RetryPolicy) -> Call<T> {
    Call::new("POST", path, retry)
        .with_scope(Scope::Replica)
        .with_timeout(STEP_TIMEOUT)
}
