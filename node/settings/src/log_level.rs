//! `log.level`: a level, or directives such as `info,synod::transport=debug`.
//!
//! `tracing_subscriber` treats an unknown word as a module name, and logs nothing for modules that no directive names.
//! Without the checks here, a typo would silence the log.

use thiserror::Error;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::keys::nearest;

/// The level of all modules that the filter does not mention.
pub(super) const DEFAULT_LEVEL: &str = "info";

const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];

/// The common prefix of the names of this binary's library crates. A directive covers every module whose name begins
/// with its target.
const CRATE_PREFIX: &str = "node";

/// A string is not a valid log filter. The message continues a sentence that begins with the name of the setting.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LogLevelError {
    /// A word is neither a level nor a directive.
    #[error("\"{given}\" is not a level; {}", advice(*suggestion))]
    UnknownLevel {
        /// The word.
        given: String,
        /// The most similar level, if one is close enough.
        suggestion: Option<&'static str>,
    },
    /// `tracing_subscriber` rejected the filter with this message.
    #[error("is not a log filter: {0}")]
    InvalidFilter(String),
}

fn advice(suggestion: Option<&str>) -> String {
    match suggestion {
        Some(level) => format!("did you mean {level}?"),
        None => format!("use one of {}, or MODULE=LEVEL", LEVELS.join(", ")),
    }
}

/// Validates a value of `log.level`, and converts it to directives for `tracing_subscriber`.
pub fn parse(text: &str) -> Result<String, LogLevelError> {
    let given = text.split(',').map(str::trim).filter(|given| !given.is_empty());
    let mut directives = given.map(directive).collect::<Result<Vec<_>, _>>()?;
    if !directives.iter().any(|directive| is_level(directive)) {
        directives.insert(0, DEFAULT_LEVEL.to_owned());
    }
    let filter = directives.join(",");
    match filter.parse::<EnvFilter>() {
        Ok(_) => Ok(filter),
        Err(error) => Err(LogLevelError::InvalidFilter(error.to_string())),
    }
}

fn is_level(text: &str) -> bool {
    text.parse::<LevelFilter>().is_ok()
}

fn directive(given: &str) -> Result<String, LogLevelError> {
    let directive = expand_module_path(given);
    if is_level(given)
        || directive.split('_').next() == Some(CRATE_PREFIX)
        || given.contains("::")
        || given.contains(['=', '[', ']'])
    {
        return Ok(directive);
    }
    let word = given.to_lowercase();
    let begun = LEVELS.into_iter().find(|level| word.starts_with(level));
    Err(LogLevelError::UnknownLevel {
        given: given.to_owned(),
        suggestion: begun.or_else(|| nearest(&word, &LEVELS)),
    })
}

/// Expands a short module path: `synod::engine::driver` means `node_engine::driver`. Administrators know the name of
/// the binary, not the names of its crates.
fn expand_module_path(given: &str) -> String {
    let (target, rest) = given.split_at(given.find(['=', '[']).unwrap_or(given.len()));
    match target.split_once("::") {
        Some(("synod", path)) => format!("{CRATE_PREFIX}_{path}{rest}"),
        None if target == "synod" => format!("{CRATE_PREFIX}{rest}"),
        _ => given.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_level_off_silences_the_log() {
        for (text, filter) in [
            ("", "info"),
            (" , ", "info"),
            ("DEBUG", "DEBUG"),
            ("off", "off"),
            ("quinn=debug", "info,quinn=debug"),
            ("synod::transport", "info,node_transport"),
            ("warn, synod::transport=debug", "warn,node_transport=debug"),
            ("synod=debug", "info,node=debug"),
            ("synod::engine::driver=trace", "info,node_engine::driver=trace"),
            ("node_engine::driver::old_slots", "info,node_engine::driver::old_slots"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(filter), "{text}");
        }
        for (text, advice) in [
            ("inof", "did you mean info?"),
            ("WARNING", "did you mean warn?"),
            ("verbose", "use one of error, warn"),
            ("degub,quinn=warn", "did you mean debug?"),
            ("quinn=loud", "is not a log filter"),
        ] {
            let fault = parse(text).expect_err(text).to_string();
            assert!(fault.contains(advice), "{text}: {fault}");
        }
    }
}
