//! Replaces a token of the nodes' token files, which no node can write (U17, U18).
//!
//! A replacement is a record among the named tokens that leads from the old hash to the new one. A node reads each line
//! of its file as the last token to which the records lead. So the file still decides who has access: once a line is
//! deleted, neither its token nor any successor works.

use std::collections::BTreeMap;

use quorum::{Member, NodeId};
use storage::machine::{AccessCommand, AccessRecords, AdminRole, TokenRecord};

use crate::mutant::{ControlMutant, mutated};

/// Precedes the old hash in the name of a record. No named token has a colon in its name.
const NAME_PREFIX: &str = "replaced:";

/// The SHA-256 hash of a token.
pub type TokenHash = [u8; 32];

/// The reason why a token is not one of a file.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum FileTokenError {
    /// The token has a successor.
    Replaced,
    /// No line leads to the token.
    Unknown,
}

/// The reason why a token is not replaced.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplacementError {
    /// Another request has replaced the token.
    #[error("the token has already been replaced with another one: use the file that has that one")]
    AlreadyReplaced,
    /// The token is not in the node's file.
    #[error("the token is not in this node's admin.token_file")]
    NotInFile,
    /// The new token is or was in use.
    #[error("the new token has been used before: choose a random one")]
    Reused,
}

/// A request to replace a token.
#[derive(Copy, Clone, Debug)]
pub struct Replacement {
    /// The token that stops working.
    pub old: TokenHash,
    /// The token that gets its role.
    pub new: TokenHash,
}

impl Replacement {
    /// Returns whether the replacement has taken effect at a node whose file has the tokens `listed`.
    ///
    /// # Errors
    /// Fails if it has not, and must not be recorded.
    pub fn is_done(&self, records: &AccessRecords, listed: &[TokenHash]) -> Result<bool, ReplacementError> {
        match [self.old, self.new].map(|token| find_file_token(records, listed, token)) {
            [Ok(_), Ok(_)] if self.old == self.new => Ok(true),
            [Err(_), Ok(_)] => Ok(true),
            [Ok(_), Err(FileTokenError::Unknown)] => Ok(false),
            [Ok(_), _] => Err(ReplacementError::Reused),
            [Err(FileTokenError::Replaced), _] => Err(ReplacementError::AlreadyReplaced),
            [Err(FileTokenError::Unknown), _] => Err(ReplacementError::NotInFile),
        }
    }

    /// Returns the command that records the replacement. Of several for the same token, only the first takes effect.
    #[must_use]
    pub fn into_command(self, created_by: String, created_at: u64) -> AccessCommand {
        // A build that takes the record for a named token finds it expired.
        let token = TokenRecord {
            hash: self.new,
            role: AdminRole::Viewer,
            created_by,
            created_at,
            expires_at: Some(0),
        };
        let name = name_replacement(self.old);
        AccessCommand::CreateToken { name, token }
    }
}

/// Returns the name of the record that exists once `token` is replaced.
#[must_use]
pub fn name_replacement(token: TokenHash) -> String {
    NAME_PREFIX.to_owned() + &token.map(|byte| format!("{byte:02x}")).concat()
}

/// Returns whether a record with this name is a replacement, and so no named token.
#[must_use]
pub fn is_replacement(name: &str) -> bool {
    name.starts_with(NAME_PREFIX)
}

/// Returns the number of replacements. No command removes one, so a state with as many as another has the same ones.
#[must_use]
pub fn count_replacements(records: &AccessRecords) -> usize {
    records.tokens.keys().filter(|name| is_replacement(name)).count()
}

/// Returns the token that has replaced `token`, if any has.
#[must_use]
pub fn find_successor(records: &AccessRecords, token: TokenHash) -> Option<TokenHash> {
    records.tokens.get(&name_replacement(token)).map(|record| record.hash)
}

