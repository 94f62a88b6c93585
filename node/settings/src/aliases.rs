//! The old names of renamed settings. They remain valid in the file, in environment variables and in flags.

/// The old and the current name of each renamed setting.
pub(super) const ALIASES: [(&str, &str); 10] = [
    ("certificates.authority", "certificates.ca_file"),
    ("certificates.certificate", "certificates.cert_file"),
    ("certificates.key", "certificates.key_file"),
    ("operators.token_file", "admin.token_file"),
    ("hand_back", "failback_delay"),
    ("timing.token_life", "timing.auth_token_ttl"),
    ("timing.watch_progress", "timing.watch_progress_interval"),
    ("limits.shares", "limits.keyspace_scheduling"),
    ("reads.farthest", "reads.max_round_trip"),
    ("scrub.rest", "scrub.pause"),
];

/// Returns the current name of `key`, which is `key` itself unless it is an old name.
pub(super) fn current_name(key: &str) -> &str {
    ALIASES.iter().find(|(old, _)| *old == key).map_or(key, |(_, new)| new)
}

/// Returns the old name of `key`, if the setting was renamed.
pub(super) fn old_name(key: &str) -> Option<&'static str> {
    ALIASES.iter().find(|(_, new)| *new == key).map(|(old, _)| *old)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::keys::variable;
    use crate::tests::MINIMAL;
    use crate::{Settings, SettingsLayers};

    const FILE: usize = 0;
    const ENVIRONMENT: usize = 1;
    const FLAGS: usize = 2;

    /// Builds layers from entries of the form (layer, key, value).
    fn layers(entries: &[(usize, &str, &str)]) -> SettingsLayers {
        let (mut layers, mut text) = (SettingsLayers::new(), String::new());
        for (layer, key, value) in entries {
            match *layer {
                FILE => text += &format!("{key} = \"{value}\"\n"),
                ENVIRONMENT => layers = layers.with_environment([(variable(key), *value)]),
                _ => layers = layers.with_flag(key, value),
            }
        }
        layers.with_text("synod.toml", PathBuf::new(), text)
    }

    /// Returns the merged value of `key`, or the error messages.
    fn merged(entries: &[(usize, &str, &str)], key: &str) -> Result<String, Vec<String>> {
        let merged = layers(entries).merge();
        if !merged.errors.is_empty() {
            return Err(merged.errors.iter().map(ToString::to_string).collect());
        }
        let keys = crate::keys::SettingsReader::new(merged.values, None);
        assert_eq!(old_name(key).and_then(|old| keys.peek(old)), None);
        Ok(keys.peek(key).expect("a value"))
    }

    #[test]
    fn a_higher_layer_overrides_a_lower_one_under_either_name() {
        for (old, new) in ALIASES {
            for (low, high) in [(FILE, ENVIRONMENT), (FILE, FLAGS), (ENVIRONMENT, FLAGS)] {
                for (first, second) in [(old, old), (old, new), (new, old), (new, new)] {
                    let entries = [(low, first, "low"), (high, second, "high")];
                    assert_eq!(merged(&entries[..1], new).as_deref(), Ok("low"), "{entries:?}");
                    assert_eq!(merged(&entries, new).as_deref(), Ok("high"), "{entries:?}");
                }
            }
        }
    }

    #[test]
    fn both_names_in_one_layer_must_have_the_same_value() {
        for (old, new) in ALIASES {
            for layer in [FILE, ENVIRONMENT, FLAGS] {
                assert_eq!(merged(&[(layer, old, "a"), (layer, new, "a")], new).as_deref(), Ok("a"));
                let errors = merged(&[(layer, old, "a"), (layer, new, "b")], new).expect_err("a conflict");
                assert_eq!(errors.len(), 1, "{errors:?}");
                assert!(
                    errors[0].contains(&format!("{old} is the old name of {new}")),
                    "{errors:?}"
                );
            }
        }
    }

    #[test]
    fn errors_use_the_name_that_was_written_and_suggest_the_current_one() {
        let error = |line: &str| {
            let layers = SettingsLayers::new().with_text("f", PathBuf::new(), format!("{line}{MINIMAL}"));
            Settings::resolve(&layers).expect_err(line).0[0].to_string()
        };
        assert!(error("hand_back = 5").starts_with("f line 1: hand_back is "));
        assert!(error("failback_delay = 5").starts_with("f line 1: failback_delay is "));
        assert!(error("hand_bak = 5").ends_with("did you mean failback_delay?"));
    }

    #[test]
    fn variables_that_resemble_only_the_end_of_a_new_name_are_still_ignored() {
        let layers = SettingsLayers::new().with_text("f", PathBuf::new(), MINIMAL.to_owned());
        let layers = layers.with_environment([("SYNOD_CA_FILE", "x"), ("SYNOD_MAX_ROUND_TRIP", "x")]);
        Settings::resolve(&layers).expect("they belong to another program");
    }
}
