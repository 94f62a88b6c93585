//! Warnings about valid settings with unexpected effects, logged at every start.

use std::net::{IpAddr, SocketAddr};

use quorum::Configuration;

use super::bootstrap::has_same_quorums;
use super::normalize::split_address;
use super::{Settings, token};

impl Settings {
    /// Returns warnings about settings that are valid but cannot have their intended effect.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.ignored_variables.is_empty() {
            warnings.push(format!(
                "ignoring unknown environment variables: {}",
                self.ignored_variables.join(", ")
            ));
        }
        if let Some(member) = self.member() {
            warnings.extend(check_advertised_address(
                "clients",
                "client_url",
                &member.client_url,
                self.listen.clients,
            ));
            warnings.extend(check_advertised_address(
                "peers",
                "address",
                &member.address,
                self.listen.peers,
            ));
        }
        let (configured, largest) = (self.limits.max_request_bytes, self.limits.largest_request());
        if configured > largest {
            warnings.push(format!(
                "limits.max_request_bytes is {configured} bytes, but nodes can exchange requests of only up to {largest}: larger requests are rejected"
            ));
        }
        if self.data_dir.iter().any(|part| part == "~") {
            warnings.push(format!(
                "data_dir is {}, in which ~ is an ordinary name and not the home directory: write the full path",
                self.data_dir.display()
            ));
        }
        warnings.extend(self.check_audit_file());
        warnings.extend(self.check_token_file());
        warnings
    }

    fn check_token_file(&self) -> Option<String> {
        let file = self.admin_token_file.as_ref()?;
        let is_named = |one: &token::FileToken| one.secret.as_deref().is_some_and(token::is_named);
        let has_named_token = token::read_all(file).is_ok_and(|all| all.iter().any(is_named));
        has_named_token.then(|| {
            format!(
                "admin.token_file {} holds a token from `synod token create`, so this node ignores its role, expiry and \
                 revocation. To give a token only to commands, set SYNOD_CLI_TOKEN_FILE",
                file.display()
            )
        })
    }

    fn check_audit_file(&self) -> Option<String> {
        let file = std::path::absolute(self.audit_file.as_ref()?).ok()?;
        let (parent, data_dir) = (file.parent()?, std::path::absolute(&self.data_dir).ok()?);
        // The first start creates the data directory and its ancestors.
        let is_usable = !file.is_dir() && (parent.is_dir() || data_dir.starts_with(parent));
        (!is_usable).then(|| {
            format!(
                "audit.file {} is not a file in an existing directory, so its events go to the ordinary log",
                file.display()
            )
        })
    }

    /// Returns a warning if the members or the quorum system in the settings match neither the current nor the initial
    /// configuration.
    #[must_use]
    pub fn ignored_configuration_warning(&self, in_force: Option<&Configuration>) -> Option<String> {
        let written = self.overridden.as_ref()?;
        let in_force = in_force.unwrap_or(&self.genesis);
        if has_same_quorums(written, in_force) {
            return None;
        }
        let what = if written.spec() == in_force.spec() {
            "the members in the settings differ from those of the cluster".to_owned()
        } else {
            format!(
                "the settings have system = \"{}\", but the cluster uses \"{}\"",
                written.spec(),
                in_force.spec()
            )
        };
        Some(format!(
            "{what}: `system` and [[member]] are read only at the first start and have no effect now. To change a running cluster, use \
             `synod quorum apply` or `synod member`"
        ))
    }
}

/// Returns a warning if the advertised address cannot reach the listening socket.
fn check_advertised_address(who: &str, key: &str, advertised: &str, listen: SocketAddr) -> Option<String> {
    let (host, port) = split_address(advertised)?;
    let address: Option<IpAddr> = host.parse().ok();
    let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
    if address.is_some_and(|address| address.is_unspecified()) {
        return Some(format!(
            "the member's {key} is {advertised}, which is a wildcard address. Set it to the address at which {who} reach this machine"
        ));
    }
    if listen.ip().is_loopback() && !is_local {
        return Some(format!(
            "this node advertises {advertised} to {who} (the member's {key}), but listen.{who} is {listen}, which is reachable only from this \
             machine. Set listen.{who} to \"0.0.0.0:{port}\", unless a local proxy forwards the connections"
        ));
    }
    None
}
