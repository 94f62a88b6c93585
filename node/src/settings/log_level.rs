//! `log.level`: a level, or directives such as `info,synod::transport=debug`.
//!
//! The library takes an unknown word for the name of a module, and logs nothing of modules that no directive names. So a slip of the
//! finger would silence the log.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::keys::nearest;

/// The level of all modules for which the text names none.
pub(super) const USUAL: &str = "info";

const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];

/// The first part of the names of this crate's modules.
const CRATE: &str = env!("CARGO_CRATE_NAME");

/// The directives for the library.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let given = text.split(',').map(str::trim).filter(|given| !given.is_empty());
    let mut directives = given.map(directive).collect::<Result<Vec<_>, _>>()?;
    if !directives.iter().any(|directive| is_level(directive)) {
        directives.insert(0, USUAL.to_owned());
    }
    let filter = directives.join(",");
    match filter.parse::<EnvFilter>() {
        Ok(_) => Ok(filter),
        Err(error) => Err(format!("is not a log filter: {error}")),
    }
}

fn is_level(text: &str) -> bool {
    text.parse::<LevelFilter>().is_ok()
}

fn directive(given: &str) -> Result<String, String> {
    // Operators know the modules by the name of the program.
    let directive = match given.strip_prefix("synod") {
        Some(rest) if rest.is_empty() || rest.starts_with([':', '=', '[']) => format!("{CRATE}{rest}"),
        _ => given.to_owned(),
    };
    if is_level(given) || directive == CRATE || given.contains("::") || given.contains(['=', '[', ']']) {
        return Ok(directive);
    }
    let word = given.to_lowercase();
    let begun = LEVELS.into_iter().find(|level| word.starts_with(level));
    let advice = match begun.or_else(|| nearest(&word, &LEVELS)) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("use one of {}, or MODULE=LEVEL", LEVELS.join(", ")),
    };
    Err(format!("\"{given}\" is not a level; {advice}"))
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
            ("node::transport", "info,node::transport"),
            ("warn, synod::transport=debug", "warn,node::transport=debug"),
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
            let fault = parse(text).expect_err(text);
            assert!(fault.contains(advice), "{text}: {fault}");
        }
    }
}
