//! Removes secrets and key names from the texts in a support bundle.
//!
//! The bundle is made only of data that is not meant to have any. But error messages quote their input, and a URL in
//! the settings or in a member's entry may have credentials.

use std::cmp::Reverse;
use std::path::Path;

use settings::token;

const REDACTED: &str = "[redacted]";

/// A variable holds a secret if one of the words in its name is among these.
const SECRET_WORDS: [&str; 8] = [
    "SECRET",
    "TOKEN",
    "PASSWORD",
    "PASSPHRASE",
    "KEY",
    "CREDENTIALS",
    "SAS",
    "IDENTITY",
];

/// A shorter value would also match ordinary text.
const MIN_SECRET_BYTES: usize = 8;

/// The length from which a run of letters and digits counts as a secret. It covers named tokens, the signatures of
/// users' tokens, and age identities. Trace ids and the ids of archives are shorter.
const MIN_OPAQUE_BYTES: usize = 40;

/// Redacts the secrets that this process knows, and whatever has the form of one.
pub struct Redactor {
    /// The longest first, because one may contain another.
    secrets: Vec<String>,
}

impl Redactor {
    /// Creates a redactor that knows the secrets in the environment and in `token_file`. Reads that file.
    #[must_use]
    pub fn for_process(token_file: Option<&Path>) -> Redactor {
        let variables = std::env::vars_os().filter(|(name, _)| is_secret_variable(&name.to_string_lossy()));
        let values = variables.filter_map(|(_, value)| value.into_string().ok());
        let tokens = token_file.and_then(|file| token::read_all(file).ok());
        Redactor::new(values.chain(tokens.into_iter().flatten().filter_map(|token| token.secret)))
    }

    fn new(secrets: impl Iterator<Item = String>) -> Redactor {
        let mut secrets = Vec::from_iter(secrets.filter(|secret| secret.len() >= MIN_SECRET_BYTES));
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        Redactor { secrets }
    }

    /// Redacts secrets, and everything in double quotes, which is where errors have the names of keys.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        redact_quoted(&self.redact_secrets(text))
    }

    /// Redacts only secrets. This is for metrics, whose labels are quoted, and never have the names of keys.
    #[must_use]
    pub fn redact_secrets(&self, text: &str) -> String {
        let known = self.secrets.iter();
        let text = known.fold(text.to_owned(), |text, secret| text.replace(secret, REDACTED));
        redact_opaque(&redact_urls(&redact_pem(&text)))
    }
}

fn is_secret_variable(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let is_path = ["_FILE", "_DIR", "_PATH"].iter().any(|end| name.ends_with(end));
    // The value of `ETCDCTL_USER` may be `NAME:PASSWORD`.
    name == "ETCDCTL_USER" || (!is_path && name.split('_').any(|word| SECRET_WORDS.contains(&word)))
}

fn redact_pem(text: &str) -> String {
    let mut parts = text.split("-----BEGIN ");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for block in parts {
        let after = block
            .split_once("-----END ")
            .and_then(|(_, end)| end.split_once("-----"));
        result.extend([REDACTED, after.map_or("", |(_, rest)| rest)]);
    }
    result
}

/// Redacts the user, the password, the query and the fragment of each URL.
fn redact_urls(text: &str) -> String {
    let (mut result, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("://") {
        let end = after.find(|character: char| character.is_whitespace() || character == '"');
        let (mut url, tail) = after.split_at(end.unwrap_or(after.len()));
        result.extend([before, "://"]);
        if let Some((credentials, location)) = url.rsplit_once('@') {
            // Either the password has one of these characters, or the `@` is in the query.
            let is_ambiguous = credentials.contains(['?', '#']);
            result.extend([REDACTED, if is_ambiguous { "" } else { "@" }]);
            url = if is_ambiguous { "" } else { location };
        }
        match url.find(['?', '#']) {
            Some(query) => result.extend([&url[..=query], REDACTED]),
            None => result.push_str(url),
        }
        rest = tail;
    }
    result + rest
}

fn redact_opaque(text: &str) -> String {
    let mut result = String::new();
    for part in text.split_inclusive(|character: char| !character.is_ascii_alphanumeric()) {
        let (word, delimiter) = part.split_at(part.bytes().take_while(u8::is_ascii_alphanumeric).count());
        result.extend([if word.len() < MIN_OPAQUE_BYTES { word } else { REDACTED }, delimiter]);
    }
    result
}

/// An unterminated quote extends to the end of the text.
fn redact_quoted(text: &str) -> String {
    let (mut result, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        result.push(character);
        if character == '"' {
            while let Some(quoted) = characters.next().filter(|quoted| *quoted != '"') {
                if quoted == '\\' {
                    characters.next();
                }
            }
            result.extend([REDACTED, "\""]);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_secret_is_redacted() {
        let redactor = Redactor::new(
            ["known-secret", "known-secret-2", "short"]
                .map(str::to_owned)
                .into_iter(),
        );
        let named_token = format!("token synod_{} is revoked", "0f".repeat(32));
        for (text, expected) in [
            ("a known-secret-2, short", "a *, short"),
            ("at http://me:p@ss@host:1/a b", "at http://*@host:1/a b"),
            (
                "https://host/a?sig=1&b=2 and s3://b/c#d",
                "https://host/a?* and s3://b/c#*",
            ),
            ("http://me:p?ss@host http://host?a=b@c", "http://* http://*"),
            (&named_token, "token synod_* is revoked"),
            (
                "a -----BEGIN PRIVATE KEY-----\nMI+G\n-----END PRIVATE KEY----- b",
                "a * b",
            ),
            ("a -----BEGIN PRIVATE KEY-----\nMI+G", "a *"),
            (r#"the row "k/a\"b\\" is invalid"#, r#"the row "*" is invalid"#),
            (r#"the row "k/a …"#, r#"the row "*""#),
            ("größe: http://10.0.0.1:2379", "größe: http://10.0.0.1:2379"),
        ] {
            let redacted = redactor.redact(text);
            assert_eq!(redacted.replace(REDACTED, "*"), expected);
            assert_eq!(redactor.redact(&redacted), redacted);
        }
    }

    #[test]
    fn variables_are_secret_by_their_names() {
        for name in [
            "AWS_SECRET_ACCESS_KEY",
            "AZURE_STORAGE_SAS_TOKEN",
            "ETCDCTL_USER",
            "db_password",
        ] {
            assert!(is_secret_variable(name), "{name}");
        }
        for name in ["SYNOD_KEYSPACE", "SYNOD_ADMIN_TOKEN_FILE", "USER"] {
            assert!(!is_secret_variable(name), "{name}");
        }
    }
}
