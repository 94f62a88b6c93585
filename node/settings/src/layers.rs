//! The layers of the settings, merged by the `config` crate: for each key, the later layer wins.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use config::{Config, ConfigError, Map, Source, Value};

use super::fault::Fault;
use super::{document, keys, text};

/// Prefix of environment variables for settings.
const PREFIX: &str = "SYNOD_";

/// Whether this variable is a setting.
#[must_use]
pub fn is_setting(variable: &str) -> bool {
    variable
        .strip_prefix(PREFIX)
        .is_some_and(|name| keys::of_variable(name).is_some())
}

/// The layers of one node's settings, lowest first: file, environment, flags.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    file: Option<(String, PathBuf, String)>,
    environment: Vec<(String, OsString)>,
    flags: Vec<(String, String)>,
}

impl Layers {
    /// No layer: only defaults.
    #[must_use]
    pub fn new() -> Layers {
        Layers::default()
    }

    /// Adds a file. Paths in it are relative to its folder.
    ///
    /// # Errors
    /// A sentence if it cannot be read.
    pub fn with_file(self, path: &Path) -> Result<Layers, String> {
        let text = text::read(path).map_err(|reason| format!("the settings file {} {reason}", path.display()))?;
        let folder = path.parent().map(Path::to_owned).unwrap_or_default();
        Ok(self.with_text(&path.display().to_string(), folder, text))
    }

    /// Adds a text instead of a file.
    #[must_use]
    pub fn with_text(mut self, name: &str, folder: PathBuf, text: String) -> Layers {
        self.file = Some((name.to_owned(), folder, text));
        self
    }

    /// Adds variables, `SYNOD_LISTEN_CLIENTS` for `listen.clients`. Those without the prefix are ignored, and so are those that
    /// Kubernetes sets for a Service.
    #[must_use]
    pub fn with_environment<N: Into<OsString>, V: Into<OsString>>(
        mut self,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> Layers {
        // A name that is not UTF-8 is no setting.
        let named = variables
            .into_iter()
            .filter_map(|(name, value)| Some((name.into().into_string().ok()?, value.into())));
        let ours = named.filter(|(name, _)| name.starts_with(PREFIX) && !is_service_link(name));
        self.environment.extend(ours);
        self
    }

    /// Unknown variables with the prefix: other programs may use them.
    pub(super) fn ignored(&self) -> impl Iterator<Item = &str> {
        let names = self.environment.iter().map(|(name, _)| name.as_str());
        names.filter(|name| keys::of_variable(&name[PREFIX.len()..]).is_none() && keys::meant_by(name).is_none())
    }

    /// Adds a flag's value for a key.
    #[must_use]
    pub fn with_flag(mut self, key: &str, value: &str) -> Layers {
        self.flags.push((key.to_owned(), value.to_owned()));
        self
    }

    /// The base folder for relative paths in the file.
    pub(super) fn folder(&self) -> Option<(String, PathBuf)> {
        self.file
            .as_ref()
            .map(|(name, folder, _)| (name.clone(), folder.clone()))
    }

    /// All values, and the faults.
    pub(super) fn merge(&self) -> (Map<String, Value>, Vec<Fault>) {
        let mut faults = Vec::new();
        let mut builder = Config::builder();
        if let Some((name, _, text)) = &self.file {
            let (values, found) = document::parse(name, text);
            faults = found;
            builder = builder.add_source(Layer(values));
        }
        let mut environment = Map::new();
        for (name, value) in &self.environment {
            let Some(key) = keys::of_variable(&name[PREFIX.len()..]) else {
                if let Some(meant) = keys::meant_by(name) {
                    let reason = keys::unknown("variable", Some(meant.as_str()));
                    faults.push(Fault::new("the environment", name, reason));
                }
                continue;
            };
            match value.to_str() {
                Some(value) => _ = environment.insert(key, Value::new(Some(name), value)),
                None => faults.push(Fault::new(name, &key, "is not text in UTF-8")),
            }
        }
        builder = builder.add_source(Layer(environment));
        let flags = self.flags.iter().map(|(key, value)| {
            (
                key.clone(),
                Value::new(Some(&format!("the flag for {key}")), value.clone()),
            )
        });
        builder = builder.add_source(Layer(flags.collect()));
        match builder.build().and_then(|config| config.cache.into_table()) {
            Ok(values) => (values, faults),
            Err(error) => {
                faults.push(Fault::new("", "", format!("the settings do not merge: {error}")));
                (Map::new(), faults)
            }
        }
    }
}

/// Variables that Kubernetes sets for every Service of the namespace whose name begins with `synod`, such as
/// `SYNOD_SERVICE_HOST` and `SYNOD_CLIENTS_PORT_2379_TCP_ADDR`. Links of containers set similar ones.
fn is_service_link(name: &str) -> bool {
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.contains("_PORT_")
        || name.ends_with("_PORT")
        || name.starts_with("SYNOD_ENV_")
}

/// Values that are parsed already.
#[derive(Clone, Debug)]
struct Layer(Map<String, Value>);

impl Source for Layer {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ConfigError> {
        Ok(self.0.clone())
    }
}
