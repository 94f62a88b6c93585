//! Normalises texts that were typed, or pasted from a table, a web page or another program's settings.
//!
//! With a blank at its end, a region's name would be another region, and three nodes in one region would look safe. So blanks around a
//! text are removed. An address may be written as a URL, as in etcd.

use quorum::Member;

/// The text without blanks around it, including invisible ones.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}'))
}

/// `host:port` of an address that may be a URL with a scheme and a slash at its end.
#[must_use]
pub fn host_and_port(text: &str) -> &str {
    let text = trimmed(text);
    let bare = text.split_once("://").map_or(text, |(_, rest)| rest);
    bare.strip_suffix('/').unwrap_or(bare)
}

/// A member's description, without stray blanks.
pub fn tidy(member: &mut Member) {
    for text in [
        &mut member.name,
        &mut member.region,
        &mut member.zone,
        &mut member.client_url,
    ] {
        replace(text, trimmed);
    }
    replace(&mut member.address, host_and_port);
    if member.zone.is_empty() {
        member.zone.clone_from(&member.region);
    }
}

fn replace(text: &mut String, meant: fn(&str) -> &str) {
    let meant = meant(text);
    if meant.len() != text.len() {
        *text = meant.to_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_around_a_text_and_a_scheme_before_an_address_mean_nothing() {
        assert_eq!(trimmed("\u{feff} eu-west-1\u{a0}\u{200b}\r\n"), "eu-west-1");
        for text in [
            "10.1.0.1:7400",
            " http://10.1.0.1:7400/",
            "https://10.1.0.1:7400",
            "quic://10.1.0.1:7400 ",
        ] {
            assert_eq!(host_and_port(text), "10.1.0.1:7400", "{text}");
        }
        // Larger ones are refused elsewhere.
        assert_eq!(host_and_port("http://h:7400/v3"), "h:7400/v3");
        assert_eq!(host_and_port("http://h:7400//"), "h:7400/");
    }
}
