//! The result of `synod init --kubernetes`: what the cluster survives, and the commands that install and use it.

use std::fmt;
use std::path::PathBuf;

use anyhow::Result;
use base::shell::quote_path;
use layout::certs::CertificateFiles;
use layout::kubernetes::{Network, Region, SECRETS_FILE, VALUES_FILE, region_file};
use layout::{CA_DIR, Ports, ROOT_CLIENT, SCRAPE_CONFIG_FILE, TOKEN_FILE};
use quorum::goal::Survive;
use serde::Serialize;

use super::Arguments;
use super::helm::{install_command, kubectl};
use super::kubernetes::{KubernetesPlan, ZONES_PER_REGION};
use super::report::{TWO_REGIONS, Tolerance, describe_monitoring};

#[derive(Debug, Serialize)]
pub(super) struct KubernetesReport {
    cluster: String,
    system: String,
    /// Whether the command has chosen the system, with neither `--system` nor `--survive`.
    is_default_system: bool,
    survive: Option<Survive>,
    /// With a goal, what the system that it derives survives.
    survives: Tolerance,
    warnings: Vec<String>,
    /// What the Kubernetes clusters must provide.
    requirements: Vec<String>,
    image: String,
    ca_file: PathBuf,
    ca_key_file: PathBuf,
    /// The first client's certificate, if clients need one.
    client_cert_file: Option<PathBuf>,
    client_key_file: Option<PathBuf>,
    token_file: PathBuf,
    prometheus_file: PathBuf,
    regions: Vec<RegionReport>,
    install_commands: Vec<String>,
    bootstrap_command: String,
    status_command: String,
    client_endpoint: String,
    #[serde(skip)]
    network: Option<Network>,
    #[serde(skip)]
    root: PathBuf,
}

#[derive(Debug, Serialize)]
struct RegionReport {
    name: String,
    nodes: usize,
    values_file: PathBuf,
    secrets_file: PathBuf,
}

impl KubernetesReport {
    pub(super) fn new(arguments: &Arguments, plan: &KubernetesPlan) -> Result<KubernetesReport> {
        let (installation, root) = (&plan.installation, arguments.directory());
        let first = kubectl(installation, &installation.regions[0].name);
        let ca = CertificateFiles::for_ca(&root.join(CA_DIR));
        let describe = |region: &Region| RegionReport {
            name: region.name.clone(),
            nodes: region.nodes,
            values_file: region_file(root, &region.name, VALUES_FILE),
            secrets_file: region_file(root, &region.name, SECRETS_FILE),
        };
        let install = |region: &Region| install_command(installation, root, &region.name);
        let hazards = plan.expected.hazards_with_regions();
        let mut warnings = Vec::from_iter(hazards.iter().map(ToString::to_string));
        let client = CertificateFiles::for_client(&root.join(CA_DIR), ROOT_CLIENT);
        let is_closed = plan.values.requires_client_certificates;
        if !is_closed {
            let warning = "with --insecure, whoever reaches the client port can read and change all keys";
            warnings.push(format!("{warning} (docs/operating/security.md)"));
        }
        Ok(KubernetesReport {
            cluster: plan.cluster.name.clone(),
            system: plan.cluster.system.clone(),
            is_default_system: arguments.system.is_none() && arguments.survive.is_none(),
            survive: arguments.survive,
            survives: Tolerance::of(&plan.expected)?,
            warnings,
            requirements: list_requirements(plan),
            image: plan.values.image.clone(),
            ca_file: ca.certificate,
            ca_key_file: ca.key,
            client_cert_file: is_closed.then_some(client.certificate),
            client_key_file: is_closed.then_some(client.key),
            token_file: root.join(TOKEN_FILE),
            prometheus_file: root.join(SCRAPE_CONFIG_FILE),
            regions: installation.regions.iter().map(describe).collect(),
            install_commands: installation.regions.iter().map(install).collect(),
            // `exec` fails until the pod's container runs.
            bootstrap_command: format!("until {first} exec synod-0 -- synod bootstrap; do sleep 5; done"),
            status_command: format!("{first} exec synod-0 -- /usr/bin/synod status"),
            client_endpoint: format!("https://{}:{}", installation.service_host(), Ports::DEFAULT.clients),
            network: installation.network,
            root: root.to_owned(),
        })
    }

