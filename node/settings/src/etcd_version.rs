//! `listen.reported_etcd_version`: the version of etcd that clients see.

use std::fmt;

use super::value_error::ValueError;

/// A version of etcd 3. It has no suffix, because Patroni parses each part as an integer.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct EtcdVersion {
    minor: u16,
    patch: u16,
}

impl EtcdVersion {
    /// The release whose API Synod follows. etcd's Go client may reject a server that is more than one minor version
    /// older than itself.
    pub const DEFAULT: EtcdVersion = EtcdVersion { minor: 7, patch: 1 };

    pub(super) fn parse(text: &str) -> Result<EtcdVersion, ValueError> {
        let parse = || {
            let (minor, patch) = text.trim().strip_prefix("3.")?.split_once('.')?;
            Some(EtcdVersion {
                minor: minor.parse().ok()?,
                patch: patch.parse().ok()?,
            })
        };
        parse().ok_or_else(|| ValueError::malformed(text, "a version of etcd 3, such as 3.5.30"))
    }

    /// Returns the version without its patch number, such as `3.7`.
    #[must_use]
    pub fn major_minor(self) -> String {
        format!("3.{}", self.minor)
    }

    /// Returns the version of a cluster whose members all have this version.
    #[must_use]
    pub fn cluster(self) -> String {
        format!("3.{}.0", self.minor)
    }

    /// Returns the version of the storage schema, which etcd reports from 3.6 on.
    #[must_use]
    pub fn storage(self) -> Option<String> {
        (self.minor >= 6).then(|| self.cluster())
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "3.{}.{}", self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_versions_of_etcd_3_are_accepted() {
        assert_eq!(EtcdVersion::parse("3.5.30").unwrap().to_string(), "3.5.30");
        for invalid in ["", "3.7", "3.7.", "v3.7.1", "3.7.1-synod", "3.7.1.0", "2.3.8"] {
            assert!(EtcdVersion::parse(invalid).is_err(), "{invalid}");
        }
    }
}
