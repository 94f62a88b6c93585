//! Settings of continuous backup.
//!
//! No error repeats the value of a URL, because a mistyped one may contain a secret.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::rate_limit::RateLimit;

use super::keys::SettingsReader;
use super::recipients::Recipients;
use super::units;
use super::value_error::{LocationError, ValueError};

/// Settings of continuous backup. They contain no credentials, so they may be logged.
#[derive(Clone, Debug)]
pub struct BackupSettings {
    /// The location of the archive: an `s3://`, `gs://`, `az://` or `file://` URL. Without one, only keyspaces with a
    /// URL of their own are archived.
    pub url: Option<String>,
    /// The URL of the storage service, if it is not the provider's own.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// The public keys to which archives are encrypted. The set is empty if encryption is explicitly disabled.
    pub recipients: Option<Recipients>,
    /// The directory in which the node remembers the mounts of `file://` URLs.
    pub state_dir: Option<PathBuf>,
    /// How long a point in time stays restorable.
    pub keep: Duration,
    /// How often new log entries are uploaded.
    pub interval: Duration,
    /// The rate limit for uploads, shared by all keyspaces of the node.
    pub rate_limit: RateLimit,
}

const DEFAULT_KEEP: Duration = Duration::from_secs(7 * 24 * 3600);
const DEFAULT_INTERVAL: Duration = Duration::from_secs(3);
const DEFAULT_BYTES_PER_SECOND: usize = 64 << 20;

impl BackupSettings {
    /// Returns `None` if a key is invalid.
    pub(super) fn read(keys: &mut SettingsReader, data_dir: Option<&Path>) -> Option<BackupSettings> {
        let url = keys.or("backup.url", None, |text| optional(text, bucket_url));
        let endpoint = keys.or("backup.endpoint", None, |text| optional(text, endpoint));
        let region = keys.or("backup.region", None, |text| optional(text, region));
        keys.join_array("backup.recipients");
        let recipients = keys.or("backup.recipients", None, recipients);
        let keep = keys.or("backup.keep", DEFAULT_KEEP, units::positive_duration);
        let interval = keys.or("backup.interval", DEFAULT_INTERVAL, interval);
        let rate = keys.or("backup.max_bytes_per_second", DEFAULT_BYTES_PER_SECOND, rate);
        let (endpoint, region, keep, interval, rate) = (endpoint?, region?, keep?, interval?, rate?);
        let url = url?;
        if endpoint.is_some() && url.as_ref().is_some_and(|url| url.starts_with("file:")) {
            keys.add_error("backup.endpoint", "has no meaning for a file:// URL: remove it");
        }
        Some(BackupSettings {
            url,
            endpoint,
            region,
            recipients: recipients?,
            state_dir: data_dir.map(Path::to_owned),
            keep,
            interval,
            rate_limit: RateLimit::new(rate as u64),
        })
    }

    /// Returns the settings for a keyspace's own URL. The endpoint and the region of one provider do not apply to
    /// another.
    #[must_use]
    pub fn for_own_url(&self, url: &str) -> BackupSettings {
        let applies = shares_provider(self.url.as_deref(), url);
        BackupSettings {
            url: Some(url.to_owned()),
            endpoint: self.endpoint.clone().filter(|_| applies),
            region: self.region.clone().filter(|_| applies),
            ..self.clone()
        }
    }
}

/// Returns whether `backup.endpoint` and `backup.region` apply to a keyspace's own URL, given `backup.url`.
#[must_use]
pub fn shares_provider(cluster_url: Option<&str>, own_url: &str) -> bool {
    let scheme = own_url.split(':').next();
    scheme != Some("file") && cluster_url.is_none_or(|url| url.split(':').next() == scheme)
}

/// Treats an empty value as absent, so that a variable or a flag can override the file.
fn optional(text: &str, check: fn(&str) -> Result<(), LocationError>) -> Result<Option<String>, ValueError> {
    if text.is_empty() {
        return Ok(None);
    }
    check(text)?;
    Ok(Some(text.to_owned()))
}

fn bucket_url(text: &str) -> Result<(), LocationError> {
    match text.split_once("://") {
        Some(("file", path)) if path.starts_with('/') && !path.contains(['?', '#']) => check_path(path),
        Some(("file", _)) => Err(LocationError::FilePath),
        Some(("s3" | "gs" | "az", rest)) => check_location(rest).and_then(|()| check_path(rest)),
        Some(("http" | "https", _)) => Err(LocationError::WebAddress),
        _ => Err(LocationError::Scheme),
    }
}

fn endpoint(text: &str) -> Result<(), LocationError> {
    match text.split_once("://") {
        Some(("http" | "https", rest)) => check_location(rest),
        _ => Err(LocationError::Endpoint),
    }
}

/// Checks the part of a URL that follows the scheme.
fn check_location(rest: &str) -> Result<(), LocationError> {
    if rest.contains(['@', '?', '#']) {
        Err(LocationError::Credentials)
    } else if rest.is_empty() || rest.starts_with('/') {
        Err(LocationError::NoName)
    } else if rest.contains(char::is_whitespace) {
        Err(LocationError::Whitespace)
    } else {
        Ok(())
    }
}