    fn write_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cluster, system) = (&self.cluster, &self.system);
        writeln!(f, "Wrote the cluster {cluster}, with the quorum system {system}.")?;
        if self.is_default_system {
            writeln!(
                f,
                "That is the default for these regions; --system or --survive selects another."
            )?;
        }
        if let Some(survive) = self.survive {
            let home = &self.regions[0].name;
            writeln!(
                f,
                "Once it runs, it sets the goal to survive a {survive}, with the home {home}, \
                 and derives its quorum system from that."
            )?;
        }
        writeln!(f, "{}", self.survives)?;
        if self.regions.len() == 2 {
            writeln!(f, "{TWO_REGIONS}")?;
        }
        writeln!(
            f,
            "Keep {}, {} and each region's {SECRETS_FILE} secret. \
             Each {VALUES_FILE} has no secrets, and is yours to edit.",
            self.ca_key_file.display(),
            self.token_file.display()
        )?;
        self.warnings
            .iter()
            .try_for_each(|warning| writeln!(f, "WARNING: {warning}"))
    }
}

impl fmt::Display for KubernetesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_summary(f)?;
        writeln!(
            f,
            "\nEach Kubernetes cluster needs:\n  - {}",
            self.requirements.join("\n  - ")
        )?;
        writeln!(f, "\nInstall each region:\n  {}", self.install_commands.join("\n  "))?;
        writeln!(
            f,
            "To change a value later, edit {VALUES_FILE} and repeat that command."
        )?;
        writeln!(f, "\nThen create the cluster, and check it:")?;
        writeln!(f, "  {}\n  {}", self.bootstrap_command, self.status_command)?;
        writeln!(
            f,
            "Clients use {} in their own region, with the CA {}. Their pods need the label synod.dev/client=true.",
            self.client_endpoint,
            self.ca_file.display()
        )?;
        if let Some((certificate, key)) = self.client_cert_file.as_ref().zip(self.client_key_file.as_ref()) {
            let [ca, certificate, key, root] = [&self.ca_file, certificate, key, &self.root].map(quote_path);
            writeln!(
                f,
                "\nThe nodes reject clients without a certificate. Use yours with etcdctl, and issue one for each \
                 application:\n  \
                 export ETCDCTL_CACERT={ca} ETCDCTL_CERT={certificate} ETCDCTL_KEY={key}\n  \
                 synod certs client --dir {root} --name NAME --secret NAME | kubectl -n APPLICATION apply -f -"
            )?;
        }
        write!(f, "\n{}", describe_monitoring(&self.prometheus_file))?;
        if self.network == Some(Network::LbPerPod) {
            f.write_str(
                "\nThe load balancers carry no metrics, \
                 so it needs a route to the pods, and the kubeconfig files that it names.",
            )?;
        }
        Ok(())
    }
}

fn list_requirements(plan: &KubernetesPlan) -> Vec<String> {
    let installation = &plan.installation;
    let mut list = vec![
        "a kubeconfig context, with the name of its region unless --context gives another".to_owned(),
        format!("access to the image {}", plan.values.image),
        format!(
            "a machine for each pod, and a zone (topology.kubernetes.io/zone) for each pod up to {ZONES_PER_REGION}. \
             With fewer zones, set `spread: machines`"
        ),
        "permission to create a ClusterRole, with which pods read their zone. \
         Since Kubernetes 1.35, `zones: pod` needs none"
            .to_owned(),
    ];
    let names = format!(
        "synod-INDEX.REGION.{}",
        installation.domain.as_deref().unwrap_or_default()
    );
    list.extend(installation.network.map(|network| match network {
        Network::Mcs => "multi-cluster headless Services, with the region's name as its cluster ID".to_owned(),
        Network::McsGke => {
            "a membership in one GKE fleet, with the region's name and the location in its values".to_owned()
        }
        Network::LbPerPod => format!("load balancers for UDP, and external-dns to publish {names}"),
        Network::HostNetwork => format!(
            "machines with the label synod.dev/dedicated=true and a firewall that admits the other nodes to port 7400 \
             (UDP and TCP), the Pod Security level privileged in the namespace, and external-dns to publish {names}"
        ),
    }));
    list
}
