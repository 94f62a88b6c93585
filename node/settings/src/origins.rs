//! `listen.cors`: the web pages that may call the JSON gateway.

use super::value_error::ValueError;

/// The origins whose web pages may call the gateway, in addition to the port's own origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedOrigins {
    /// Only these origins, in the form that browsers send.
    Listed(Vec<String>),
    /// Any origin.
    Any,
}

impl AllowedOrigins {
    /// Allows only the port's own origin.
    #[must_use]
    pub fn none() -> AllowedOrigins {
        AllowedOrigins::Listed(Vec::new())
    }

    /// Parses a list such as `https://app.example.org,http://localhost:3000`, or `*` for any origin.
    pub(super) fn parse(text: &str) -> Result<AllowedOrigins, ValueError> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let origins = parts.map(|part| {
            if part == "*" {
                Ok(None)
            } else {
                canonical(part).map(Some)
            }
        });
        // A `*` allows any origin, regardless of the other entries.
        let origins: Option<Vec<String>> = origins.collect::<Result<Vec<_>, _>>()?.into_iter().collect();
        Ok(origins.map_or(AllowedOrigins::Any, AllowedOrigins::Listed))
    }
}

/// Normalises an origin to the form that browsers send: lower case, without a path and without the default port.
fn canonical(text: &str) -> Result<String, ValueError> {
    let origin = text.strip_suffix('/').unwrap_or(text).to_ascii_lowercase();
    let (scheme, authority) = origin.split_once("://").unwrap_or_default();
    if scheme.is_empty() || authority.is_empty() || authority.contains(['/', '?', '#', '@', ' ', '*']) {
        return Err(ValueError::Origin(text.to_owned()));
    }
    let own = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return Ok(origin),
    };
    Ok(origin.strip_suffix(own).unwrap_or(&origin).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_compared_as_browsers_write_them() {
        let listed = |origins: &[&str]| {
            Some(AllowedOrigins::Listed(
                origins.iter().map(|one| (*one).to_owned()).collect(),
            ))
        };
        for (text, origins) in [
            ("", listed(&[])),
            ("*", Some(AllowedOrigins::Any)),
            ("https://a.example, *", Some(AllowedOrigins::Any)),
            (
                " https://App.example:443/,http://localhost:3000",
                listed(&["https://app.example", "http://localhost:3000"]),
            ),
        ] {
            assert_eq!(AllowedOrigins::parse(text).ok(), origins, "{text}");
        }
        for wrong in [
            "app.example",
            "https://",
            "https://*.example",
            "https://app.example/page",
            "null",
        ] {
            assert!(AllowedOrigins::parse(wrong).is_err(), "{wrong}");
        }
    }
}
