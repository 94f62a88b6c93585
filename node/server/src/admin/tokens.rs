//! Creates, lists, revokes and verifies named admin tokens, whose hashes are in the state of `default`.

use std::sync::Arc;

use admin_api::tokens::{CreatedToken, MAX_CLOCK_SKEW_SECONDS, TokenList, TokenRequest, TokenStatus};
use archive::Timestamp;
use base::audit::Actor;
use base::clock::unix_time;
use control::node_access::{ReplacementError, is_replacement};
use engine::requests::RequestError;
use paxos::RejectionReason;
use quorum::NodeId;
use ring::rand::SystemRandom;
use settings::token::{NAMED_TOKEN_PREFIX, TokenError, TokenNameError, check_name, hash};
use storage::machine::reply::Reply;
use storage::machine::{AccessCommand, AccessRecords, AdminRole, KvError, TokenRecord};
use thiserror::Error;

use super::token_check::{self, TokenCheckError};
use crate::directory::AdminState;

/// The longest lifetime of a token that expires, in days.
const MAX_LIFETIME_DAYS: u64 = 3650;

/// The reason why a named token is not accepted.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum VerifyError {
    #[error("this node does not know the token: it was revoked, or belongs to another cluster")]
    Unknown,
    #[error("the token {name} expired at {at}; this node's clock shows {now}")]
    Expired {
        name: String,
        at: Timestamp,
        now: Timestamp,
    },
    #[error("the token {name} was created at {at}, but this node's clock shows {now}: correct the nodes' clocks")]
    NotYetValid {
        name: String,
        at: Timestamp,
        now: Timestamp,
    },
    #[error(
        "this node does not know the named tokens until it has caught up: use another node, or the token in admin.token_file"
    )]
    StateIncomplete,
    #[error(
        "this node was removed or revoked, and no longer learns which tokens are revoked: use another node, or the token in admin.token_file"
    )]
    Removed,
    #[error(transparent)]
    Outdated(#[from] TokenCheckError),
}

