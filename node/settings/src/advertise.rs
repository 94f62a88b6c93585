//! `[advertise]`: values that a node records in its own member entry.

use std::net::Ipv6Addr;

use quorum::Configuration;

use super::keys::SettingsReader;
use super::value_error::ValueError;

/// The values that this node advertises. An empty setting is `None`, because Kubernetes passes a missing label so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertiseSettings {
    /// The zone of this node.
    pub zone: Option<String>,
    /// The Kubernetes Node whose label gives the zone, if `zone` is `None`.
    pub kubernetes_node: Option<String>,
    /// The URL at which clients reach this node.
    pub client_url: Option<String>,
}

impl AdvertiseSettings {
    pub(super) fn read(keys: &mut SettingsReader) -> Option<AdvertiseSettings> {
        let zone = keys.or("advertise.zone", None, name);
        let kubernetes_node = keys.or("advertise.kubernetes_node", None, name);
        let client_url = keys.or("advertise.client_url", None, url);
        Some(AdvertiseSettings {
            zone: zone?,
            kubernetes_node: kubernetes_node?,
            client_url: client_url?,
        })
    }
}

fn name(text: &str) -> Result<Option<String>, ValueError> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if text.len() > Configuration::MAX_TEXT || !text.bytes().all(is_valid) {
        return Err(ValueError::malformed(
            text,
            "a name of letters, digits, '-', '_' and '.'",
        ));
    }
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

fn url(text: &str) -> Result<Option<String>, ValueError> {
    match text.split_once("://") {
        None if text.is_empty() => Ok(None),
        Some(("http" | "https", rest)) if starts_with_host(rest) && !rest.contains(char::is_whitespace) => {
            Ok(Some(text.to_owned()))
        }
        _ => Err(ValueError::malformed(
            text,
            "a URL such as https://db1.example.com:2379",
        )),
    }
}

/// Returns whether the part of a URL that follows the scheme has a host, and a valid port or none.
fn starts_with_host(rest: &str) -> bool {
    let authority = rest.split_once('/').map_or(rest, |(authority, _)| authority);
    let with_port = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok());
    let host = with_port.map_or(authority, |(host, _)| host);
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && !host.contains([':', '[', ']']),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_url_needs_a_valid_host_and_port() {
        for text in [
            "",
            "https://a.example",
            "http://a:2379/",
            "http://[::1]",
            "http://[::1]:2379",
        ] {
            assert!(url(text).is_ok(), "{text}");
        }
        for text in [
            "http://",
            "http://a:99999",
            "http://a:abc",
            "http://[::1",
            "http://:2379",
        ] {
            assert!(url(text).is_err(), "{text}");
        }
    }
}
