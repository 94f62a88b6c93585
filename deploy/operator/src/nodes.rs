//! Requests to the nodes of this region: maintenance permits, and reads and writes of the operator's keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::request;

/// The prefix of the operator's keys in the keyspace `default`.
const PREFIX: &str = "synod.dev/operator/";

/// A node whose container is running.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) http: SocketAddr,
    pub(crate) clients: SocketAddr,
    /// Whether the pod is configured with an admin token.
    pub(crate) has_token: bool,
    /// The node's setting `listen.domain`.
    pub(crate) domain: Option<String>,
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
    at: SocketAddr,
}

impl NodeClient {
    pub(crate) fn new(token_file: Option<PathBuf>, user_file: Option<PathBuf>) -> NodeClient {
        NodeClient {
            token_file,
            user_file,
            session: Mutex::default(),
        }
    }

    /// Requests a maintenance permit for a member. Also succeeds if the cluster cannot issue permits; the caller's own
    /// quorum check then decides.
    pub(crate) async fn request_permit(&self, nodes: &[Node], member: &str, seconds: u32) -> Result<()> {
        let Some(node) = nodes.iter().find(|node| node.has_token) else {
            return Ok(());
        };
        let token = read(self.token_file.as_ref())
            .and_then(|text| find_first_token(&text).map(str::to_owned))
            .context("the operator has no admin token: check that the Secret synod-operators exists")?;
        let body = json!({ "node": member, "seconds": seconds });
        let response = request::post(node.http, "/v1/absence", &body, Some(&token)).await?;
        match response.code {
            // 404 means that the node is not a member, or that the responding node runs a version without permits.
            StatusCode::OK | StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => Ok(()),
            _ => bail!("{}", response.reason()),
        }
    }

    /// Reads a key linearizably. A missing key yields the default value.
    pub(crate) async fn read<T: DeserializeOwned + Default>(&self, node: &Node, name: &str) -> Result<StoredValue<T>> {
        let key = BASE64_STANDARD.encode(format!("{PREFIX}{name}"));
        let response = self.call(node.clients, "/v3/kv/range", &json!({ "key": key })).await?;
        let (value, revision) = match response["kvs"].get(0) {
            None => (T::default(), json!("0")),
            Some(row) => {
                let bytes = BASE64_STANDARD.decode(row["value"].as_str().unwrap_or_default())?;
                let value = serde_json::from_slice(&bytes)
                    .with_context(|| format!("the key {PREFIX}{name} is corrupt: delete it"))?;
                (value, row["mod_revision"].clone())
            }
        };
        let at = node.clients;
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
        let response = self.call(stored.at, "/v3/kv/txn", &transaction).await?;
        if response["succeeded"] == true {
            (stored.value, stored.revision) = (value, response["header"]["revision"].clone());
        }
        Ok(())
    }

    /// Calls etcd's API, and logs in first if the node requires authentication.
    async fn call(&self, address: SocketAddr, path: &str, body: &Value) -> Result<Value> {
        let session = || self.session.lock().unwrap_or_else(PoisonError::into_inner);
        let token = session().clone();
        let response = request::post(address, path, body, token.as_deref()).await?;
        let wants_login =
            |reason: &str| reason.contains("user name is empty") || reason.contains("revision of auth store is old");
        if response.code != StatusCode::UNAUTHORIZED && (response.code.is_success() || !wants_login(&response.reason()))
        {
            return response.json();
        }
        *session() = None;
        let advice = "authentication is enabled: create the Secret synod-operator-user with user=NAME:PASSWORD";
        let user = read(self.user_file.as_ref()).context(advice)?;
        let (name, password) = user.split_once(':').context(advice)?;
        let login = json!({ "name": name, "password": password });
        let login: Value = request::post(address, "/v3/auth/authenticate", &login, None)
            .await?
            .json()?;
        let token = login["token"].as_str().map(str::to_owned);
        session().clone_from(&token);
        request::post(address, path, body, token.as_deref()).await?.json()
    }
}

fn read(file: Option<&PathBuf>) -> Option<String> {
    std::fs::read_to_string(file?).ok().map(|text| text.trim().to_owned())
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
