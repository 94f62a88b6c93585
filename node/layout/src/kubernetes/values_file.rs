//! The `values.yaml` of one region, which its user edits too.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorum::NodeId;
use serde_json::Value;

use super::yaml::{Document, format_scalar};
use super::{CRL_IN_POD, Region, VALUES_FILE, region_file};
use crate::certs::CertsError;
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, bundle};

/// The values of one region.
#[derive(Clone)]
pub struct ValuesFile {
    pub(super) path: PathBuf,
    document: Document,
}

impl ValuesFile {
    /// Reads a text. `path` is for errors, and the place to which it is saved.
    pub fn parse(path: PathBuf, text: String) -> Result<ValuesFile, CertsError> {
        match Document::parse(text) {
            Ok(document) => Ok(ValuesFile { path, document }),
            Err(error) => Err(CertsError::Content {
                path,
                reason: error.to_string(),
            }),
        }
    }

    /// Fails for values that the chart rejects, and that would be misread here.
    pub(super) fn check_version(&self) -> Result<(), CertsError> {
        let has_old_name = ["founding", "joined"].iter().any(|key| self.text(key).is_some());
        if has_old_name || self.text("compatibilityVersion").as_deref() != Some("0.8") {
            return Err(self.invalid(
                "it must have `compatibilityVersion: \"0.8\"`, and neither `founding` nor `joined`. Before you change \
                 that, see \"Installations from 0.7.0\" in docs/upgrading.md",
            ));
        }
        Ok(())
    }

    /// Returns whether the operator changes the members.
    #[must_use]
    pub fn has_operator(&self) -> bool {
        self.root()["operator"] == true
    }

    /// Returns whether the client port and the admin port use TLS.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.root()["tls"]["enabled"] != false
    }

    /// Returns whether the client port verifies the certificates of clients.
    #[must_use]
    pub fn verifies_clients(&self) -> bool {
        let is_required = self.root()["tls"]["requireClientCertificates"].as_bool();
        self.has_tls() && is_required.unwrap_or(true) || self.text("settings.client_tls.trusted_ca_file").is_some()
    }

    /// Returns whether `settings` has this key, such as `client_tls.client_crl_file`, or the directory of this file.
    #[must_use]
    pub fn has_setting(&self, key: &str) -> bool {
        let key = key.split('/').next().unwrap_or(key);
        self.text(&format!("settings.{key}")).is_some()
    }

    /// Returns a key of the continuous backup, such as `url`.
    #[must_use]
    pub fn backup(&self, key: &str) -> Option<String> {
        self.text(&format!("settings.backup.{key}"))
            .or_else(|| self.text(&format!("continuousBackup.{key}")))
    }

    pub(super) fn root(&self) -> &Value {
        self.document.value()
    }

    /// Returns a value that is not empty, by its keys with dots between them.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        self.flatten().remove(key)
    }

    /// Returns all scalars and lists that are not empty, by their keys with dots between them.
    pub(super) fn flatten(&self) -> BTreeMap<String, String> {
        let (mut flat, mut pending) = (BTreeMap::new(), vec![(String::new(), self.root())]);
        while let Some((path, value)) = pending.pop() {
            match value {
                Value::Object(entries) => {
                    pending.extend(entries.iter().map(|(key, one)| (format!("{path}.{key}"), one)))
                }
                _ if value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty) => {}
                _ => _ = flat.insert(path[1..].to_owned(), format_scalar(value)),
            }
        }
        flat
    }

    pub(super) fn list<T: serde::de::DeserializeOwned>(&self, key: &str, example: &str) -> Result<Vec<T>, CertsError> {
        let list = serde_json::from_value::<Option<Vec<T>>>(self.root()[key].clone());
        let list = list.map_err(|_| self.invalid(format!("{key} must be a list such as {example}")))?;
        Ok(list.unwrap_or_default())
    }

    pub(super) fn nodes(&self, key: &str) -> Result<Vec<NodeId>, CertsError> {
        Ok(self.list(key, "[10, 11]")?.into_iter().map(NodeId).collect())
    }

    /// Adds no line for an empty list.
    pub(super) fn set_nodes(&mut self, key: &str, nodes: &[NodeId]) -> Result<(), CertsError> {
        if self.nodes(key)? == nodes {
            return Ok(());
        }
        self.set(&[key], nodes.iter().map(|node| node.0).collect())
    }

    pub(super) fn set(&mut self, path: &[&str], value: Value) -> Result<(), CertsError> {
        let edited = self.document.set(path, value);
        edited.map_err(|error| self.invalid(error.to_string()))
    }

    /// Makes a client port that verifies certificates use the CA's revocation list.
    pub(super) fn enable_revocations(&mut self) -> Result<(), CertsError> {
        if self.verifies_clients() && self.text("settings.client_tls.client_crl_file").is_none() {
            self.set(&["settings", "client_tls", "client_crl_file"], CRL_IN_POD.into())?;
        }
        Ok(())
    }

    pub(super) fn content(&self) -> &str {
        self.document.text()
    }

    pub(super) fn stage(&self) -> Result<StagedFile, CertsError> {
        StagedFile::replacing(&self.path, self.content(), 0o644)
    }

    pub(super) fn invalid(&self, reason: impl Into<String>) -> CertsError {
        CertsError::Content {
            path: self.path.clone(),
            reason: reason.into(),
        }
    }
}

impl ClusterDirectory {
    /// Reads a region's values.
    pub fn read_values(&self, region: &Region) -> Result<ValuesFile, CertsError> {
        let path = region_file(&self.root, &region.name, VALUES_FILE);
        let values = bundle::read(&path).and_then(|text| ValuesFile::parse(path, text))?;
        if values.text("region").as_ref() != Some(&region.name) {
            return Err(values.invalid(format!("it must have the line `region: {:?}`", region.name)));
        }
        values.check_version()?;
        Ok(values)
    }

    /// Makes each region that verifies the certificates of clients use the revocation list. Returns the others.
    pub fn enable_revocations(&self) -> Result<Vec<&str>, CertsError> {
        let (mut open, mut staged) = (Vec::new(), Vec::new());
        for region in self.installation.iter().flat_map(|known| known.present_regions()) {
            let mut values = self.read_values(region)?;
            let before = values.root().clone();
            values.enable_revocations()?;
            if !values.verifies_clients() {
                open.push(region.name.as_str());
            } else if *values.root() != before {
                staged.push(values.stage()?);
            }
        }
        StagedFile::commit(&staged).map(|()| open)
    }
}