/// Checks that an object store accepts the path in `rest`, the part of a URL that follows the scheme.
fn check_path(rest: &str) -> Result<(), LocationError> {
    let path = rest.split_once('/').map_or("", |(_, path)| path);
    let mut parts = path.strip_prefix('/').unwrap_or(path).split_terminator('/');
    let is_valid = |part: &str| !matches!(part, "" | "." | "..") && !part.contains(|c: char| c.is_ascii_control());
    parts.all(is_valid).then_some(()).ok_or(LocationError::Path)
}

fn region(text: &str) -> Result<(), LocationError> {
    let is_valid = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_valid.then_some(()).ok_or(LocationError::Region)
}

fn recipients(text: &str) -> Result<Option<Recipients>, ValueError> {
    match text {
        "" => Ok(None),
        _ if text.trim_end_matches(',') == "none" => Ok(Some(Recipients::default())),
        _ => text.parse::<Recipients>().map(Some).map_err(ValueError::from),
    }
}

fn interval(text: &str) -> Result<Duration, ValueError> {
    let interval = units::duration(text)?;
    let allowed = Duration::from_millis(100)..=Duration::from_secs(600);
    (allowed.contains(&interval).then_some(interval)).ok_or(ValueError::OutOfRange("100ms", "10m"))
}

fn rate(text: &str) -> Result<usize, ValueError> {
    match units::bytes(text)? {
        0..0x10_0000 => Err(ValueError::RateTooLow {
            consequence: "a base snapshot would delay the log for too long",
        }),
        bytes => Ok(bytes),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crate::{Settings, SettingsLayers};

    fn resolve(backup: &str) -> Result<Settings, String> {
        let text = format!("{}\n[backup]\n{backup}\n", include_str!("minimal.toml"));
        let layers = SettingsLayers::new().with_text("synod.toml", PathBuf::from("/nowhere"), text);
        Settings::resolve(&layers).map_err(|errors| errors.to_string())
    }

    #[test]
    fn a_url_alone_enables_the_backup() {
        assert!(resolve("keep = '1d'").expect("valid").backup.url.is_none());
        assert!(resolve("url = ''").expect("valid").backup.url.is_none());
        for url in ["s3://b", "gs://b/p/", "az://c/p/q", "file:///mnt/my backups"] {
            let backup = resolve(&format!("url = '{url}'")).expect("valid").backup;
            assert_eq!((backup.url.as_deref(), backup.keep.as_secs()), (Some(url), 7 * 86_400));
        }
    }

    #[test]
    fn recipients_are_an_array_or_a_comma_separated_text() {
        let [a, b] = [(); 2].map(|()| age::pq::Identity::generate().to_public());
        let count = |value: &str| {
            let backup = resolve(&format!("recipients = {value}")).expect("valid").backup;
            backup.recipients.map(|recipients| recipients.key_ids().len())
        };
        assert_eq!(count(&format!("['{a}', '{b}']")), Some(2));
        assert_eq!(count(&format!("'{a}, {b},{a}'")), Some(2));
        assert_eq!(
            ["[]", "''", "'none'", "['none']"].map(count),
            [None, None, Some(0), Some(0)]
        );
    }

    #[test]
    fn an_own_url_gets_only_the_endpoint_of_its_provider() {
        for (cluster, own, expected) in [
            ("s3://a", "s3://b", true),
            ("", "s3://b", true),
            ("s3://a", "gs://b", false),
            ("", "file:///b", false),
        ] {
            let settings = resolve(&format!("url = '{cluster}'\nendpoint = 'http://h'")).expect("valid");
            assert_eq!(
                settings.backup.for_own_url(own).endpoint.is_some(),
                expected,
                "{cluster} {own}"
            );
        }
    }

    #[test]
    fn an_error_names_the_key_and_never_repeats_a_secret() {
        for (text, expected) in [
            ("url = 's3://key:SECRET@b/p'", "backup.url must not contain credentials"),
            ("url = 's3://key:SECRET/x@b'", "backup.url must not contain credentials"),
            ("url = 'az://c?sig=SECRET'", "backup.url must not contain credentials"),
            ("url = 'https://SECRET.example/b'", "set it as backup.endpoint"),
            ("url = 'SECRET'", "backup.url is none of"),
            ("url = 's3:///p'", "has no name"),
            ("url = 'file:///a//b'", "must not contain //"),
            ("url = 's3://b/a/../c'", "must not contain //"),
            ("url = 'file://backups'", "needs an absolute path"),
            ("endpoint = 'http://a:SECRET@h'", "backup.endpoint must not contain"),
            ("endpoint = 'h:9000'", "backup.endpoint is not a URL"),
            ("url = 'file:///b'\nendpoint = 'http://h'", "has no meaning"),
            ("region = 'a/SECRET'", "backup.region is not a region"),
            (
                "recipients = ['AGE-SECRET-KEY-1X']",
                "backup.recipients contains a private key",
            ),
            ("recipients = 'SECRET'", "backup.recipients has an invalid entry"),
            ("recipients = ['']", "backup.recipients contains no public key"),
            ("keep = '0'", "backup.keep must be greater than 0"),
            ("interval = '1ms'", "backup.interval is not between"),
            ("max_bytes_per_second = 5", "is below 1MiB"),
        ] {
            let error = resolve(text).expect_err(text);
            assert!(error.contains(expected) && !error.contains("SECRET"), "{text}: {error}");
        }
    }
}
