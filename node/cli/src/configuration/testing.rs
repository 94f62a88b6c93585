//! Configurations for unit tests.

use quorum::Configuration;

/// Returns a configuration with the members `n1`, `n2`, …. Each word of `places` is `REGION` or `REGION:ZONE`, with a
/// trailing `?` for a learner.
pub(crate) fn cluster(system: &str, places: &str) -> Configuration {
    let mut text = format!("system = \"{system}\"\n");
    for (node, word) in (1..).zip(places.split(' ')) {
        let (place, role) = word
            .strip_suffix('?')
            .map_or((word, "voter"), |place| (place, "learner"));
        let (region, zone) = place.split_once(':').unwrap_or((place, place));
        text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\naddress = \"h:{node}\"\n");
        text += &format!("region = \"{region}\"\nzone = \"{zone}\"\nrole = \"{role}\"\n");
    }
    Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe")
}
