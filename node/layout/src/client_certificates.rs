//! The client certificates beside a CA, and their revocation list.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::clock::unix_time;
use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use transport::pem;
use transport::trust_file::RevocationList;
use x509_parser::prelude::{FromDer, X509Name};

use crate::certs::{
    CLOCK_SKEW_ALLOWANCE, CertificateFiles, CertsError, DAY, IssuedCertificate, ca_common_name, file_error,
};
use crate::inspect::{CertificateSummary, format_name, to_hex};
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError, bundle};

/// The certificate revocation list (CRL).
pub(crate) const CRL_FILE: &str = "crl.pem";
/// The client certificates that were overwritten before their expiry. They stay valid until they are revoked.
const REPLACED_FILE: &str = "replaced-clients.pem";

/// The Unix time of each revocation, by serial number.
type RevokedSerials = BTreeMap<Vec<u8>, u64>;

impl IssuedCertificate {
    /// Writes the files of the client `name` beside the CA. A certificate that it overwrites can still be revoked.
    pub fn write_client(&self, ca_dir: &Path, name: &str, force: bool) -> Result<CertificateFiles, CertsError> {
        let files = CertificateFiles::for_client(ca_dir, name);
        if force && let Ok(old) = fs::read_to_string(&files.certificate) {
            let path = ca_dir.join(REPLACED_FILE);
            let all = bundle::read_or_empty(&path)? + &old;
            let (unexpired, _) = bundle::split(&all, |one| !one.is_expired());
            StagedFile::commit(&[StagedFile::replacing(&path, &unexpired, 0o644)?])?;
        }
        self.write_to(&files, force).map(|()| files)
    }
}

impl ClusterDirectory {
    /// Returns the present certificate of the client `name`, and the ones that it has replaced.
    pub fn find_client_certificates(&self, name: &str) -> Result<Vec<CertificateSummary>, LayoutError> {
        let present = CertificateFiles::for_client(&self.ca_dir, name).certificate;
        let mut found = Vec::new();
        for path in [self.ca_dir.join(REPLACED_FILE), present] {
            found.extend(bundle::parse(&bundle::read_or_empty(&path)?));
        }
        found.retain(|one| one.name == name && self.is_issuer_of(one));
        if found.is_empty() {
            return Err(LayoutError::UnknownClient(self.ca_dir.clone(), name.to_owned()));
        }
        Ok(found)
    }

    /// Returns the names of the clients to which these CAs have issued a certificate here that is still valid.
    pub fn list_client_names(&self, cas: &[CertificateSummary]) -> Result<BTreeSet<String>, CertsError> {
        let (revoked, mut all) = (self.read_revoked()?, Vec::new());
        let present = self.list_client_files()?.into_values();
        for path in present.chain([self.ca_dir.join(REPLACED_FILE)]) {
            all.extend(bundle::parse(&bundle::read_or_empty(&path)?));
        }
        all.retain(|one| !one.is_expired() && !revoked.contains_key(&one.serial));
        all.retain(|one| cas.iter().any(|ca| one.is_issued_by(ca)));
        Ok(all.into_iter().map(|one| one.name).collect())
    }

    /// Returns the serial numbers in the revocation list, in hexadecimal.
    pub fn revoked_serials(&self) -> Result<BTreeSet<String>, CertsError> {
        Ok(self.read_revoked()?.keys().map(|serial| to_hex(serial)).collect())
    }

