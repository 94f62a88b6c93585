//! The failures of the training's programs.

use std::num::ParseIntError;
use std::{fmt, io};

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub enum Error {
    Usage,
    Io(io::Error),
    NoFreePorts,
    /// The node ended this method's call without a response.
    Rejected(&'static str),
    /// The connection closed or stayed silent during this method's call.
    NoResponse(&'static str),
    TooLarge(usize),
    TooManyRejections {
        rejected: u64,
        succeeded: u64,
    },
    NoEvents,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Usage => write!(
                f,
                "usage: free-ports COUNT | relay PORT TARGET | clients MILLISECONDS COUNT PORT..."
            ),
            Error::Io(error) => error.fmt(f),
            Error::NoFreePorts => write!(f, "there are not enough consecutive free ports"),
            Error::Rejected(method) => write!(f, "the node rejected {method}"),
            Error::NoResponse(method) => write!(f, "the node did not respond to {method}"),
            Error::TooLarge(bytes) => write!(f, "a request of {bytes} bytes does not fit in one frame"),
            Error::TooManyRejections { rejected, succeeded } => {
                write!(f, "{rejected} operations were rejected, and only {succeeded} succeeded")
            }
            Error::NoEvents => write!(f, "a watch received no events"),
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl From<ParseIntError> for Error {
    fn from(_: ParseIntError) -> Error {
        Error::Usage
    }
}
