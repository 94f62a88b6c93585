//! Requests to the nodes of this region: maintenance permits, and reads and writes of the operator's keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use plan::listeners::{Listeners, Route};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::ports::NamedPorts;
use crate::request::{self, Endpoint};
use crate::tls::TlsFiles;

/// The prefix of the operator's keys in the keyspace `default`.
const PREFIX: &str = "synod.dev/operator/";

/// A node whose container is running.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) http: SocketAddr,
    pub(crate) clients: SocketAddr,
    /// Whether the node accepts a token from the operator: it has a token file, or the token is a named one.
    pub(crate) has_token: bool,
    /// The pod's DNS name, which its server certificate must contain.
    pub(crate) host: String,
    /// Whether the admin port uses TLS. Pods differ in this while TLS is being enabled.
    pub(crate) http_tls: bool,
    pub(crate) tls: Arc<TlsFiles>,
    /// What the node reports; empty until it has been asked.
    pub(crate) listeners: Listeners,
    pub(crate) named_ports: NamedPorts,
}

impl Node {
    pub(crate) fn admin_endpoint(&self) -> Endpoint {
        self.endpoint(self.http, self.http_tls)
    }

    fn client_endpoint(&self) -> Endpoint {
        self.endpoint(self.clients, self.listeners.client_tls)
    }

    pub(crate) fn keyspace_endpoint(&self, route: &Route) -> Endpoint {
        let mut endpoint = self.client_endpoint();
        match route {
            Route::Port(port) => endpoint.address.set_port(*port),
            Route::Host(host) => endpoint.host = Some(host.clone()),
        }
        endpoint
    }

    /// Returns the URL for a keyspace's clients, which connect through the Service in the nodes' `namespace`.
    pub(crate) fn url(&self, route: &Route, namespace: &str) -> String {
        let mut endpoint = self.keyspace_endpoint(route);
        if let Route::Port(_) = route {
            endpoint.host = Some(format!("synod.{namespace}.svc"));
        }
        endpoint.url()
    }

    fn endpoint(&self, address: SocketAddr, has_tls: bool) -> Endpoint {
        Endpoint {
            address,
            host: has_tls.then(|| self.host.clone()),
            tls: has_tls.then(|| self.tls.clone()),
        }
    }
}

/// Sends authenticated requests to nodes. The credential files are read on each use, because their Secrets may be
/// created or changed at any time.
pub(crate) struct NodeClient {
    pub(crate) token_file: Option<PathBuf>,
    user_file: Option<PathBuf>,
    /// The auth token from the last login.
    session: Mutex<Option<String>>,
}

/// The value of one of the operator's keys, with what is needed to compare and swap it.
pub(crate) struct StoredValue<T> {
    pub(crate) value: T,
    key: String,
    /// The key's `mod_revision`, in the JSON gateway's encoding.
    revision: Value,
    at: Endpoint,
}

impl NodeClient {
    pub(crate) fn new(token_file: Option<PathBuf>, user_file: Option<PathBuf>) -> NodeClient {
        NodeClient {
            token_file,
            user_file,
            session: Mutex::default(),
        }
    }

    /// Returns whether the token comes from `synod token create`, and so also works on nodes without a token file.
    pub(crate) fn has_named_token(&self) -> bool {
        self.read_token().is_some_and(|token| token.starts_with("synod_"))
    }

    fn read_token(&self) -> Option<String> {
        find_first_token(&read(self.token_file.as_ref())?).map(str::to_owned)
    }

    /// Requests a maintenance permit for a member. Also succeeds if no node accepts a token; the caller's own
    /// quorum check then decides.
    pub(crate) async fn request_permit(&self, nodes: &[Node], member: &str, seconds: u32) -> Result<()> {
        let Some(node) = nodes.iter().find(|node| node.has_token) else {
            return Ok(());
        };
        let token = self
            .read_token()
            .context("the operator has no admin token: check that the Secret synod-operators exists")?;
        let body = json!({ "node": member, "seconds": seconds });
        let response = request::post(&node.admin_endpoint(), "/v1/maintenance", &body, Some(&token)).await?;
        match response.code {
            // 404 means that the node is not a member.
            StatusCode::OK | StatusCode::NOT_FOUND => Ok(()),
            _ => bail!("{}", response.reason()),
        }
    }

