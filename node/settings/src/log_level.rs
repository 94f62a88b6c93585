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

/// Maps short module paths in directives, such as `synod::driver` and `synod::api::watch`, to the real paths. Each
/// entry has the parent path as the user writes it, the real parent path, and the names of the modules below that
/// parent.
const MODULE_ALIASES: [(&str, &str, &str); 6] = [
    ("", "base::", "clock renewed worker"),
    (
        "",
        "engine::",
        "builds current_state drain driver guard leases metrics peer_versions present requests scrub shares snapshots throttle",
    ),
    ("", "backup::", "recover"),
    (
        "",
        "server::",
        "absence admin directory group http keyspaces maintenance self_join",
    ),
    ("api::", "api::services::", "cluster"),
    ("api::", "api::reads::", "readers"),
];

/// The old and the current path of renamed modules, so that existing filters keep working. The first match is used, so a
/// submodule is listed before its parent.
const RENAMED_MODULES: &[(&str, &str)] = &[
    ("node_api::edge::serve", "node_api::serve"),
    ("node_engine::builds", "node_engine::peer_versions"),
    ("node_engine::driver::old", "node_engine::driver::old_slots"),
    ("node_engine::present", "node_engine::current_state"),
    ("node_engine::shares", "node_engine::throttle"),
    ("node_server::absence::upkeep", "node_server::maintenance::expiry"),
    ("node_server::absence", "node_server::maintenance"),
    ("node_server::edges", "node_server::listeners"),
    ("node_server::group::archiver", "node_archiver"),
    ("node_server::group::compacting", "node_server::group::auto_compaction"),
    ("node_server::group::goal", "node_server::group::controller"),
    ("node_server::group::lending", "node_server::group::local_reads"),
    (
        "node_server::group::home_region",
        "node_server::group::controller::leadership",
    ),
    (
        "node_server::group::moving",
        "node_server::group::controller::leadership",
    ),
    (
        "node_server::group::slow_leader",
        "node_server::group::controller::leadership",
    ),
    ("node_server::group::sweeping", "node_server::group::gc"),
    ("node_server::group::switch", "node_server::group::frame_router"),
    ("node_server::http::copy", "node_server::admin::import"),
    ("node_server::http::directory", "node_server::directory"),
    ("node_server::http::import", "node_server::admin::import"),
    (
        "node_server::http::keyspaces::refused",
        "node_server::admin::keyspaces::error",
    ),
    ("node_server::http::keyspaces", "node_server::admin::keyspaces"),
    ("node_server::http::operators", "node_server::http::admin_auth"),
    ("node_server::http::reconfigure", "node_server::admin::reconfigure"),
    ("node_server::keyspaces::eraser", "node_server::keyspaces::supervisor"),
    ("node_server::keyspaces::folder", "node_server::keyspaces::data_dir"),
    ("node_server::keyspaces::keeper", "node_server::keyspaces::supervisor"),
    ("node_server::keyspaces::members", "node_server::group::controller"),
    ("node_server::self_join::applicant", "node_server::self_join::joiner"),
    (
        "node_server::self_join::sponsor",
        "node_server::self_join::join_handler",
    ),
];

/// The former parents of modules that have become crates, outermost first, each with the crate. A directive for such a
/// parent still covers the crate.
const FORMER_PARENTS: [(&str, &str); 2] = [
    ("node_server", "node_archiver"),
    ("node_server::group", "node_archiver"),
];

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
    let given = given.map(directive).collect::<Result<Vec<_>, _>>()?;

    // Of two directives for one target, the later one applies.
    let mut directives = inherited_directives(&given);
    directives.extend(given);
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
    let directive = update_renamed_module(expand_module_path(given));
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

/// Expands a short module path: `synod::driver` and `node::driver` both mean `node_engine::driver`. Administrators know
/// the name of the binary, not the names of its crates.
fn expand_module_path(given: &str) -> String {
    let (target, rest) = given.split_at(given.find(['=', '[']).unwrap_or(given.len()));
    match target.split_once("::") {
        Some(("synod" | CRATE_PREFIX, path)) => {
            let placed = MODULE_ALIASES.iter().find_map(|(written, parent, modules)| {
                let below = path.strip_prefix(written)?;
                let is_there = modules
                    .split(' ')
                    .any(|module| below.split("::").next() == Some(module));
                is_there.then(|| format!("{parent}{below}"))
            });
            format!("{CRATE_PREFIX}_{}{rest}", placed.as_deref().unwrap_or(path))
        }
        None if target == "synod" => format!("{CRATE_PREFIX}{rest}"),
        _ => given.to_owned(),
    }
}

/// Replaces the old path of a renamed module at the start of `directive`.
fn update_renamed_module(directive: String) -> String {
    let updated = RENAMED_MODULES.iter().find_map(|&(old, new)| {
        let rest = directive.strip_prefix(old)?;
        (rest.is_empty() || rest.starts_with([':', '=', '['])).then(|| format!("{new}{rest}"))
    });
    updated.unwrap_or(directive)
}

/// Returns the directives that crates inherit from those for their [`FORMER_PARENTS`].
fn inherited_directives(directives: &[String]) -> Vec<String> {
    let mut inherited = Vec::new();
    for (parent, child) in FORMER_PARENTS {
        for rest in directives.iter().filter_map(|directive| directive.strip_prefix(parent)) {
            if rest.is_empty() || rest.starts_with(['=', '[']) {
                inherited.push(format!("{child}{rest}"));
            }
        }
    }
    inherited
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
            (
                "node_server::group=debug",
                "info,node_archiver=debug,node_server::group=debug",
            ),
            (
                "synod::group::archiver=warn,synod::server=debug",
                "info,node_archiver=debug,node_archiver=warn,node_server=debug",
            ),
            ("synod::group::archiver::task=debug", "info,node_archiver::task=debug"),
            ("synod::absence=debug", "info,node_server::maintenance=debug"),
            ("synod::maintenance=debug", "info,node_server::maintenance=debug"),
            ("node_server::absence::upkeep", "info,node_server::maintenance::expiry"),
            ("synod::api::edge::serve=debug", "info,node_api::serve=debug"),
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
