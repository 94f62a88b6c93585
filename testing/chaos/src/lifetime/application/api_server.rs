//! A kube-apiserver with default settings, and HTTP requests to it.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use reqwest::{Method, Response};
use rustls::ClientConfig;
use serde_json::Value;
use testkit::{Process, isolate_environment};
use tokio::time::sleep;

use crate::lifetime::advice::TIMEOUT;
use crate::lifetime::connector::{APPLICATION, load_roots};
use crate::lifetime::deployment::{CLUSTER, TENANT};

const PROGRAM: &str = "kube-apiserver";
const TOKEN: &str = "administrator";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn is_installed() -> bool {
    Command::new(PROGRAM).arg("--version").output().is_ok()
}

/// Starts the API server in the administrator's directory, and waits until it is ready.
pub(super) async fn start(directory: &Path, endpoints: &str) -> anyhow::Result<(Process, ApiClient)> {
    fs::write(directory.join("tokens.csv"), format!("{TOKEN},admin,admin\n"))?;
    let log = directory.join(format!("{PROGRAM}.log"));
    let log = fs::OpenOptions::new().create(true).append(true).open(log)?;
    // The client's key also signs the tokens of service accounts, which nothing uses.
    let identity = format!("{TENANT}/client-{APPLICATION}");
    let flags = format!(
        "--etcd-servers={endpoints} --etcd-cafile={CLUSTER}/ca/ca.pem \
         --etcd-certfile={identity}.pem --etcd-keyfile={identity}.key \
         --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
         --cert-dir=. --token-auth-file=tokens.csv --service-cluster-ip-range=172.20.0.0/24 \
         --service-account-issuer=https://kubernetes.default.svc \
         --service-account-key-file={identity}.pem --service-account-signing-key-file={identity}.key"
    );
    let mut process = Process::spawn(PROGRAM, |command| {
        isolate_environment(command)
            .args(flags.split(' '))
            .current_dir(directory)
            .stdout(Stdio::null())
            .stderr(log)
    })?;

    let begun = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        ensure!(process.try_wait()?.is_none(), "it has exited");
        match ApiClient::connect(directory).await {
            Ok(client) => return Ok((process, client)),
            Err(error) => ensure!(begun.elapsed() < TIMEOUT, "it is not ready: {error:#}"),
        }
    }
}

/// Sends each request once.
#[derive(Clone)]
pub(super) struct ApiClient(reqwest::Client);

impl ApiClient {
    /// Fails until the API server has written its certificate, and is ready.
    async fn connect(directory: &Path) -> anyhow::Result<ApiClient> {
        let tls = ClientConfig::builder_with_provider(formats::pem::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(load_roots(&directory.join("apiserver.crt"))?)
            .with_no_client_auth();
        let builder = reqwest::Client::builder().no_proxy().retry(reqwest::retry::never());
        let client = ApiClient(builder.tls_backend_preconfigured(tls).build()?);

        for path in ["/readyz", "/api/v1/namespaces/default"] {
            client.open(Method::GET, path, None).await?;
        }
        Ok(client)
    }

    /// Returns a successful response, whose body is still to be read.
    pub(super) async fn open(&self, method: Method, path: &str, body: Option<Value>) -> anyhow::Result<Response> {
        let url = format!("https://127.0.0.1:6443{path}");
        let mut request = self.0.request(method.clone(), url).bearer_auth(TOKEN);
        if let Some(body) = body {
            request = request
                .header("content-type", "application/json")
                .body(body.to_string());
        }

        let response = request.send().await?;
        let status = response.status();
        ensure!(
            status.is_success(),
            "{method} {path}: {status}: {}",
            response.text().await?.trim()
        );
        Ok(response)
    }

    /// Returns the resource version of the response.
    pub(super) async fn call(&self, method: Method, path: &str, body: Option<Value>) -> anyhow::Result<u64> {
        let response = self.open(method, path, body).await?.bytes().await?;
        parse_version(&serde_json::from_slice(&response)?)
    }
}

pub(super) fn parse_version(object: &Value) -> anyhow::Result<u64> {
    let version = object["metadata"]["resourceVersion"].as_str();
    Ok(version.with_context(|| object.to_string())?.parse()?)
}
