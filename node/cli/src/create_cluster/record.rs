//! A18: remembers outside the nodes that the cluster was created.

use anyhow::{Context, Result};
use client::kubernetes::{KubernetesApi, KubernetesError, SERVICE_ACCOUNT_DIR};
use layout::BootstrapRecordFile;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::Arguments;

/// The key of the record in a ConfigMap. The command creates that object, so it outlasts the chart.
const KEY: &str = "bootstrapped";

/// Where the record is kept.
pub(super) enum Record {
    Nowhere,
    Directory(BootstrapRecordFile),
    ConfigMap(String),
}

impl Record {
    pub(super) fn open(arguments: &Arguments) -> Result<Record> {
        if let Some(name) = arguments.record_config_map.clone().filter(|name| !name.is_empty()) {
            return Ok(Record::ConfigMap(name));
        }
        let credentials = &arguments.admin.credentials;
        let root = credentials.token_file.as_deref().and_then(|file| file.parent());
        let file = root.map(BootstrapRecordFile::open).transpose()?.flatten();
        Ok(file.map_or(Record::Nowhere, Record::Directory))
    }

    pub(super) fn read(&self) -> Result<Option<String>> {
        let record = match self {
            Record::Nowhere => Ok(None),
            Record::Directory(file) => file.read().map_err(Into::into),
            Record::ConfigMap(name) => read_config_map(name),
        };
        record.context("cannot read whether the cluster was created before")
    }

    pub(super) fn write(&self, record: &str) -> Result<()> {
        let written = match self {
            Record::Nowhere => Ok(()),
            Record::Directory(file) => file.write(record).map_err(Into::into),
            Record::ConfigMap(name) => write_config_map(name, record),
        };
        written.context("cannot record the creation of the cluster")
    }
}

fn read_config_map(name: &str) -> Result<Option<String>> {
    let (api, path, runtime) = connect(name)?;
    match runtime.block_on(api.send("GET", &path, None)) {
        Ok(object) => Ok(Some(object["data"][KEY].as_str().unwrap_or_default().to_owned())),
        Err(KubernetesError::Status(404, _)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn write_config_map(name: &str, record: &str) -> Result<()> {
    let (api, path, runtime) = connect(name)?;
    let object =
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": { KEY: record } });
    runtime.block_on(api.apply(&path, &object))?;
    Ok(())
}

/// Returns the API, the path of the ConfigMap in it, and a runtime for requests.
fn connect(config_map: &str) -> Result<(KubernetesApi, String, Runtime)> {
    let api = KubernetesApi::new(SERVICE_ACCOUNT_DIR)?;
    let path = format!("/api/v1/namespaces/{}/configmaps/{config_map}", api.read_namespace()?);
    Ok((api, path, Builder::new_current_thread().enable_all().build()?))
}
