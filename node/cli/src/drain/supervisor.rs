//! Detects which supervisor runs `synod drain`. The supervisor determines whether the node is expected to come back.

use std::env;
use std::net::ToSocketAddrs;
use std::process::{Command, Stdio};

/// A Service that exists in every Kubernetes cluster. If its name resolves, DNS is working.
const API_SERVICE: &str = "kubernetes.default";

/// The systemd targets after which the machine starts again.
const REBOOT_TARGETS: [&str; 3] = ["reboot.target", "soft-reboot.target", "kexec.target"];

/// The process supervisor that runs the drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Supervisor {
    /// The `preStop` hook of a pod, which is not told why the pod is deleted.
    Kubernetes {
        /// The headless Service of the StatefulSet, if the pod's environment sets `PEERS_SERVICE`.
        peers_service: Option<String>,
    },
    /// The `ExecStop` command of a systemd unit that is being stopped, but not as part of a restart or a reboot.
    SystemdStop,
    /// A restart, or an unknown caller.
    Other,
}

impl Supervisor {
    pub(super) fn detect() -> Supervisor {
        // systemd sets this variable only for the commands that stop a service.
        if env::var_os("SERVICE_RESULT").is_some() {
            let mut command = Command::new("systemctl");
            command.args(["list-jobs", "--no-legend", "--full", "--no-pager"]);
            let jobs = command.stderr(Stdio::null()).output().ok();
            let jobs = jobs.filter(|output| output.status.success());
            return Supervisor::from_jobs(&String::from_utf8_lossy(
                &jobs.map(|output| output.stdout).unwrap_or_default(),
            ));
        }
        if env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
            let peers_service = env::var("PEERS_SERVICE").ok().filter(|name| !name.is_empty());
            return Supervisor::Kubernetes { peers_service };
        }
        Supervisor::Other
    }

    /// Parses the output of `systemctl list-jobs`, whose columns are number, unit, type and state.
    fn from_jobs(jobs: &str) -> Supervisor {
        let mut supervisor = Supervisor::Other;
        for job in jobs.lines() {
            let mut fields = job.split_whitespace().skip(1);
            let (unit, kind) = (fields.next().unwrap_or_default(), fields.next());
            let is_node = unit.starts_with("synod") && unit.ends_with(".service");
            if REBOOT_TARGETS.contains(&unit) || (is_node && kind != Some("stop")) {
                return Supervisor::Other;
            }
            if is_node {
                supervisor = Supervisor::SystemdStop;
            }
        }
        supervisor
    }

    /// Returns whether DNS works but does not resolve the pods' Service.
    pub(super) fn service_is_missing(&self, resolves: impl Fn(&str) -> bool) -> bool {
        let Supervisor::Kubernetes {
            peers_service: Some(service),
        } = self
        else {
            return false;
        };
        // The standard library does not distinguish an unknown name from a DNS outage, so check that DNS works before
        // and after the lookup.
        resolves(API_SERVICE) && !resolves(service) && resolves(API_SERVICE)
    }
}

/// Returns whether `host` resolves to an address.
pub(super) fn resolves(host: &str) -> bool {
    (host, 0).to_socket_addrs().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stop_job_without_a_reboot_is_a_stop() {
        for (jobs, is_stop) in [
            ("312 synod.service stop running\n", true),
            ("9 poweroff.target start waiting\n12 synod.service stop running\n", true),
            ("312 synod.service restart running\n", false),
            ("12 synod.service stop running\n90 reboot.target start waiting\n", false),
            ("7 nginx.service stop running\n", false),
            ("", false),
        ] {
            assert_eq!(
                Supervisor::from_jobs(jobs) == Supervisor::SystemdStop,
                is_stop,
                "{jobs}"
            );
        }
    }

    #[test]
    fn a_dns_outage_is_not_an_uninstall() {
        let pod = |name: Option<&str>| Supervisor::Kubernetes {
            peers_service: name.map(str::to_owned),
        };
        let only_the_api = |host: &str| host == API_SERVICE;
        assert!(pod(Some("synod-peers")).service_is_missing(only_the_api));
        assert!(!pod(Some("synod-peers")).service_is_missing(|_| false));
        assert!(!pod(Some("synod-peers")).service_is_missing(|_| true));
        assert!(!pod(None).service_is_missing(only_the_api));
    }
}
