//! Checks a node's certificates without starting it.

use api::listen::PortTls;
use base::clock::unix_time;
use control::verdict::ExpiryLevel;
use layout::inspect::CertificateSummary;
use settings::normalize::host_and_port;
use settings::{SettingError, Settings};

use super::history::RenewalHistory;
use super::inventory;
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

/// Returns warnings about files with which the node starts: certificates that expire soon, one that lacks the host of
/// the client URL, and unusable CAs of keyspaces.
#[must_use]
pub fn certificate_warnings(settings: &Settings) -> Vec<String> {
    let (files, now) = (&settings.certificates, unix_time().as_secs().cast_signed());
    // `check_certificates` reports the files that cannot be loaded.
    let peer = [&files.ca, &files.certificate, &files.key].map(|path| std::fs::read(path).unwrap_or_default());
    let ports = [&settings.client_tls, &settings.http_tls].map(|files| {
        PortTls::load_optional(files.as_ref(), &[], &settings.data_dir)
            .ok()
            .flatten()
    });
    let mut certificates = [inventory::list_peer(&peer, now), inventory::list_ports(&ports, now)].concat();
    RenewalHistory::load(&settings.data_dir).update(&mut certificates, now);
    let keyspace_cas = ports[0].iter().flat_map(PortTls::keyspace_ca_warnings);
    let due = certificates
        .iter()
        .filter(|certificate| certificate.level(now) > ExpiryLevel::Valid);
    due.map(|certificate| {
        format!(
            "{}: renew it (docs/operating/certificates.md)",
            certificate.describe(now)
        )
    })
    .chain(ports[0].as_ref().and_then(|port| check_host(settings, port)))
    .chain(keyspace_cas.map(|warning| format!("client_tls.keyspace_ca_dir: {warning}")))
    .collect()
}

fn check_host(settings: &Settings, port: &PortTls) -> Option<String> {
    let member = settings
        .member()
        .or_else(|| settings.self_join.as_ref()?.newcomer.as_ref());
    let url = settings
        .advertise
        .client_url
        .as_ref()
        .or(member.map(|member| &member.client_url))?;
    let address = host_and_port(url);
    let with_port = address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let host = with_port.map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let leaf = CertificateSummary::from_pem(&port.certificates().chain)
        .into_iter()
        .next()?;
    (!host.is_empty() && !leaf.covers(host)).then(|| {
        format!("client_tls.cert_file lacks the host name {host}, so clients of {url} reject it: issue it with --host {host}")
    })
}
