//! The layers of the settings, merged by the `config` crate: for each key, the later layer wins.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use config::{Config, ConfigError, Map, Source, Value};
use formats::text;

use super::validation::SettingError;
use super::{FileError, document, keys, token};

/// Prefix of environment variables for settings.
const PREFIX: &str = "SYNOD_";

/// Returns whether this environment variable is a setting.
#[must_use]
pub fn is_setting(variable: &str) -> bool {
    variable
        .strip_prefix(PREFIX)
        .is_some_and(|name| keys::key_for_variable(name).is_some())
}

/// The layers of one node's settings, lowest first: file, environment, flags.
#[derive(Clone, Debug, Default)]
pub struct SettingsLayers {
    file: Option<(String, PathBuf, String)>,
    environment: Vec<(String, OsString)>,
    flags: Vec<(String, String)>,
}

impl SettingsLayers {
    /// Creates an empty set of layers, which yields only defaults.
    #[must_use]
    pub fn new() -> SettingsLayers {
        SettingsLayers::default()
    }

    /// Adds a settings file. Paths in it are relative to its directory.
    pub fn with_file(self, path: &Path) -> Result<SettingsLayers, FileError> {
        let text = text::read(path).map_err(|cause| FileError::Settings {
            path: path.to_owned(),
            cause,
        })?;
        let directory = path.parent().map(Path::to_owned).unwrap_or_default();
        Ok(self.with_text(&path.display().to_string(), directory, text))
    }

    /// Adds the content of a settings file from a string.
    #[must_use]
    pub fn with_text(mut self, name: &str, directory: PathBuf, text: String) -> SettingsLayers {
        self.file = Some((name.to_owned(), directory, text));
        self
    }

    /// Adds environment variables, such as `SYNOD_LISTEN_CLIENTS` for `listen.clients`. Variables without the prefix
    /// are ignored, and so are those that Kubernetes sets for a Service.
    #[must_use]
    pub fn with_environment<N: Into<OsString>, V: Into<OsString>>(
        mut self,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> SettingsLayers {
        // A name that is not UTF-8 cannot be a setting.
        let named = variables
            .into_iter()
            .filter_map(|(name, value)| Some((name.into().into_string().ok()?, value.into())));
        // A setting may look like a service link, as `SYNOD_ADMIN_CLIENT_PORT_OPERATIONS` does.
        let ours = named.filter(|(name, _)| {
            name.strip_prefix(PREFIX)
                .is_some_and(|key| keys::key_for_variable(key).is_some() || !is_service_link(name))
        });
        self.environment.extend(ours);
        self
    }

    /// Returns the unknown variables that have the prefix. They are not errors, because other software may use them.
    pub(super) fn ignored(&self) -> impl Iterator<Item = &str> {
        let names = self.environment.iter().map(|(name, _)| name.as_str());
        names.filter(|name| {
            keys::key_for_variable(&name[PREFIX.len()..]).is_none() && keys::unknown_variable(name).is_none()
        })
    }

    /// Adds a flag's value for a key.
    #[must_use]
    pub fn with_flag(mut self, key: &str, value: &str) -> SettingsLayers {
        self.flags.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Returns the name of the file and the directory that its relative paths start from.
    pub(super) fn directory(&self) -> Option<(String, PathBuf)> {
        self.file
            .as_ref()
            .map(|(name, directory, _)| (name.clone(), directory.clone()))
    }

    /// Merges the layers.
    pub(super) fn merge(&self) -> MergedLayers {
        let mut merged = MergedLayers::default();
        let mut file = BTreeMap::new();
        if let Some((name, _, text)) = &self.file {
            let (values, errors) = document::parse(name, text);
            merged.syntax_errors = errors;
            keys::flatten("", values, &mut file);
        }
        let mut environment = BTreeMap::new();
        for (name, value) in &self.environment {
            let Some(key) = keys::key_for_variable(&name[PREFIX.len()..]) else {
                if let Some(reason) = keys::unknown_variable(name) {
                    merged.errors.push(SettingError::new("the environment", name, reason));
                }
                continue;
            };
            match value.to_str() {
                Some(value) => _ = environment.insert(key, Value::new(Some(name), value)),
                None => merged
                    .errors
                    .push(SettingError::new(name, &key, "is not text in UTF-8")),
            }
        }
        ignore_personal_token(&file, &mut environment);
        let flags = self.flags.iter().map(|(key, value)| {
            (
                key.clone(),
                Value::new(Some(&format!("the flag for {key}")), value.clone()),
            )
        });
        let origins =
            keys::CONFIGURATION_KEYS.map(|key| (key, file.get(key).and_then(Value::origin).map(str::to_owned)));
        let mut builder = Config::builder();
        for layer in [file, environment, flags.collect()] {
            builder = builder.add_source(ParsedLayer(layer.into_iter().collect()));
        }
        match builder.build().and_then(|config| config.cache.into_table()) {
            Ok(values) => merged.values = values,
            Err(error) => merged
                .errors
                .push(SettingError::new("", "", format!("cannot merge the settings: {error}"))),
        }
        // Merging drops the origin of a table, which only the file can have.
        for (key, origin) in origins {
            if let Some(table) = merged.values.get_mut(key).filter(|value| value.origin().is_none()) {
                *table = Value::new(origin.as_ref(), table.kind.clone());
            }
        }
        merged
    }
}

/// Commands also read `SYNOD_ADMIN_TOKEN_FILE`, so people export it for their own named tokens. Such a token must not
/// replace the token file in the settings, where it would have the role `admin`.
fn ignore_personal_token(file: &BTreeMap<String, Value>, environment: &mut BTreeMap<String, Value>) {
    const KEY: &str = "admin.token_file";
    // A file that cannot be read stays in effect, and its error is reported with the setting.
    let is_personal =
        |path: &Value| matches!(token::read(Path::new(&path.to_string())), Ok(Some(first)) if token::is_named(&first));
    if file.contains_key(KEY) && environment.get(KEY).is_some_and(is_personal) {
        environment.remove(KEY);
    }
}

/// The result of [`SettingsLayers::merge`].
#[derive(Default)]
pub(super) struct MergedLayers {
    pub(super) values: Map<String, Value>,
    /// The errors that keep the file from being read completely.
    pub(super) syntax_errors: Vec<SettingError>,
    pub(super) errors: Vec<SettingError>,
}

/// Returns whether Kubernetes sets this variable for a Service whose name begins with `synod`, such as
/// `SYNOD_SERVICE_HOST` or `SYNOD_CLIENTS_PORT_2379_TCP_ADDR`. Container links set similar variables.
fn is_service_link(name: &str) -> bool {
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.contains("_PORT_")
        || name.ends_with("_PORT")
        || name.starts_with("SYNOD_ENV_")
}

/// A source for the `config` crate whose values are already parsed.
#[derive(Clone, Debug)]
struct ParsedLayer(Map<String, Value>);

impl Source for ParsedLayer {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ConfigError> {
        Ok(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_read_from_its_variable() {
        for key in keys::SCALAR_KEYS {
            let layers = SettingsLayers::new().with_environment([(keys::variable(key), "value")]);
            let reader = keys::SettingsReader::new(layers.merge().values, None);
            assert_eq!(reader.peek(key).as_deref(), Some("value"), "{key}");
        }
    }
}
