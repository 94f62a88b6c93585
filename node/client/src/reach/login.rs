//! The user of a command.
//!
//! The command logs in with its first connection, and sends its token with every later call, to every node.

use std::io::IsTerminal;
use std::sync::{OnceLock, PoisonError, RwLock};
use std::time::Duration;

use clap::Args;
use http::HeaderValue;
use proto::etcdserverpb::AuthenticateRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The values of command line and environment; the same for all connections of one run.
static GIVEN: OnceLock<Credentials> = OnceLock::new();

/// The token of this process.
static TOKEN: RwLock<Option<HeaderValue>> = RwLock::new(None);

/// The error of a cluster with users switched off.
const NOT_ASKED: &str = "etcdserver: authentication is not enabled";

/// The user of commands that use the port for clients. Flags and variables are etcdctl's.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Users")]
pub struct Login {
    /// The user, as NAME or NAME:PASSWORD [env: ETCDCTL_USER]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: Option<String>,
    /// The password, unless it follows the name; without it, a prompt on the terminal asks for it [env: ETCDCTL_PASSWORD]
    #[arg(long, value_name = "PASSWORD")]
    pub password: Option<String>,
}

impl std::fmt::Debug for Login {
    /// Without the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.user.as_deref().and_then(|user| user.split(':').next());
        f.debug_struct("Login").field("name", &name).finish_non_exhaustive()
    }
}

/// A name and its password.
#[derive(Clone)]
pub struct Credentials {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl Login {
    /// Sets the user of this process. Call it before the first connection.
    ///
    /// # Errors
    /// A sentence: there is no password, and no terminal for a prompt.
    pub fn rule(&self) -> Result<(), String> {
        if let Some(given) = self.credentials()? {
            let _ = GIVEN.set(given);
        }
        Ok(())
    }

    /// The user of command line and environment, if there is one.
    ///
    /// # Errors
    /// As [`rule`](Login::rule).
    pub fn credentials(&self) -> Result<Option<Credentials>, String> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let user = self.user.clone().or_else(|| variable("ETCDCTL_USER"));
        let password = self.password.clone().or_else(|| variable("ETCDCTL_PASSWORD"));
        credentials(user, password, ask)
    }
}

/// As in etcdctl, the name contains a password only if the password is not given separately.
fn credentials(
    user: Option<String>,
    password: Option<String>,
    ask: impl FnOnce() -> Result<String, String>,
) -> Result<Option<Credentials>, String> {
    let Some(user) = user else { return Ok(None) };
    let (name, password) = match (password, user.split_once(':')) {
        (Some(password), _) => (user, password),
        (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
        (None, None) => (user, ask()?),
    };
    Ok(Some(Credentials { name, password }))
}

/// Asks for the password at the terminal.
fn ask() -> Result<String, String> {
    if !std::io::stdin().is_terminal() {
        return Err("the user has no password: --user NAME:PASSWORD, --password or ETCDCTL_PASSWORD".to_owned());
    }
    eprint!("Password: ");
    let read = console::Term::stderr().read_secure_line();
    read.map_err(|error| format!("the password cannot be read: {error}"))
}

/// The token for calls, once this process has logged in.
pub fn token() -> Option<HeaderValue> {
    // The value is replaced as a whole.
    TOKEN.read().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Logs in through a connection, if there is a user without a token. The error is a sentence.
pub(super) async fn through(channel: &Channel, timeout: Duration) -> Result<(), String> {
    if token().is_none() {
        renew(channel, timeout).await
    } else {
        Ok(())
    }
}

/// Logs in for commands that make their own connections.
///
/// # Errors
/// A sentence.
pub async fn at(endpoint: &str, timeout: Duration) -> Result<(), String> {
    if GIVEN.get().is_none() {
        return Ok(());
    }
    super::channel(endpoint, timeout).await.map(drop)
}

/// Gets another token, if this process has a user.
async fn renew(channel: &Channel, timeout: Duration) -> Result<(), String> {
    let Some(given) = GIVEN.get() else {
        return Ok(());
    };
    let token = given.log_in(channel, timeout).await;
    let token = token.map_err(|status| format!("{} cannot log in: {}", given.name, status.message()))?;
    *TOKEN.write().unwrap_or_else(PoisonError::into_inner) = token;
    Ok(())
}

impl Credentials {
    /// A new token; `None` if users are switched off.
    ///
    /// # Errors
    /// The server's.
    pub async fn log_in(&self, channel: &Channel, timeout: Duration) -> Result<Option<HeaderValue>, Status> {
        let (name, password) = (self.name.clone(), self.password.clone());
        let mut request = Request::new(AuthenticateRequest { name, password });
        request.set_timeout(timeout);
        match AuthClient::new(channel.clone()).authenticate(request).await {
            Ok(answer) => match HeaderValue::try_from(answer.into_inner().token) {
                Ok(token) => Ok(Some(token)),
                Err(_) => Err(Status::internal("the answer has no valid token")),
            },
            Err(status) if status.message() == NOT_ASKED => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// Replaces a refused token. Of several simultaneous calls only the first logs in.
///
/// # Errors
/// A sentence.
pub async fn again(endpoint: &str, refused: &HeaderValue, timeout: Duration) -> Result<(), String> {
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = TURN.lock().await;
    if token().as_ref() != Some(refused) {
        return Ok(());
    }
    let channel = super::channel::connect(endpoint, timeout).await?;
    renew(&channel, timeout).await
}

/// Adds the token to each call.
#[derive(Copy, Clone, Debug)]
pub struct AddToken;

impl Interceptor for AddToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = token() {
            let token = AsciiMetadataValue::try_from(token.as_bytes());
            let token = token.map_err(|_| Status::internal("the token is no header"))?;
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
        let no_terminal = || Err("no terminal".to_owned());
        let read = |user: Option<&str>, password: Option<&str>| {
            let given = credentials(user.map(str::to_owned), password.map(str::to_owned), no_terminal)?;
            Ok::<_, String>(given.map(|given| format!("{} with {}", given.name, given.password)))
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
