//! Decides which host names refer to a node.

use api::listen::{Host, strip_domain};

/// Returns whether `word` is a host name of `member`: the host of its peer address or client URL, or its name followed
/// by `domain`.
#[must_use]
pub fn has_host_name(member: &quorum::Member, word: &str, domain: Option<&str>) -> bool {
    let label = domain.and_then(|domain| strip_domain(word, domain));
    let is_name = |label: &str| member.name.eq_ignore_ascii_case(label) || member.name.eq_ignore_ascii_case(word);
    let is_in = |text: &str| Host::parse(text.as_bytes()).words().any(|own| own == word);
    label.is_some_and(is_name) || is_in(&member.address) || is_in(&member.client_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_host_names_of_its_address_its_url_and_its_name() {
        let member = "node = 1\nincarnation = 1\nrole = \"voter\"\nname = \"Use1-a\"\nregion = \"us\"\nzone = \"a\"\n\
            address = \"db1.synod.example:7400\"\nclient_url = \"https://Balancer.synod.example:2379/\"";
        let member: quorum::Member = toml::from_str(member).expect("a member");
        let is_own = |label: &str| has_host_name(&member, &format!("{label}.synod.example"), Some("synod.example"));
        for (label, own) in [
            ("use1-a", true),
            ("db1", true),
            ("balancer", true),
            ("b1", false),
            ("us", false),
        ] {
            assert_eq!(is_own(label), own, "{label}");
        }
        assert!(!has_host_name(&member, "use1-a.example.org", Some("synod.example")));
    }
}
