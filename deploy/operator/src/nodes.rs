//! The nodes of this region: leave of absence, and the operator's keys.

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

/// The operator's keys in the keyspace `default` begin with this.
const PREFIX: &str = "synod.dev/operator/";

/// A node whose container runs.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) http: SocketAddr,
    pub(crate) clients: SocketAddr,
    /// Whether its pod names a token for operators.
    pub(crate) has_token: bool,
    /// Its setting `listen.domain`.
    pub(crate) domain: Option<String>,
}

/// What the operator proves itself with. The files are read for each use: their Secrets may come and change while it runs.
pub(crate) struct Access {
    pub(crate) token_file: Option<PathBuf>,
    user_file: Option<PathBuf>,
    /// The user's token from the last login.
    session: Mutex<Option<String>>,
}

/// The value of one of the operator's keys, as a node has read it.
pub(crate) struct Stored<T> {
    pub(crate) value: T,
    key: String,
    /// Its last change, as the gateway writes numbers.
    revision: Value,
    at: SocketAddr,
}

impl Access {
    pub(crate) fn new(token_file: Option<PathBuf>, user_file: Option<PathBuf>) -> Access {
        Access {
            token_file,
            user_file,
            session: Mutex::default(),
        }
    }

    /// Asks for leave for a member. It succeeds too if there is none to be had: then the caller's own judgement stands.
    pub(crate) async fn ask_leave(&self, nodes: &[Node], member: &str, seconds: u32) -> Result<()> {
        let Some(node) = nodes.iter().find(|node| node.has_token) else {
            return Ok(());
        };
        let token =
            read(self.token_file.as_ref()).context("the operator has no token: is there a Secret synod-operators?")?;
        let wish = json!({ "node": member, "seconds": seconds });
        let answer = request::post(node.http, "/v1/absence", &wish, Some(&token)).await?;
        match answer.code {
            // Not found: the node is no member, or the one that was asked is of a build without leaves.
            StatusCode::OK | StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => Ok(()),
            _ => bail!("{}", answer.reason()),
        }
    }

    /// A linearizable read. A key that does not exist has the default value.
    pub(crate) async fn read<T: DeserializeOwned + Default>(&self, node: &Node, name: &str) -> Result<Stored<T>> {
        let key = BASE64_STANDARD.encode(format!("{PREFIX}{name}"));
        let answer = self.call(node.clients, "/v3/kv/range", &json!({ "key": key })).await?;
        let (value, revision) = match answer["kvs"].get(0) {
            None => (T::default(), json!("0")),
            Some(row) => {
                let bytes = BASE64_STANDARD.decode(row["value"].as_str().unwrap_or_default())?;
                let value = serde_json::from_slice(&bytes)
                    .with_context(|| format!("the key {PREFIX}{name} is damaged, delete it"))?;
                (value, row["mod_revision"].clone())
            }
        };
        let at = node.clients;
        Ok(Stored {
            value,
            key,
            revision,
            at,
        })
    }

    /// Replaces the value, unless another operator has been faster: then `stored` stays as old as it is.
    pub(crate) async fn replace<T: Serialize>(&self, stored: &mut Stored<T>, value: T) -> Result<()> {
        let unchanged =
            json!({ "key": stored.key, "target": "MOD", "result": "EQUAL", "mod_revision": stored.revision });
        let put = json!({ "key": stored.key, "value": BASE64_STANDARD.encode(serde_json::to_vec(&value)?) });
        let transaction = json!({ "compare": [unchanged], "success": [{ "request_put": put }] });
        let answer = self.call(stored.at, "/v3/kv/txn", &transaction).await?;
        if answer["succeeded"] == true {
            (stored.value, stored.revision) = (value, answer["header"]["revision"].clone());
        }
        Ok(())
    }

    /// A call of etcd's API, after a login if the node asks for one.
    async fn call(&self, address: SocketAddr, path: &str, body: &Value) -> Result<Value> {
        let session = || self.session.lock().unwrap_or_else(PoisonError::into_inner);
        let token = session().clone();
        let answer = request::post(address, path, body, token.as_deref()).await?;
        let wants_login =
            |reason: &str| reason.contains("user name is empty") || reason.contains("revision of auth store is old");
        if answer.code != StatusCode::UNAUTHORIZED && (answer.code.is_success() || !wants_login(&answer.reason())) {
            return answer.json();
        }
        *session() = None;
        let advice = "users are switched on: put NAME:PASSWORD of one into the Secret synod-operator-user, as user";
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