    /// Reads a key linearizably. A missing key yields the default value.
    pub(crate) async fn read<T: DeserializeOwned + Default>(&self, node: &Node, name: &str) -> Result<StoredValue<T>> {
        let key = BASE64_STANDARD.encode(format!("{PREFIX}{name}"));
        let at = node.client_endpoint();
        let response = self.call(&at, "/v3/kv/range", &json!({ "key": key })).await?;
        let (value, revision) = match response["kvs"].get(0) {
            None => (T::default(), json!("0")),
            Some(row) => {
                let bytes = BASE64_STANDARD.decode(row["value"].as_str().unwrap_or_default())?;
                let value = serde_json::from_slice(&bytes)
                    .with_context(|| format!("the key {PREFIX}{name} is corrupt: delete it"))?;
                (value, row["mod_revision"].clone())
            }
        };
        Ok(StoredValue {
            value,
            key,
            revision,
            at,
        })
    }

    /// Compares and swaps the value. If another operator has written the key first, `stored` is left unchanged.
    pub(crate) async fn replace<T: Serialize>(&self, stored: &mut StoredValue<T>, value: T) -> Result<()> {
        let unchanged =
            json!({ "key": stored.key, "target": "MOD", "result": "EQUAL", "mod_revision": stored.revision });
        let put = json!({ "key": stored.key, "value": BASE64_STANDARD.encode(serde_json::to_vec(&value)?) });
        let transaction = json!({ "compare": [unchanged], "success": [{ "request_put": put }] });
        let response = self.call(&stored.at, "/v3/kv/txn", &transaction).await?;
        if response["succeeded"] == true {
            (stored.value, stored.revision) = (value, response["header"]["revision"].clone());
        }
        Ok(())
    }

    /// Calls etcd's API, and logs in first if the node requires authentication.
    async fn call(&self, endpoint: &Endpoint, path: &str, body: &Value) -> Result<Value> {
        let session = || self.session.lock().unwrap_or_else(PoisonError::into_inner);
        let token = session().clone();
        let response = request::post(endpoint, path, body, token.as_deref()).await?;
        let wants_login =
            |reason: &str| reason.contains("user name is empty") || reason.contains("revision of auth store is old");
        // Without a login, a client certificate selects the user, who may lack the permission.
        let is_denied = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&response.code);
        if !is_denied && (response.code.is_success() || !wants_login(&response.reason())) {
            return response.json();
        }
        *session() = None;
        let advice = "authentication is enabled: create the Secret synod-operator-user with user=NAME:PASSWORD";
        let user = read(self.user_file.as_ref()).context(advice)?;
        let (name, password) = user.split_once(':').context(advice)?;
        let login = json!({ "name": name, "password": password });
        let login: Value = request::post_with_password(endpoint, "/v3/auth/authenticate", &login, None)
            .await?
            .json()?;
        let token = login["token"].as_str().map(str::to_owned);
        session().clone_from(&token);
        request::post(endpoint, path, body, token.as_deref()).await?.json()
    }
}

pub(crate) fn read(file: Option<&PathBuf>) -> Option<String> {
    formats::text::read(file?).ok().map(|text| text.trim().to_owned())
}

/// Returns the token that the CLI would send. Lines are `TOKEN [ROLE [NAME]]` or comments, but a single word is a token.
fn find_first_token(text: &str) -> Option<&str> {
    let has_comments = text.split_whitespace().nth(1).is_some();
    let mut words = text.lines().filter_map(|line| line.split_whitespace().next());
    words.find(|word| !(has_comments && word.starts_with('#')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_token_of_a_file_is_sent() {
        assert_eq!(find_first_token("# rotated\n\nnew admin ops\nold"), Some("new"));
        assert_eq!(find_first_token("#word\n"), Some("#word"));
    }
}
