//! Checks a node's certificates without starting it.

use api::listen::PortTls;
use settings::{SettingError, Settings};

use crate::peer_port;

/// Loads the certificates of all ports as a start would, and returns the errors. Writes nothing, and opens no port.
#[must_use]
pub fn check_certificates(settings: &Settings) -> Vec<SettingError> {
    let peers = match peer_port::load_options(settings) {
        Ok(options) => options.check_credentials().err().map(|error| error.to_string()),
        Err(error) => Some(error.to_string()),
    };
    let [clients, http] = [&settings.client_tls, &settings.http_tls].map(|files| {
        let loaded = PortTls::load_optional(files.as_ref(), &[], &settings.data_dir);
        loaded.err().map(|error| error.to_string())
    });
    [("certificates", peers), ("client_tls", clients), ("http_tls", http)]
        .into_iter()
        .filter_map(|(table, error)| Some(SettingError::new("", table, format!("cannot be used: {}", error?))))
        .collect()
}
