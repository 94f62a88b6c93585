//! The static files of the console, embedded in the binary.

use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const PICTURE: &str = "image/svg+xml";

/// The name, content type and content of each file.
const FILES: &[(&str, &str, &str)] = &[
    ("", HTML, include_str!("page/index.html")),
    ("base.css", STYLE, include_str!("page/base.css")),
    ("parts.css", STYLE, include_str!("page/parts.css")),
    ("tables.css", STYLE, include_str!("page/tables.css")),
    ("map.css", STYLE, include_str!("page/map.css")),
    ("icon.svg", PICTURE, include_str!("page/icon.svg")),
    ("main.js", SCRIPT, include_str!("page/main.js")),
    ("ask.js", SCRIPT, include_str!("page/ask.js")),
    ("backup.js", SCRIPT, include_str!("page/backup.js")),
    ("boxes.js", SCRIPT, include_str!("page/boxes.js")),
    ("bytes.js", SCRIPT, include_str!("page/bytes.js")),
    ("dom.js", SCRIPT, include_str!("page/dom.js")),
    ("freshness.js", SCRIPT, include_str!("page/freshness.js")),
    ("goals.js", SCRIPT, include_str!("page/goals.js")),
    ("keys.js", SCRIPT, include_str!("page/keys.js")),
    ("keyspaces.js", SCRIPT, include_str!("page/keyspaces.js")),
    ("layout.js", SCRIPT, include_str!("page/layout.js")),
    ("levels.js", SCRIPT, include_str!("page/levels.js")),
    ("login.js", SCRIPT, include_str!("page/login.js")),
    ("map.js", SCRIPT, include_str!("page/map.js")),
    ("nodes.js", SCRIPT, include_str!("page/nodes.js")),
    ("outage.js", SCRIPT, include_str!("page/outage.js")),
    ("placement.js", SCRIPT, include_str!("page/placement.js")),
    ("places.js", SCRIPT, include_str!("page/places.js")),
    ("ranges.js", SCRIPT, include_str!("page/ranges.js")),
    ("reads.js", SCRIPT, include_str!("page/reads.js")),
    ("session.js", SCRIPT, include_str!("page/session.js")),
    ("simulation.js", SCRIPT, include_str!("page/simulation.js")),
    ("slow-writes.js", SCRIPT, include_str!("page/slow-writes.js")),
    ("systems.js", SCRIPT, include_str!("page/systems.js")),
    ("usage.js", SCRIPT, include_str!("page/usage.js")),
    ("verdict.js", SCRIPT, include_str!("page/verdict.js")),
    ("versions.js", SCRIPT, include_str!("page/versions.js")),
    ("waits.js", SCRIPT, include_str!("page/waits.js")),
    ("words.js", SCRIPT, include_str!("page/words.js")),
];

/// The content security policy: the browser connects only to this node, runs only these files, and does not let other
/// sites frame the page.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let there = async || Redirect::temporary("/console/");
    Router::new()
        .route("/", get(there))
        .route("/console", get(there))
        .route("/console/", get(async || file("")))
        .route("/console/{name}", get(async |Path(name): Path<String>| file(&name)))
}

fn file(name: &str) -> Response {
    match FILES.iter().find(|(known, _, _)| *known == name) {
        Some((_, kind, text)) => {
            let headers = [
                (header::CONTENT_TYPE, *kind),
                (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (header::REFERRER_POLICY, "no-referrer"),
                // Disable caching, so that browsers load the new page after an upgrade.
                (header::CACHE_CONTROL, "no-cache"),
            ];
            (headers, *text).into_response()
        }
        None => (StatusCode::NOT_FOUND, "the console has no such file\n").into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All referenced files are served, and all served files are referenced.
    #[test]
    fn the_page_has_all_its_files() {
        let texts: Vec<&str> = FILES.iter().map(|(_, _, text)| *text).collect();
        for (name, _, _) in &FILES[1..] {
            let named = [format!("\"{name}\""), format!("\"./{name}\"")];
            assert!(
                texts.iter().any(|text| named.iter().any(|name| text.contains(name))),
                "{name} is not named"
            );
        }
        for text in texts {
            let named = text
                .split("from \"./")
                .skip(1)
                .filter_map(|rest| rest.split('"').next());
            for name in named {
                assert_eq!(file(name).status(), StatusCode::OK, "{name}");
            }
        }
        assert_eq!(file("mod.rs").status(), StatusCode::NOT_FOUND);
    }
}