/// The reason why a token was not created, revoked or replaced.
#[derive(Debug, Error)]
pub(crate) enum TokenChangeError {
    #[error(transparent)]
    InvalidName(#[from] TokenNameError),
    #[error("the lifetime of a token must be between 1 s and {MAX_LIFETIME_DAYS} days")]
    InvalidLifetime,
    #[error(
        "the token {0} already exists, and its secret cannot be shown again: choose another name, or revoke it first"
    )]
    Exists(String),
    #[error("there are {} tokens already: revoke some", AccessRecords::MAX_TOKENS)]
    TooMany,
    /// The name may be a secret that was passed by mistake, so the message does not quote it.
    #[error("there is no token with that name; `synod token list` shows all")]
    NotFound,
    #[error("a hash has the form sha256:HASH, with 64 hexadecimal digits")]
    InvalidHash,
    #[error("node {0} runs a release that cannot replace tokens: upgrade all nodes first")]
    OldRelease(NodeId),
    #[error(transparent)]
    Replacement(#[from] ReplacementError),
    #[error("this node cannot read its admin token: admin.token_file {0}")]
    TokenUnreadable(#[from] TokenError),
    #[error("the operating system provides no random numbers")]
    NoRandomness,
    #[error(transparent)]
    NoRecords(#[from] VerifyError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Rejected(#[from] KvError),
}

/// Returns the name and the role of the token with this secret. It needs no quorum.
pub(crate) async fn verify(default: &AdminState, secret: &str) -> Result<(String, AdminRole), VerifyError> {
    let check = || find_valid(&*local_records(default)?, secret, unix_time().as_secs());
    match check() {
        // Another node may have created the token a moment ago.
        Err(VerifyError::Unknown) => match catch_up(default).await {
            Ok(()) => check(),
            Err(RequestError::Refused(RejectionReason::NoSpace)) => Err(VerifyError::StateIncomplete),
            Err(_) => Err(VerifyError::Unknown),
        },
        Ok((name, _)) => {
            let confirmed = token_check::check_received(default, &name, hash(secret)).await;
            // This node may have caught up meanwhile.
            let token = check()?;
            confirmed?;
            Ok(token)
        }
        Err(error) => Err(error),
    }
}

/// Fails if a token that was accepted has since been revoked or has expired.
pub(crate) fn check_still_valid(default: &AdminState, secret: &str) -> Result<(), VerifyError> {
    let records = default.state.access();
    records.map_or(Ok(()), |records| {
        find_valid(&records, secret, unix_time().as_secs()).map(drop)
    })
}

/// Returns the name and the role of a token, if it is valid at the Unix time `now`.
pub(crate) fn find_valid(records: &AccessRecords, secret: &str, now: u64) -> Result<(String, AdminRole), VerifyError> {
    let hash = hash(secret);
    let found = named_tokens(records).find(|(_, token)| token.hash == hash);
    let (name, token) = found.ok_or(VerifyError::Unknown)?;
    let name = name.clone();
    match token.expires_at {
        Some(at) if now >= at => {
            let (at, now) = (Timestamp::from_unix_seconds(at), Timestamp::from_unix_seconds(now));
            Err(VerifyError::Expired { name, at, now })
        }
        Some(_) if now + MAX_CLOCK_SKEW_SECONDS < token.created_at => {
            let (at, now) = (
                Timestamp::from_unix_seconds(token.created_at),
                Timestamp::from_unix_seconds(now),
            );
            Err(VerifyError::NotYetValid { name, at, now })
        }
        _ => Ok((name, token.role)),
    }
}

fn named_tokens(records: &AccessRecords) -> impl Iterator<Item = (&String, &TokenRecord)> {
    records.tokens.iter().filter(|(name, _)| !is_replacement(name))
}

pub(crate) fn local_records(default: &AdminState) -> Result<Arc<AccessRecords>, VerifyError> {
    if default.requests.status().is_excluded() {
        return Err(VerifyError::Removed);
    }
    default.state.access().ok_or(VerifyError::StateIncomplete)
}

/// Waits until the state has every acknowledged change. In an outage it fails without waiting.
pub(crate) async fn catch_up(default: &AdminState) -> Result<(), RequestError> {
    if !default.requests.status().has_healthy_leader() {
        return Err(RequestError::Refused(RejectionReason::NoLeader));
    }
    default.requests.read_barrier(default.request_timeout).await.map(drop)
}

pub(crate) async fn list(default: &AdminState) -> Result<TokenList, VerifyError> {
    let stale = catch_up(default).await.is_err();
    let records = local_records(default)?;
    let tokens = named_tokens(&records)
        .map(|(name, token)| status(name, token))
        .collect();
    Ok(TokenList { tokens, stale })
}

fn status(name: &str, token: &TokenRecord) -> TokenStatus {
    TokenStatus {
        name: name.to_owned(),
        role: token.role,
        created_by: token.created_by.clone(),
        created_at: token.created_at,
        expires_at: token.expires_at,
        expired: token.expires_at.is_some_and(|at| unix_time().as_secs() >= at),
    }
}

pub(crate) async fn create(
    default: &AdminState,
    request: TokenRequest,
    creator: &Actor,
) -> Result<CreatedToken, TokenChangeError> {
    let (name, lifetime) = (request.name, request.expires_in_seconds);
    check_name(&name)?;
    if lifetime.is_some_and(|seconds| !(1..=MAX_LIFETIME_DAYS * 86_400).contains(&seconds)) {
        return Err(TokenChangeError::InvalidLifetime);
    }
    // The request is cancelled here if this node has missed the revocation of the creator's token.
    default.requests.read_barrier(default.request_timeout).await?;
    let (secret, now) = (generate_secret()?, unix_time().as_secs());
    let token = TokenRecord {
        hash: hash(&secret),
        role: request.role,
        created_by: creator.name.clone(),
        created_at: now,
        expires_at: lifetime.map(|seconds| now + seconds),
    };
    let status = status(&name, &token);
    if propose(default, AccessCommand::CreateToken { name, token }).await? {
        Ok(CreatedToken { secret, status })
    } else if local_records(default)?.tokens.len() >= AccessRecords::MAX_TOKENS {
        Err(TokenChangeError::TooMany)
    } else {
        Err(TokenChangeError::Exists(status.name))
    }
}

fn generate_secret() -> Result<String, TokenChangeError> {
    let random = ring::rand::generate::<[u8; 32]>(&SystemRandom::new()).map_err(|_| TokenChangeError::NoRandomness)?;
    Ok(NAMED_TOKEN_PREFIX.to_owned() + &random.expose().map(|byte| format!("{byte:02x}")).concat())
}

/// Revokes a token. If it exists, the log already has entries of this format, so no member's version can prevent that.
/// `on_found` receives the name once it is known to be that of a token.
pub(crate) async fn revoke(
    default: &AdminState,
    name: String,
    on_found: impl FnOnce(&str),
) -> Result<(), TokenChangeError> {
    check_name(&name)?;
    default.requests.read_barrier(default.request_timeout).await?;
    if !local_records(default)?.tokens.contains_key(&name) {
        return Err(TokenChangeError::NotFound);
    }
    on_found(&name);
    propose(default, AccessCommand::RevokeToken { name }).await.map(drop)
}

/// Proposes a command, and returns whether it took effect.
pub(super) async fn propose(default: &AdminState, command: AccessCommand) -> Result<bool, TokenChangeError> {
    let applied = default.requests.propose(command.encode(), default.request_timeout);
    Ok(applied.await?.result? == Reply::Access { changed: true })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_only_around_its_lifetime_and_one_without_expiry_needs_no_clock() {
        let secret = generate_secret().unwrap();
        assert!(settings::token::is_named(&secret));
        let check = |presented: &str, expires_at, now| {
            let token = TokenRecord {
                hash: hash(&secret),
                role: AdminRole::Backup,
                created_by: String::new(),
                created_at: 1000,
                expires_at,
            };
            let mut records = AccessRecords::default();
            records.tokens.insert("a".to_owned(), token);
            find_valid(&records, presented, now)
        };
        for (expires_at, now) in [(Some(2000), 700), (Some(2000), 1999), (None, 0), (None, 1 << 40)] {
            assert_eq!(check(&secret, expires_at, now), Ok(("a".to_owned(), AdminRole::Backup)));
        }
        let [early, late] = [699, 2000].map(|now| check(&secret, Some(2000), now));
        assert!(matches!(early, Err(VerifyError::NotYetValid { .. })), "{early:?}");
        assert!(matches!(late, Err(VerifyError::Expired { .. })), "{late:?}");
        let other = generate_secret().unwrap();
        assert_eq!(check(&other, None, 1000), Err(VerifyError::Unknown));
    }
}
