//! Notices that the certificate of a connected client has expired, was revoked, or is no longer trusted.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use base::audit::{Actor, Event, Outcome};
use base::clock::unix_time;
use transport::validity::sleep_past;

/// How many seconds before the expiry a client is asked to reconnect. A client that has a renewed certificate then
/// loses no request.
const RECONNECT_NOTICE_SECONDS: i64 = 10;

/// Why a client's connection was closed.
#[derive(Copy, Clone, Debug, thiserror::Error)]
pub(super) enum InvalidCertificateError {
    #[error("the client's certificate has expired")]
    Expired,
    #[error("the client's certificate was revoked")]
    Revoked,
    #[error("the client has no certificate from a CA that is still trusted")]
    Untrusted,
}

/// The validity of the certificate with which a client has connected.
pub(super) struct ClientValidity {
    expires_at: Option<i64>,
    state: Result<Pin<Box<dyn Future<Output = InvalidCertificateError> + Send>>, InvalidCertificateError>,
}

impl ClientValidity {
    /// `name` is the certificate's common name, and `rejected` resolves when the port no longer accepts the client.
    /// `expires_at` is `None` for a client without a certificate.
    pub(super) fn new(
        client: SocketAddr,
        name: String,
        expires_at: Option<i64>,
        rejected: impl Future<Output = InvalidCertificateError> + Send + 'static,
    ) -> ClientValidity {
        let invalid = async move {
            let error = tokio::select! {
                error = rejected => error,
                () = sleep_past(expires_at.unwrap_or_default()), if expires_at.is_some() => InvalidCertificateError::Expired,
            };
            let actor = Actor::new(format!("user:{name}"), Some(client));
            Event::new("client.connect", &actor)
                .reason(error)
                .record(Outcome::Denied);
            error
        };
        ClientValidity {
            expires_at,
            state: Ok(Box::pin(invalid)),
        }
    }

    /// Fails if the certificate is no longer valid. Otherwise the task is woken when that changes.
    pub(super) fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Ok(invalid) = &mut self.state
            && let Poll::Ready(error) = invalid.as_mut().poll(cx)
        {
            self.state = Err(error);
        }
        match self.state {
            Ok(_) => Ok(()),
            Err(error) => Err(io::Error::new(io::ErrorKind::PermissionDenied, error)),
        }
    }
}

/// Resolves when the client should be asked to reconnect. A client that has connected after that time is not asked,
/// because it has no newer certificate.
pub(super) fn expiring(validity: Option<&ClientValidity>) -> impl Future<Output = ()> + use<> {
    let notice_at = validity.and_then(|validity| Some(validity.expires_at? - RECONNECT_NOTICE_SECONDS));
    let notice_at = notice_at.filter(|at| *at >= unix_time().as_secs().cast_signed());
    async move {
        match notice_at {
            Some(at) => sleep_past(at).await,
            None => pending().await,
        }
    }
}
