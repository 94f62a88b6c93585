//! Authenticates a command as an etcd user.
//!
//! The command logs in over its first connection, and sends the token with every later call to any node.

use std::io::IsTerminal;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use http::HeaderValue;
use parking_lot::RwLock;
use proto::etcdserverpb::AuthenticateRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use thiserror::Error;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::ChannelError;

/// The credentials from the command line and the environment, shared by all connections of the process.
static CREDENTIALS: OnceLock<Credentials> = OnceLock::new();

/// The auth token of this process.
static TOKEN: RwLock<Option<HeaderValue>> = RwLock::new(None);

/// etcd's error message when authentication is disabled.
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// The login options of commands that use the client port. Flags and environment variables are the same as etcdctl's.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Authentication")]
pub struct LoginOptions {
    /// The user, as NAME or NAME:PASSWORD [env: ETCDCTL_USER]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: Option<String>,
    /// The password, unless it is part of --user. If neither has one, the command prompts for it [env:
    /// ETCDCTL_PASSWORD]
    #[arg(long, value_name = "PASSWORD")]
    pub password: Option<String>,
}

impl std::fmt::Debug for LoginOptions {
    /// Omits the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.user.as_deref().and_then(|user| user.split(':').next());
        f.debug_struct("Login").field("name", &name).finish_non_exhaustive()
    }
}

/// A user name and password.
#[derive(Clone)]
pub struct Credentials {
    /// The user name.
    pub name: String,
    /// The password.
    pub password: String,
}

/// A user is given, but no password could be obtained.
#[derive(Debug, Error)]
pub enum PasswordError {
    /// No password is given, and there is no terminal for a prompt.
    #[error("the user has no password: pass --user NAME:PASSWORD or --password, or set ETCDCTL_PASSWORD")]
    Missing,
    /// The prompt failed.
    #[error("cannot read the password: {0}")]
    Prompt(std::io::Error),
}

impl LoginOptions {
    /// Sets the credentials of this process. Call it before the first connection.
    pub fn install(&self) -> Result<(), PasswordError> {
        if let Some(given) = self.credentials()? {
            let _ = CREDENTIALS.set(given);
        }
        Ok(())
    }

    /// Returns the credentials from the command line and the environment, if a user is given.
    pub fn credentials(&self) -> Result<Option<Credentials>, PasswordError> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let user = self.user.clone().or_else(|| variable("ETCDCTL_USER"));
        let password = self.password.clone().or_else(|| variable("ETCDCTL_PASSWORD"));
        credentials(user, password, prompt_password)
    }
}

/// Builds the credentials from the user and password options. As in etcdctl, `user` is split into name and password
/// only if no separate password is given.
fn credentials(
    user: Option<String>,
    password: Option<String>,
    prompt_password: impl FnOnce() -> Result<String, PasswordError>,
) -> Result<Option<Credentials>, PasswordError> {
    let Some(user) = user else { return Ok(None) };
    let (name, password) = match (password, user.split_once(':')) {
        (Some(password), _) => (user, password),
        (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
        (None, None) => (user, prompt_password()?),
    };
    Ok(Some(Credentials { name, password }))
}

/// Prompts for the password on the terminal.
fn prompt_password() -> Result<String, PasswordError> {
    if !std::io::stdin().is_terminal() {
        return Err(PasswordError::Missing);
    }
    eprint!("Password: ");
    let read = console::Term::stderr().read_secure_line();
    read.map_err(PasswordError::Prompt)
}

/// Returns the auth token, if this process has logged in.
pub fn token() -> Option<HeaderValue> {
    TOKEN.read().clone()
}

/// Logs in at `endpoint` if a user is given. This is for commands that open their own connections.
pub async fn log_in_at(endpoint: &str, timeout: Duration) -> Result<(), ChannelError> {
    if CREDENTIALS.get().is_none() {
        return Ok(());
    }
    super::channel(endpoint, timeout).await.map(drop)
}

/// Fetches a new token, if a user is given.
pub(super) async fn renew(endpoint: &str, channel: &Channel, timeout: Duration) -> Result<(), ChannelError> {
    let Some(given) = CREDENTIALS.get() else {
        return Ok(());
    };
    let token = given.log_in(channel, timeout).await;
    let token = token.map_err(|status| ChannelError::Login {
        endpoint: endpoint.to_owned(),
        user: given.name.clone(),
        status: Box::new(status),
    })?;
    *TOKEN.write() = token;
    Ok(())
}

impl Credentials {
    /// Returns a new token, or `None` if authentication is disabled.
    pub async fn log_in(&self, channel: &Channel, timeout: Duration) -> Result<Option<HeaderValue>, Status> {
        let (name, password) = (self.name.clone(), self.password.clone());
        let mut request = Request::new(AuthenticateRequest { name, password });
        request.set_timeout(timeout);
        match AuthClient::new(channel.clone()).authenticate(request).await {
            Ok(answer) => match HeaderValue::try_from(answer.into_inner().token) {
                Ok(token) => Ok(Some(token)),
                Err(_) => Err(Status::internal("the response has no valid token")),
            },
            Err(status) if status.message() == AUTH_NOT_ENABLED => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// Replaces a token that the server rejected. Of several concurrent callers, only the first logs in.
pub async fn refresh_token(endpoint: &str, refused: &HeaderValue, timeout: Duration) -> Result<(), ChannelError> {
    static REFRESH_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = REFRESH_LOCK.lock().await;
    if token().as_ref() != Some(refused) {
        return Ok(());
    }
    let channel = super::channel::connect(endpoint, timeout).await?;
    renew(endpoint, &channel, timeout).await
}

/// An interceptor that adds the auth token to each call.
#[derive(Copy, Clone, Debug)]
pub struct TokenInterceptor;

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = token() {
            let token = AsciiMetadataValue::try_from(token.as_bytes());
            let token = token.map_err(|_| Status::internal("the token is not a valid header value"))?;
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_passwords_are_read_as_etcdctl_reads_them() {
        let no_terminal = || Err(PasswordError::Missing);
        let read = |user: Option<&str>, password: Option<&str>| {
            let given = credentials(user.map(str::to_owned), password.map(str::to_owned), no_terminal);
            let given = given.map_err(|_| "no terminal".to_owned());
            given.map(|given| given.map(|given| format!("{} with {}", given.name, given.password)))
        };
        for (user, password, expected) in [
            (None, None, Ok(None)),
            (None, Some("pw"), Ok(None)),
            (Some("ann:a:b"), None, Ok(Some("ann with a:b"))),
            (Some("ann:"), None, Ok(Some("ann with "))),
            (Some("ann:x"), Some("pw"), Ok(Some("ann:x with pw"))),
            (Some("ann"), None, Err("no terminal")),
        ] {
            let expected = expected.map(|text| text.map(str::to_owned)).map_err(str::to_owned);
            assert_eq!(read(user, password), expected, "{user:?} {password:?}");
        }
        let asked = credentials(Some("ann".to_owned()), None, || Ok("typed".to_owned()));
        assert_eq!(asked.ok().flatten().expect("a user").password, "typed");
    }
}
