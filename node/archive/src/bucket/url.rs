//! The URL of a place in object storage.

use std::fmt;
use std::str::FromStr;

use object_store::path::Path;
use thiserror::Error;

/// A kind of object storage.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
    File,
}

const SCHEMES: [(&str, Provider); 4] = [
    ("s3://", Provider::S3),
    ("gs://", Provider::Google),
    ("az://", Provider::Azure),
    ("file://", Provider::File),
];

const REGION_QUERY: &str = "?region=";

/// A bucket and a path in it, or a local directory. It contains no credentials, so it is safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    pub(super) provider: Provider,
    /// The bucket or container; empty for a directory.
    pub(super) bucket: String,
    pub(super) path: Path,
    /// The region of an S3 bucket, from the suffix `?region=NAME`. It overrides all other sources.
    pub(super) region: Option<String>,
}

/// A text is not a valid [`BucketUrl`]. The message does not quote the text, which may contain a secret.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
pub enum UrlError {
    /// The scheme is missing or unknown.
    #[error("the URL must begin with s3://, gs://, az:// or file://, as in s3://backups/synod")]
    Scheme,
    /// The URL has a user, a password, or a query other than the region.
    #[error(
        "the URL must not contain credentials, or a query other than s3://…?region=NAME; pass credentials in environment variables"
    )]
    Credentials,
    /// The bucket's name is missing or invalid.
    #[error("the URL must name a bucket, as in s3://backups/synod; the address of a server is a separate option")]
    BucketName,
    /// A `file://` URL has a host or a relative path.
    #[error("a file:// URL must have an absolute path, as in file:///var/backups/synod")]
    RelativePath,
    /// The path has an invalid part.
    #[error("the URL's path must not contain //, control characters, or the parts . and ..")]
    Path,
}

impl BucketUrl {
    /// Returns whether this is a `file://` URL.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.provider == Provider::File
    }

    /// Returns the directory of a `file://` URL.
    #[must_use]
    pub fn local_path(&self) -> std::path::PathBuf {
        format!("/{}", self.path).into()
    }

    /// Returns the URL without the region, so that a key can be appended.
    #[must_use]
    pub fn location(&self) -> String {
        let scheme = SCHEMES.iter().find(|(_, provider)| *provider == self.provider);
        let root = format!("{}{}", scheme.map_or("", |(scheme, _)| scheme), self.bucket);
        if self.is_local() || !self.path.is_root() {
            return format!("{root}/{}", self.path);
        }
        root
    }

    /// Splits the URL of an object into the URL of its directory and its name. Returns `None` if the path is empty.
    #[must_use]
    pub fn split_object(&self) -> Option<(BucketUrl, String)> {
        let directory = BucketUrl {
            path: self.path.parent()?,
            ..self.clone()
        };
        Some((directory, self.path.filename()?.to_owned()))
    }
}

impl FromStr for BucketUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<BucketUrl, UrlError> {
        let mut schemes = SCHEMES.iter();
        let found = schemes.find_map(|(scheme, provider)| Some((*provider, text.strip_prefix(scheme)?)));
        let (provider, rest) = found.ok_or(UrlError::Scheme)?;
        let (rest, region) = match rest.split_once(REGION_QUERY) {
            Some((rest, region)) if provider == Provider::S3 && is_region(region) => (rest, Some(region.to_owned())),
            _ => (rest, None),
        };
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        // A secret key may contain a slash, so the @ may also be in what looks like the path.
        if rest.contains('?') || bucket.contains('@') || (bucket.contains(':') && path.contains('@')) {
            return Err(UrlError::Credentials);
        }
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        match provider {
            Provider::File if !rest.starts_with('/') => return Err(UrlError::RelativePath),
            Provider::File => {}
            _ if bucket.is_empty() || !bucket.bytes().all(is_name) => return Err(UrlError::BucketName),
            _ => {}
        }
        Ok(BucketUrl {
            provider,
            bucket: bucket.to_owned(),
            path: Path::parse(path).map_err(|_| UrlError::Path)?,
            region,
        })
    }
}

fn is_region(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location())?;
        if let Some(region) = &self.region {
            write!(f, "{REGION_QUERY}{region}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalised_or_refused() {
        let parse = |text: &str| text.parse::<BucketUrl>().map(|url| url.to_string());
        for text in ["s3://b", "s3://b/p/q", "gs://b/p", "az://c/p", "file:///var/a b@c"] {
            assert_eq!(parse(text).as_deref(), Ok(text));
            assert_eq!(parse(&format!("{text}/")).as_deref(), Ok(text));
        }
        assert_eq!(parse("s3://b/p/?region=eu-1").as_deref(), Ok("s3://b/p?region=eu-1"));
        for (text, error) in [
            ("s3://b?region=eu-1&key=secret", UrlError::Credentials),
            ("s3://b?key=secret?region=eu-1", UrlError::Credentials),
            ("gs://b?region=eu-1", UrlError::Credentials),
            ("/var/backups", UrlError::Scheme),
            ("https://b/p", UrlError::Scheme),
            ("s3://key:secret@b/p", UrlError::Credentials),
            ("s3://key:sec/ret@b/p", UrlError::Credentials),
            ("az://c/p?sig=secret", UrlError::Credentials),
            ("s3://", UrlError::BucketName),
            ("s3://127.0.0.1:9000/b", UrlError::BucketName),
            ("file://backups", UrlError::RelativePath),
            ("s3://b/p/../q", UrlError::Path),
        ] {
            assert_eq!(parse(text), Err(error), "{text}");
        }
    }
}
