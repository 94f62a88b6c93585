//! The reasons why the value of a setting is invalid.

use std::net::SocketAddr;

use base::units::ParseUnitError;
use quorum::NodeId;
use thiserror::Error;
use transport::identity::IdentityError;

use super::keyspace::KeyspaceNameError;
use super::log_level::LogLevelError;
use super::recipients::RecipientsError;

/// The value of a setting is invalid. The message continues a sentence that begins with the name of the setting.
#[derive(Debug, Error)]
pub(super) enum ValueError {
    #[error("is not a URL such as http://collector:4317, without credentials")]
    CollectorUrl,
    #[error("\"{text}\" is not {expected}")]
    Malformed { text: String, expected: &'static str },
    #[error("\"{text}\" is not a whole number between {min} and {max}")]
    Integer { text: String, min: i128, max: i128 },
    #[error("is neither {0} nor {1}")]
    Neither(&'static str, &'static str),
    #[error("is not between {0} and {1}")]
    OutOfRange(&'static str, &'static str),
    #[error("must be greater than 0")]
    Zero,
    #[error("is below 1MiB: {consequence}")]
    RateTooLow { consequence: &'static str },
    #[error("is shorter than a second: a login would expire before its first use")]
    TokenTtlTooShort,
    #[error(
        "\"{text}\" is not a valid budget: use a size from {min_mebibytes}MiB to 1024GiB, such as \"2GiB\", or a whole \
         percentage of the memory limit from \"1%\" to \"{max_percent}%\""
    )]
    MemoryBudget {
        text: String,
        min_mebibytes: u64,
        max_percent: u64,
    },
    #[error("\"{0}\" is none of \"off\", \"revisions\", \"age\"")]
    CompactionMode(String),
    #[error("\"{0}\" is neither fair nor off")]
    SchedulingMode(String),
    #[error("is not on, off or anywhere")]
    DetourMode,
    #[error("is none of \"none\", \"learner\" and \"voter\"")]
    SelfJoinRole,
    #[error("\"{0}\" is neither an origin such as https://app.example.org nor *")]
    Origin(String),
    #[error("lists {0} twice")]
    DuplicateAddress(SocketAddr),
    #[error("lists node {0} twice")]
    DuplicateNode(NodeId),
    #[error("is empty; a path is needed")]
    EmptyPath,
    #[error("\"{0}\" begins with ~, which only a shell expands to a home directory: use an absolute path")]
    UnexpandedTilde(String),
    #[error("is a directory, so `node` must be set to select a document in it")]
    JoinDirectoryWithoutNode,
    #[error("is invalid: {0}")]
    Unit(#[from] ParseUnitError),
    #[error("is invalid: {0}")]
    ClusterName(IdentityError),
    #[error(transparent)]
    KeyspaceName(#[from] KeyspaceNameError),
    #[error(transparent)]
    LogLevel(#[from] LogLevelError),
    #[error(transparent)]
    Recipients(#[from] RecipientsError),
    #[error(transparent)]
    Location(#[from] LocationError),
}

impl ValueError {
    pub(super) fn malformed(text: &str, expected: &'static str) -> ValueError {
        let text = text.to_owned();
        ValueError::Malformed { text, expected }
    }
}

/// The URL, endpoint or region of the archive is invalid. No variant holds the value, which may contain a secret.
#[derive(Debug, Error)]
pub(super) enum LocationError {
    #[error("needs an absolute path without ? or #, as in file:///mnt/backups")]
    FilePath,
    #[error("must not contain //, control characters, or the parts . and .. in its path")]
    Path,
    #[error("is a web address: set it as backup.endpoint, and name the bucket here, as in s3://BUCKET/PREFIX")]
    WebAddress,
    #[error("is none of s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, file:///DIRECTORY")]
    Scheme,
    #[error("is not a URL such as https://s3.example.com:9000")]
    Endpoint,
    #[error(
        "must not contain credentials or options (@, ? or #): pass credentials in the provider's environment variables"
    )]
    Credentials,
    #[error("has no name after ://")]
    NoName,
    #[error("contains a space")]
    Whitespace,
    #[error("is not a region such as eu-west-1")]
    Region,
}
