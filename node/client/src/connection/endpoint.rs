//! Parses and prints the address of a node.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use super::EndpointError;

/// An address of the form `host:port`, `http://host:port` or `https://host:port`, with an optional trailing slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether the scheme is `https`; `None` if there is no scheme.
    pub(super) encrypted: Option<bool>,
    pub(super) host: String,
    pub(super) port: u16,
}

impl Endpoint {
    /// Returns whether this is a loopback address without a scheme.
    #[must_use]
    pub fn is_local(&self) -> bool {
        let address: Option<IpAddr> = self.host.parse().ok();
        let here = address.map_or(self.host.eq_ignore_ascii_case("localhost"), |address| {
            address.is_loopback()
        });
        here && self.encrypted.is_none()
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Endpoint, EndpointError> {
        let (scheme, rest) = match text.trim().split_once("://") {
            Some((scheme, rest)) => (Some(scheme.to_ascii_lowercase()), rest),
            None => (None, text.trim()),
        };
        let encrypted = match scheme.as_deref() {
            None => None,
            Some("http") => Some(false),
            Some("https") => Some(true),
            Some(_) => return Err(EndpointError::UnsupportedScheme(text.to_owned())),
        };
        let place = rest.trim_end_matches('/');
        let (host, port) = place
            .rsplit_once(':')
            .ok_or_else(|| EndpointError::MissingPort(text.to_owned()))?;
        let port = port.parse().ok().filter(|port| *port != 0);
        let port = port.ok_or_else(|| EndpointError::InvalidPort(text.to_owned()))?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let good = match bare {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty()
                    && host
                        .bytes()
                        .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
            }
        };
        if !good {
            return Err(EndpointError::InvalidHost(text.to_owned()));
        }
        Ok(Endpoint {
            encrypted,
            host: bare.unwrap_or(host).to_owned(),
            port,
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_endpoint_form() {
        for (text, shown, encrypted) in [
            ("127.0.0.1:2379", "127.0.0.1:2379", None),
            (" db-1.example:2379/ ", "db-1.example:2379", None),
            ("http://db:2379", "db:2379", Some(false)),
            ("HTTPS://db:2379//", "db:2379", Some(true)),
            ("https://[fd00::1]:2379/", "[fd00::1]:2379", Some(true)),
        ] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!(
                (endpoint.to_string().as_str(), endpoint.encrypted),
                (shown, encrypted),
                "{text}"
            );
            assert_eq!(shown.parse::<Endpoint>().expect("it reads back").to_string(), shown);
        }
    }

    #[test]
    fn only_loopback_addresses_without_a_scheme_are_local() {
        for (text, is_local) in [
            ("127.0.0.1:7480", true),
            ("[::1]:7480", true),
            ("localhost:7480", true),
            ("http://127.0.0.1:7480", false),
            ("https://127.0.0.1:7480", false),
            ("192.0.2.1:7480", false),
        ] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!(endpoint.is_local(), is_local, "{text}");
        }
    }

    #[test]
    fn invalid_endpoints_are_rejected_with_a_reason() {
        for (text, reason) in [
            ("", "has no port"),
            ("db", "has no port"),
            ("http://db/", "has no port"),
            ("unix:///run/x:1", "scheme other than"),
            ("db:0", "no number from 1 to 65535"),
            ("db:70000", "no number from 1 to 65535"),
            ("db:23x", "no number from 1 to 65535"),
            (":2379", "has no valid host"),
            ("fd00::1:2379", "in [brackets]"),
            ("db:2379/v3", "no number from 1 to 65535"),
            ("a b:2379", "has no valid host"),
        ] {
            let error = text.parse::<Endpoint>().expect_err(text).to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
