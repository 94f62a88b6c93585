//! gRPC channels to a node's client port.

use std::error::Error;
use std::time::Duration;

use tonic::codegen::InterceptedService;
use tonic::transport::Channel;

use super::login::{self, TokenInterceptor};
use super::{ChannelError, ConnectError, Connector, Endpoint};

/// A gRPC channel that adds this process's auth token, if there is one, to each call.
pub type AuthenticatedChannel = InterceptedService<Channel, TokenInterceptor>;

/// Connects to a node's client port, and logs in if necessary. `timeout` applies to the connection and to the login.
pub async fn channel(endpoint: &str, timeout: Duration) -> Result<AuthenticatedChannel, ChannelError> {
    let channel = connect(endpoint, timeout).await?;
    if login::token().is_none() {
        login::renew(endpoint, &channel, timeout).await?;
    }
    Ok(InterceptedService::new(channel, TokenInterceptor))
}

/// Connects to a node's client port without logging in.
pub(super) async fn connect(endpoint: &str, timeout: Duration) -> Result<Channel, ChannelError> {
    let endpoint: Endpoint = endpoint.parse()?;
    let connector = Connector::for_node(&endpoint, timeout);
    let builder = connector.channel_builder()?;
    let connected = builder.connect_with_connector(connector).await;
    connected.map_err(|error| ChannelError::Connect {
        endpoint: endpoint.to_string(),
        cause: (ConnectError::find(&error).cloned()).unwrap_or_else(|| ConnectError::Network(root_cause(&error))),
    })
}

/// Returns the message of the root cause of `error`, which tonic and hyper omit from their own messages.
pub fn root_cause(error: &dyn Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
