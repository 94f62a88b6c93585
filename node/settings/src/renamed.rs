//! The former names of settings, which are errors. An unknown variable is otherwise ignored, and a node that ignored
//! `SYNOD_OPERATORS_TOKEN_FILE` would start without its admin token.

/// The former and the current name of each renamed setting.
pub(super) const RENAMED: [(&str, &str); 10] = [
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

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::keys::variable;
    use crate::tests::MINIMAL;
    use crate::{Settings, SettingsLayers};

    fn layers(first_line: &str) -> SettingsLayers {
        SettingsLayers::new().with_text("f", PathBuf::new(), format!("{first_line}\n{MINIMAL}"))
    }

    #[test]
    fn a_former_name_is_an_error_in_every_layer() {
        for (old, new) in RENAMED {
            let in_file = match old.strip_prefix("certificates.") {
                Some(key) => {
                    let text = MINIMAL.replace("[certificates]", &format!("[certificates]\n{key} = \"x\""));
                    SettingsLayers::new().with_text("f", PathBuf::new(), text)
                }
                None => layers(&format!("{old} = \"x\"")),
            };
            let (old_variable, new_variable) = (variable(old), variable(new));
            let in_environment = layers("").with_environment([(&old_variable, "x")]);

            for (layers, old, new) in [
                (in_file, old, new),
                (layers("").with_flag(old, "x"), old, new),
                (in_environment, &old_variable, &new_variable),
            ] {
                let error = Settings::resolve(&layers).expect_err(old).to_string();
                assert!(error.contains(&format!("{old} has been renamed to {new}")), "{error}");
            }
        }
    }

    #[test]
    fn variables_that_resemble_only_the_end_of_a_new_name_are_ignored() {
        let layers = layers("").with_environment([("SYNOD_CA_FILE", "x"), ("SYNOD_MAX_ROUND_TRIP", "x")]);
        Settings::resolve(&layers).expect("they belong to another program");
    }
}