    /// Adds client certificates to the revocation list, and returns its path.
    pub fn revoke(&self, certificates: &[CertificateSummary]) -> Result<PathBuf, LayoutError> {
        let (mut revoked, now) = (self.read_revoked()?, unix_time());
        for one in certificates {
            if let Some(identity) = &one.identity {
                return Err(LayoutError::NodeCertificate(identity.node));
            }
            if !self.is_issuer_of(one) || one.has_key_of(&self.trusted_cas()) {
                return Err(LayoutError::ForeignCertificate(one.name.clone(), self.ca_dir.clone()));
            }
            revoked.entry(one.serial.clone()).or_insert(now.as_secs());
        }
        let date = |since_epoch: Duration| rcgen::date_time_ymd(1970, 1, 1) + since_epoch;
        let entry = |(serial, at): (&Vec<u8>, &u64)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: date(Duration::from_secs(*at)),
            reason_code: None,
            invalidity_date: None,
        };
        let days = u32::try_from(self.ca.remaining_days()).unwrap_or_default();
        let params = CertificateRevocationListParams {
            this_update: date(now - CLOCK_SKEW_ALLOWANCE),
            // Nothing publishes the list regularly, so it lasts as long as the CA.
            next_update: date(now + DAY * (days + 1)),
            crl_number: (revoked.len() as u64).into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = params.signed_by(&self.ca.issuer()?).and_then(|list| list.pem());
        let path = self.ca_dir.join(CRL_FILE);
        StagedFile::commit(&[StagedFile::replacing(&path, &list.map_err(CertsError::from)?, 0o644)?])?;
        Ok(path)
    }

    /// Issues the usable client certificates of the `old` CAs again, with new keys. Returns the written files.
    pub(crate) fn reissue_clients(&self, old: &[CertificateSummary]) -> Result<Vec<PathBuf>, CertsError> {
        let (revoked, mut written) = (self.read_revoked()?, Vec::new());
        for (name, path) in self.list_client_files()? {
            let is_due = |one: &CertificateSummary| {
                let is_usable = !one.is_expired() && !revoked.contains_key(&one.serial);
                one.is_issued_by_synod && is_usable && old.iter().any(|ca| one.is_issued_by(ca))
            };
            let present = bundle::parse(&bundle::read_certificates(&path)?).into_iter().next();
            if let Some(present) = present.filter(is_due) {
                let issued = self.ca.reissue_client(&present)?;
                let files = issued.write_client(&self.ca_dir, &name, true)?;
                written.extend([files.certificate, files.key]);
            }
        }
        Ok(written)
    }

    /// Returns the paths of the clients' certificates, by the name in them.
    fn list_client_files(&self) -> Result<BTreeMap<String, PathBuf>, CertsError> {
        let entries = fs::read_dir(&self.ca_dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let entries = entries.map_err(file_error("read", &self.ca_dir))?;
        let files = entries.iter().filter_map(|entry| {
            let file = entry.file_name().to_string_lossy().into_owned();
            let name = file.strip_prefix("client-")?.strip_suffix(".pem")?;
            Some((name.to_owned(), entry.path()))
        });
        Ok(files.collect())
    }

    fn is_issuer_of(&self, certificate: &CertificateSummary) -> bool {
        // A revocation list names its issuer, and all CAs of one cluster have the same name.
        let name = ca_common_name(self.ca.cluster());
        let cas = self.trusted_cas();
        cas.iter().any(|ca| ca.name == name && certificate.is_issued_by(ca))
    }

    fn read_revoked(&self) -> Result<RevokedSerials, CertsError> {
        let path = self.ca_dir.join(CRL_FILE);
        let content = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(RevokedSerials::new()),
            other => other.map_err(file_error("read", &path))?,
        };
        let invalid = |cause: String| CertsError::Content {
            path: path.clone(),
            reason: format!(
                "{cause}. It must hold exactly this CA's revocation list. Restore that, or its revocations are lost"
            ),
        };
        let lists = pem::revocation_lists(&content).map_err(|error| invalid(error.to_string()))?;

        let name = ca_common_name(self.ca.cluster());
        let is_own = |list: &RevocationList| {
            X509Name::from_der(&list.issuer).is_ok_and(|(_, issuer)| format_name(&issuer) == name)
        };
        if let Some(index) = lists.iter().position(|list| !is_own(list)) {
            return Err(invalid(format!("list {} belongs to another CA", index + 1)));
        }
        let entries = lists.into_iter().flat_map(|list| list.revoked);
        let entries = entries.map(|(serial, at)| (serial, at.unsigned_abs()));
        Ok(entries.collect())
    }
}
