//! Configurations for the tests of several modules.

use quorum::Configuration;

/// Returns a configuration with the members `n1`, `n2`, …. Each word of `places` is a region, with a trailing `?` for a
/// learner, or `-` for an unused number. Each node has its own zone, unless the word is `REGION:ZONE`.
pub(crate) fn cluster(system: &str, places: &str) -> Configuration {
    let mut text = format!("system = \"{system}\"\n");
    for (node, word) in (1..).zip(places.split(' ')).filter(|(_, word)| *word != "-") {
        let role = if word.ends_with('?') { "learner" } else { "voter" };
        let place = word.trim_end_matches('?');
        let own_zone = format!("z{node}");
        let (region, zone) = place.split_once(':').unwrap_or((place, &own_zone));
        text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\naddress = \"h:{node}\"\n");
        text += &format!("region = \"{region}\"\nzone = \"{zone}\"\nrole = \"{role}\"\n");
    }
    toml::from_str(&text).expect("a configuration")
}
