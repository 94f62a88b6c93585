//! U14: a node trusts no CA whose revocation list it cannot use.
//!
//! A damaged file does not say whose list it is, so the node infers that from its earlier content and its location.

use crate::mutant::{ControlMutant, mutated};

/// What a node knows about the owner of an unusable list.
#[derive(Clone, Debug)]
pub struct UnusableListOrigin<Ca> {
    /// The CAs that have signed the file's last usable content. Empty if it has had none since the node started.
    pub signers: Vec<Ca>,
    /// The CAs in the file with which the list is installed.
    pub installed_with: Vec<Ca>,
}

impl<Ca: Clone> UnusableListOrigin<Ca> {
    /// Returns the CAs that no port and no keyspace may trust. `has_list` tells whether a CA has a usable list in
    /// another file.
    pub fn find_distrusted(self, has_list: impl Fn(&Ca) -> bool) -> Vec<Ca> {
        if !self.signers.is_empty() || mutated(ControlMutant::UnreadListIgnored) {
            return self.signers;
        }

        // A tenant's file may also have the cluster's CA, whose clients must not depend on the tenant's list.
        let without_list = Vec::from_iter(self.installed_with.iter().filter(|ca| !has_list(ca)).cloned());
        if without_list.is_empty() {
            self.installed_with
        } else {
            without_list
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter stands for a CA.
    fn distrusted(signers: &str, installed_with: &str, with_list: &str) -> String {
        let origin = UnusableListOrigin {
            signers: signers.chars().collect(),
            installed_with: installed_with.chars().collect(),
        };
        String::from_iter(origin.find_distrusted(|ca| with_list.contains(*ca)))
    }

    #[test]
    fn a_list_that_was_usable_belongs_to_its_signers() {
        assert_eq!(distrusted("a", "ab", ""), "a");
        assert_eq!(distrusted("a", "", "a"), "a");
    }

    #[test]
    fn a_list_that_was_never_usable_belongs_to_the_cas_that_have_no_other_or_else_to_all() {
        assert_eq!(distrusted("", "ab", ""), "ab");
        assert_eq!(distrusted("", "ab", "b"), "a");
        assert_eq!(distrusted("", "ab", "ab"), "ab");
    }

    #[test]
    fn a_leftover_list_without_a_ca_closes_nothing() {
        assert_eq!(distrusted("", "", "a"), "");
    }

    #[test]
    fn the_mutant_trusts_the_ca_after_a_restart() {
        crate::mutant::set(Some(ControlMutant::UnreadListIgnored));
        assert_eq!(distrusted("", "a", ""), "");
        crate::mutant::set(None);
    }
}