/// U17: returns the index of the line in `listed` whose role the token `presented` has.
///
/// # Errors
/// Fails if the token is replaced, or no line leads to it.
pub fn find_file_token(
    records: &AccessRecords,
    listed: &[TokenHash],
    presented: TokenHash,
) -> Result<usize, FileTokenError> {
    if find_successor(records, presented).is_some() && !mutated(ControlMutant::ReplacedTokenAccepted) {
        return Err(FileTokenError::Replaced);
    }

    // Concurrent replacements at nodes with different files could form a cycle.
    let leads_to_presented = |line: &TokenHash| {
        let chain = std::iter::successors(Some(*line), |token| find_successor(records, *token));
        chain.take(records.tokens.len() + 1).any(|token| token == presented)
    };
    listed
        .iter()
        .position(leads_to_presented)
        .ok_or(FileTokenError::Unknown)
}

/// U18: returns the members that have not reported `needed` replacements. A recovery may keep the state of any one
/// member, so a replacement is complete only when there is none.
#[must_use]
pub fn find_unconfirmed<'m>(
    members: &'m [Member],
    reported: &BTreeMap<NodeId, usize>,
    needed: usize,
) -> Vec<&'m Member> {
    let is_unconfirmed = |member: &&Member| match reported.get(&member.node) {
        Some(count) => *count < needed,
        None => !mutated(ControlMutant::SilenceConfirmsReplacement),
    };
    members.iter().filter(is_unconfirmed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permits::testing::member;

    fn replacement(old: u8, new: u8) -> Replacement {
        let (old, new) = ([old; 32], [new; 32]);
        Replacement { old, new }
    }

    fn records(replacements: &[(u8, u8)]) -> AccessRecords {
        let mut records = AccessRecords::default();
        for (old, new) in replacements {
            match replacement(*old, *new).into_command(String::new(), 0) {
                AccessCommand::CreateToken { name, token } => records.tokens.insert(name, token),
                other => panic!("{other:?}"),
            };
        }
        records
    }

    fn unconfirmed(reported: &[(u64, usize)]) -> Vec<u64> {
        let members = [member(1, 'a'), member(2, 'a')];
        let reported = reported.iter().map(|(node, count)| (NodeId(*node), *count)).collect();
        let found = find_unconfirmed(&members, &reported, 2);
        found.iter().map(|member| member.node.0).collect()
    }

    #[test]
    fn a_line_stands_for_the_last_successor_of_its_token() {
        let records = records(&[(1, 2), (2, 3), (7, 8), (8, 7)]);
        assert_eq!(count_replacements(&records), 4);
        for line in [1, 2, 3] {
            let find = |token| find_file_token(&records, &[[7; 32], [line; 32]], [token; 32]);
            assert_eq!([find(1), find(2)], [Err(FileTokenError::Replaced); 2]);
            assert_eq!([find(3), find(4)], [Ok(1), Err(FileTokenError::Unknown)]);
        }
        let without_line = find_file_token(&records, &[[4; 32]], [3; 32]);
        assert_eq!(without_line, Err(FileTokenError::Unknown));
    }

    #[test]
    fn a_replacement_can_be_repeated_but_not_undone() {
        let records = records(&[(1, 2)]);
        for (old, new, expected) in [
            (1, 2, Ok(true)),
            (2, 2, Ok(true)),
            (2, 3, Ok(false)),
            (2, 1, Err(ReplacementError::Reused)),
            (2, 5, Err(ReplacementError::Reused)),
            (1, 3, Err(ReplacementError::AlreadyReplaced)),
            (4, 3, Err(ReplacementError::NotInFile)),
        ] {
            let is_done = replacement(old, new).is_done(&records, &[[1; 32], [5; 32]]);
            assert_eq!(is_done, expected, "{old} to {new}");
        }
    }

    #[test]
    fn every_member_must_confirm() {
        assert!(unconfirmed(&[(1, 2), (2, 3)]).is_empty());
        assert_eq!(unconfirmed(&[(1, 1)]), [1, 2]);
    }

    #[test]
    fn the_mutants_keep_a_replaced_token_alive() {
        crate::mutant::set(Some(ControlMutant::ReplacedTokenAccepted));
        assert_eq!(find_file_token(&records(&[(1, 2)]), &[[1; 32]], [1; 32]), Ok(0));
        crate::mutant::set(Some(ControlMutant::SilenceConfirmsReplacement));
        assert!(unconfirmed(&[(1, 2)]).is_empty());
        crate::mutant::set(None);
    }
}
