//! Checks that the settings published with version 0.2.0 still load, without warnings about their names.

use std::fs;
use std::path::Path;

use super::{Settings, SettingsLayers, document, genesis};

const FIXTURE: &str = include_str!("../testdata/settings-0.2.0.txt");

/// Turns a settings fragment from the docs into a complete file, by adding a cluster name and the members that the
/// fragments refer to.
fn complete(fragment: &str) -> String {
    let members = (1..)
        .zip(["us-1", "us-2", "eu-1", "eu-2", "ap-1"])
        .map(|(node, name): (u64, &str)| {
            format!(
                "[[member]]\nnode = {node}\nname = \"{name}\"\nregion = \"{}\"\naddress = \"127.0.0.1:{node}\"\n",
                &name[..2]
            )
        });
    format!("cluster = \"test\"\n{fragment}\n{}", members.collect::<String>())
}

/// Adds the variables that the systemd unit and the manifests of 0.2.0 set.
fn with_deployment_environment(layers: SettingsLayers, dir: &Path) -> SettingsLayers {
    layers.with_environment([
        ("SYNOD_NODE", Path::new("1")),
        ("SYNOD_DATA_DIR", dir.join("data").as_path()),
        ("SYNOD_CERTIFICATES_AUTHORITY", Path::new("ca.pem")),
        ("SYNOD_CERTIFICATES_CERTIFICATE", Path::new("node.pem")),
        ("SYNOD_CERTIFICATES_KEY", Path::new("node.key")),
    ])
}

#[test]
fn every_published_settings_file_loads() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("operators.token"), "0123456789abcdef").expect("written");
    // The sample that sets every key refers to `join.toml`. Create an empty directory of that name, which means that
    // the node has no join document.
    fs::create_dir(dir.path().join("join.toml")).expect("created");
    let entries: Vec<&str> = FIXTURE.split("\n=== ").skip(1).collect();
    assert_eq!(entries.len(), 11);
    for entry in entries {
        let (title, text) = entry.split_once('\n').expect("a title");
        let text = if title.starts_with("fragment") {
            complete(text)
        } else {
            text.to_owned()
        };
        // `synod quorum check` and `synod quorum apply` look for unknown keys in this way.
        assert_eq!(genesis::unknown_keys(&document::parse(title, &text).0), [], "{title}");
        let layers = SettingsLayers::new().with_text(title, dir.path().to_owned(), text);
        let settings = Settings::resolve(&with_deployment_environment(layers, dir.path()));
        let settings = settings.unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!(settings.certificates.ca, Path::new("ca.pem"), "{title}");
        assert!(settings.ignored_variables.is_empty(), "{title}");
    }
}
