//! Remembers the node's short-lived certificates, so that a renewal counts even if it comes with a restart.

use std::io;
use std::path::{Path, PathBuf};

use control::verdict::{CertificateInfo, CertificateKind};
use settings::join::write_atomically;

const FILE_NAME: &str = "renewals.json";

/// The short-lived certificates from `synod certs` that the node has used last. Most nodes have none, and no file.
pub(super) struct RenewalHistory {
    data_dir: PathBuf,
    current: Vec<CertificateInfo>,
    saved: Vec<CertificateInfo>,
}

impl RenewalHistory {
    /// An unreadable file counts as empty, which can only cause an earlier warning.
    pub(super) fn load(data_dir: &Path) -> RenewalHistory {
        let content = std::fs::read(data_dir.join(FILE_NAME)).unwrap_or_default();
        let saved: Vec<CertificateInfo> = serde_json::from_slice(&content).unwrap_or_default();
        RenewalHistory {
            data_dir: data_dir.to_owned(),
            current: saved.clone(),
            saved,
        }
    }

    /// Marks the certificates that are renewed on a schedule, and remembers them for the next call.
    pub(super) fn update(&mut self, certificates: &mut [CertificateInfo], now: i64) {
        let previous = std::mem::take(&mut self.current);
        for certificate in certificates {
            if certificate.is_manual && certificate.is_short_lived() && certificate.kind != CertificateKind::Client {
                certificate.detect_schedule(&previous, now);
                self.current.push(certificate.clone());
            }
        }
    }

    /// Writes the file if its content has changed.
    pub(super) async fn save(&mut self) -> io::Result<()> {
        if self.saved != self.current {
            let (dir, text) = (self.data_dir.clone(), serde_json::to_string(&self.current)?);
            tokio::task::spawn_blocking(move || write_atomically(&dir, FILE_NAME, &text)).await??;
            self.saved.clone_from(&self.current);
        }
        Ok(())
    }
}
