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

/// How the names of all libraries of this program begin. A directive covers every module whose name begins like its target.
const PROGRAM: &str = "node";

/// Where the modules are that directives name in short, as in `synod::driver` and `synod::api::watch`: the parent that is written, the true
/// one, and the modules.
const PLACES: [(&str, &str, &str); 7] = [
    ("", "base::", "clock renewed worker"),
    (
        "",
        "engine::",
        "builds drain driver guard leases metrics present requests scrub shares snapshots",
    ),
    ("", "archive::", "recover"),
    ("", "server::", "absence group http keyspaces self_join"),
    ("api::edge::", "api::", "serve"),
    ("api::", "api::services::", "cluster"),
    ("api::", "api::reads::", "readers"),
];

/// The directives for the library.
///
/// # Errors
/// The end of a sentence about the text.
pub fn parse(text: &str) -> Result<String, String> {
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
    let directive = in_its_crate(given);
    if is_level(given)
        || directive.split('_').next() == Some(PROGRAM)
        || given.contains("::")
        || given.contains(['=', '[', ']'])
    {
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

/// Operators know the modules by the name of the program: `synod::driver` and `node::driver` mean `node_engine::driver`.
fn in_its_crate(given: &str) -> String {
    let (target, rest) = given.split_at(given.find(['=', '[']).unwrap_or(given.len()));
    match target.split_once("::") {
        Some(("synod" | PROGRAM, path)) => {
            let placed = PLACES.iter().find_map(|(written, parent, modules)| {
                let below = path.strip_prefix(written)?;
                let is_there = modules
                    .split(' ')
                    .any(|module| below.split("::").next() == Some(module));
                is_there.then(|| format!("{parent}{below}"))
            });
            format!("{PROGRAM}_{}{rest}", placed.as_deref().unwrap_or(path))
        }
        None if target == "synod" => format!("{PROGRAM}{rest}"),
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
            ("node::transport", "info,node_transport"),
            ("warn, synod::transport=debug", "warn,node_transport=debug"),
            ("synod=debug", "info,node=debug"),
            ("node::driver::applier=trace", "info,node_engine::driver::applier=trace"),
            ("synod::api::cluster=debug", "info,node_api::services::cluster=debug"),
            ("node_server::group=debug", "info,node_server::group=debug"),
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
