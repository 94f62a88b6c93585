//! Looks up the headers of a call.

use http::{HeaderMap, HeaderValue};

/// The header that etcd's Go client adds to every call, in the interceptor that also retries calls.
pub(crate) const GO_CLIENT_HEADER: &str = "client-api-version";

/// Returns the first value of the header `name`, which must be in lower case.
///
/// A call has few headers, so comparing their names is cheaper than [`HeaderMap::get`], which validates and hashes
/// `name` each time.
#[inline]
pub(crate) fn find_header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h HeaderValue> {
    headers
        .iter()
        .find_map(|(key, value)| (key.as_str() == name).then_some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_same_value_as_the_header_map() {
        let mut headers = HeaderMap::new();
        for (name, value) in [("Token", "first"), ("authorization", "other"), ("token", "second")] {
            let name = http::HeaderName::try_from(name).expect("a valid name");
            headers.append(name, HeaderValue::from_static(value));
        }
        assert_eq!(find_header(&headers, "token").expect("it is there"), "first");
        for name in ["token", "authorization", "toke", "hasleader"] {
            assert_eq!(find_header(&headers, name), headers.get(name), "{name}");
        }
    }
}
