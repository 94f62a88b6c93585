//! The application: a real kube-apiserver, which uses etcd's Go client with all members as its endpoints.
//!
//! The drill's other clients retry at the next node, and so hide the errors that users see. This one must lose no
//! request and no event, unless the drill's [`Disruptions`] excuse that.

mod api_server;
mod clients;
mod disruptions;

use std::collections::BTreeSet;
use std::fs;

use anyhow::Context;
use testkit::Process;

use super::deployment::CLUSTER;
use super::writer::Access;
use super::{DrillResult, Lifetime};
use crate::key_history::Violation;
use crate::promise::{Domain, Verdict};
use api_server::ApiClient;
use clients::{Clients, Watch};
pub(super) use disruptions::Disruptions;

/// The application's keyspace.
pub(super) const KUBERNETES: &str = "kubernetes";
/// The port of that keyspace. A server name could not select both the keyspace and a node.
pub(super) const KUBERNETES_PORT: u16 = 2479;

const APPLICATION_STARTS: &str = "kube-apiserver starts";
const NO_LOST_REQUEST: &str = "kube-apiserver loses no request";
const NO_LOST_EVENT: &str = "kube-apiserver loses no watch event";

pub(super) struct Application {
    settings: Settings,
    process: Process,
    api: ApiClient,
    watch: Watch,
    /// They pause while their requests are checked.
    clients: Option<Clients>,
}

/// What the API server reads only at its start.
#[derive(PartialEq, Eq)]
struct Settings {
    endpoints: String,
    trusted_cas: Vec<u8>,
}

/// Returns whether the application can run, and reports it if not.
pub(super) fn is_available() -> bool {
    let is_installed = api_server::is_installed();
    if !is_installed {
        eprintln!("LEFT OUT: the lifetime drill's application needs kube-apiserver in the path");
    }
    is_installed
}

impl Lifetime {
    /// Creates the application's keyspace, at first and after a recovery has given it up.
    pub(super) async fn create_application_keyspace(&mut self) -> DrillResult {
        if self.intent.keyspaces.contains_key(KUBERNETES) {
            return Ok(());
        }
        // A late repetition of the old keyspace's deletion would delete the new one.
        for lines in self.earlier.values_mut() {
            lines.retain(|line| !line.has(KUBERNETES));
        }
        self.earlier.retain(|_, lines| !lines.is_empty());

        let flags = self.flags_for_present_nodes();
        if !self.create_keyspace(KUBERNETES, Access::Certificate, &flags).await? {
            return Err(anyhow::anyhow!("the application's keyspace was refused").into());
        }
        Ok(())
    }

    /// After the other checks have passed: checks the application, and prepares it for the next procedure.
    pub(super) async fn check_application(&mut self, verdict: &Verdict) -> DrillResult {
        self.pause_application().await?;

        let keyspace = verdict.keyspace(KUBERNETES);
        self.deployment.disruptions = Disruptions::new(
            &self.intent.replicas(KUBERNETES),
            keyspace.context("the verdict lacks a keyspace")?.voting.clone(),
            verdict.tolerated(KUBERNETES, Domain::Node),
        );
        self.resume_application().await
    }

    /// Stops the clients, and checks their requests and events. After an outage, it also stops the API server.
    pub(super) async fn pause_application(&mut self) -> DrillResult {
        let Some(mut application) = self.application.take() else {
            return Ok(());
        };
        let clients = application.clients.take().context("the application is paused")?;
        let disruptions = &self.deployment.disruptions;
        let outage = disruptions.outage();
        if let Some(cause) = outage {
            self.log(&format!("  kube-apiserver had an excused outage: {cause}"));
            // Its requests could otherwise wait for an endpoint until they time out.
            application.process.kill().context("cannot kill kube-apiserver")?;
        }

        let requests = clients.stop().await;
        let mut written = BTreeSet::new();
        let mut lost = Vec::new();
        for request in &requests {
            let kind = match &request.result {
                Ok(version) => {
                    written.extend(*version);
                    "kube-apiserver requests served"
                }
                Err(_) if disruptions.excuses(&request.span) => "kube-apiserver requests failed with an excuse",
                Err(error) => {
                    lost.push(error.clone());
                    "kube-apiserver requests lost"
                }
            };
            *self.watch_counts.entry(kind).or_default() += 1;
        }
        if !lost.is_empty() {
            let text = format!("{} of {} requests have failed", lost.len(), requests.len());
            let mut violation = Violation::new(NO_LOST_REQUEST, text);
            violation.lines = lost;
            return Err(violation.into());
        }

        let arrival = application.watch.await_events(&written).await;
        let watched = application.watch.versions.borrow().clone();
        let missed = disruptions.find_lost_events(&written, &watched);
        if !missed.is_empty() {
            let mut violation = Violation::new(NO_LOST_EVENT, format!("it lacks the resource versions {missed:?}"));
            violation.lines.extend(arrival.err().map(|error| format!("{error:#}")));
            return Err(violation.into());
        }
        let received = written.intersection(&watched).count() as u64;
        *self.watch_counts.entry("kube-apiserver events received").or_default() += received;

        if outage.is_none() {
            self.application = Some(application);
        }
        Ok(())
    }

    /// Starts the clients. First restarts the API server if the members or the cluster's CAs have changed.
    pub(super) async fn resume_application(&mut self) -> DrillResult {
        if !self.has_application {
            return Ok(());
        }
        let hosts = self.intent.present().into_iter();
        let hosts = hosts.map(|node| self.deployment.machines[&node].host.name());
        let directory = &self.deployment.directory;
        let settings = Settings {
            endpoints: Vec::from_iter(hosts.map(|host| format!("https://{host}:{KUBERNETES_PORT}"))).join(","),
            trusted_cas: fs::read(directory.join(CLUSTER).join("ca/ca.pem")).context("cannot read the CA")?,
        };

        let mut application = match self.application.take().filter(|it| it.settings == settings) {
            Some(application) => application,
            None => {
                self.log(&format!("  kube-apiserver starts with {}", settings.endpoints));
                let failed = |error| Violation::new(APPLICATION_STARTS, format!("{error:#}; see kube-apiserver.log"));
                let (process, api) = api_server::start(directory, &settings.endpoints)
                    .await
                    .map_err(failed)?;
                Application {
                    watch: Watch::start(&api).await.map_err(failed)?,
                    clients: None,
                    settings,
                    process,
                    api,
                }
            }
        };
        application.clients = Some(Clients::start(&application.api, &self.history));
        self.application = Some(application);
        Ok(())
    }
}
