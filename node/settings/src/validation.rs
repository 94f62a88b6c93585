//! Validation errors in the settings.

use std::fmt;

/// One error in the settings: its origin, key and description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingError {
    /// The origin of the value, for example `synod.toml line 12` or `SYNOD_NODE`; empty for a missing key.
    pub origin: String,
    /// The line number if the value comes from a file, otherwise 0. Errors are sorted by it.
    pub line: usize,
    /// The key; empty if the error concerns the whole file.
    pub key: String,
    /// The description, which continues a sentence that begins with the key.
    pub reason: String,
}

impl SettingError {
    /// Creates an error, taking the line number from `origin`.
    #[must_use]
    pub fn new(origin: &str, key: &str, reason: impl Into<String>) -> SettingError {
        let line = origin
            .rsplit_once(" line ")
            .and_then(|(_, line)| line.parse().ok())
            .unwrap_or(0);
        SettingError {
            origin: origin.to_owned(),
            line,
            key: key.to_owned(),
            reason: reason.into(),
        }
    }
}

impl Ord for SettingError {
    fn cmp(&self, other: &SettingError) -> std::cmp::Ordering {
        (self.line, &self.key, &self.reason).cmp(&(other.line, &other.key, &other.reason))
    }
}

impl PartialOrd for SettingError {
    fn partial_cmp(&self, other: &SettingError) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for SettingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.origin.is_empty() {
            write!(f, "{}: ", self.origin)?;
        }
        if !self.key.is_empty() {
            write!(f, "{} ", self.key)?;
        }
        f.write_str(&self.reason)
    }
}

/// All errors in one set of settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsErrors(pub Vec<SettingError>);

impl fmt::Display for SettingsErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.len() {
            1 => f.write_str("the settings have an error:")?,
            count => write!(f, "the settings have {count} errors:")?,
        }
        for fault in &self.0 {
            write!(f, "\n  {fault}")?;
        }
        Ok(())
    }
}

impl std::error::Error for SettingsErrors {}
