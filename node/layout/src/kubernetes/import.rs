//! Takes over the values that Helm has stored for a release: into an outdated directory, or in place of a lost one.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use super::regions::MEMBERS;
use super::values::VALUES_HEADER;
use super::{Installation, InstallationError, Region, VALUES_FILE, ValuesFile, region_file};
use crate::certs::{CertificateAuthority, CertificateFiles, CertsError, ca_common_name};
use crate::client_certificates::{CRL_FILE, ROOT_CLIENT};
use crate::files::{CA_DAYS, creating, write_new};
use crate::gitignore::ignore_cluster_secrets;
use crate::rotation::write_first_step;
use crate::staged_file::StagedFile;
use crate::{CA_DIR, ClusterDirectory, LayoutError, NODE_DAYS, TOKEN_FILE, bundle};

/// The values that belong into `secrets.yaml`, and the heading of `helm get values`.
const SECRETS: [&[&str]; 4] = [
    &["certificateFiles"],
    &["tls", "files"],
    &["adminToken", "value"],
    &["USER-SUPPLIED VALUES"],
];

/// An entry of `regions` or `addedRegions`.
#[derive(Deserialize)]
struct RegionValue {
    name: String,
    #[serde(default)]
    nodes: usize,
    location: Option<String>,
}

impl ClusterDirectory {
    /// Puts a release's values into its region's file, except the secrets and the pods, which the directory knows best.
    /// Returns the region, and the values that have changed.
    pub fn import_values(&self, release: &ValuesFile) -> Result<(String, Vec<String>), InstallationError> {
        let installation = self.installation.as_ref().ok_or(InstallationError::OnMachines)?;
        let region = release
            .text("region")
            .and_then(|name| installation.present_region(&name));
        let Some(region) = region.filter(|_| release.text("cluster").as_deref() == Some(self.ca.cluster())) else {
            let (cluster, regions) = (self.ca.cluster(), installation.format_regions());
            return Err(release
                .invalid(format!("it must have the cluster {cluster}, and one of {regions}"))
                .into());
        };

        let mut values = self.read_values(region)?;
        let before = values.flatten();
        take_over(&mut values, release, &MEMBERS)?;
        if self.ca_dir.join(CRL_FILE).exists() {
            values.enable_revocations()?;
        }
        StagedFile::commit(&[values.stage()?])?;

        let after = values.flatten();
        let removed = before.keys().filter(|key| !after.contains_key(*key));
        let changed = after.keys().filter(|key| before.get(*key) != after.get(*key));
        Ok((region.name.clone(), changed.chain(removed).cloned().collect()))
    }

    /// Replaces the installation's record, for other names in the printed commands.
    pub fn save_installation(&mut self, installation: Installation) -> Result<(), CertsError> {
        installation.save(&self.ca_dir)?;
        self.installation = Some(installation);
        Ok(())
    }
}

impl Installation {
    /// Returns the installation that these releases belong to, with the default names for its commands. `removed` are
    /// its regions without a release.
    pub fn of_releases(root: &Path, releases: &[ValuesFile], removed: &[String]) -> Result<Self, InstallationError> {
        let first = releases
            .first()
            .ok_or_else(|| LayoutError::NoCluster(root.to_owned()))?;
        let mut listed = first.list::<RegionValue>("regions", "[{name: us-east-1, nodes: 3}]")?;
        for release in releases {
            let is_same = |key: &&str| release.text(key) == first.text(key);
            if !["cluster", "regions", "network", "domain"].iter().all(is_same) {
                return Err(release
                    .invalid(format!("it is of another cluster than {}", first.path.display()))
                    .into());
            }
            listed.extend(release.list("addedRegions", "[{name: sa-east-1}]")?);
        }

        let mut installation = Installation::new(Vec::new());
        installation.domain = first.text("domain");
        installation.network = serde_json::from_value(first.root()["network"].clone()).unwrap_or_default();
        for RegionValue { name, nodes, location } in listed {
            let is_removed = find_release(releases, &name).is_none();
            if is_removed && !removed.contains(&name) {
                return Err(InstallationError::MissingRegion(root.to_owned(), name));
            }
            if installation.regions.iter().all(|known| known.name != name) {
                installation.regions.push(Region {
                    removed: is_removed,
                    ..Region::new(name, nodes, location)
                });
            }
        }
        let is_listed = |one: &&ValuesFile| {
            one.text("region")
                .is_some_and(|it| installation.present_region(&it).is_some())
        };
        match releases.iter().find(|release| !is_listed(release)) {
            Some(release) => Err(release
                .invalid("it is not the values of a region from `synod init`")
                .into()),
            None => Ok(installation),
        }
    }

    /// Writes a directory with the releases' certificates and a new CA, at the first step of a rotation to that CA.
    /// It keeps the values and the token that `root` has. An interrupted run can be repeated.
    pub fn rebuild(&self, root: &Path, releases: &[ValuesFile]) -> Result<ClusterDirectory, InstallationError> {
        self.validate()?;
        let first = releases
            .first()
            .ok_or_else(|| LayoutError::NoCluster(root.to_owned()))?;
        let ca = CertificateAuthority::create(&first.text("cluster").unwrap_or_default(), CA_DAYS)?;
        let trusted = read_secret(first, "certificateFiles", "ca.pem")?;
        let (old, _) = bundle::split(&trusted, |one| one.name == ca_common_name(ca.cluster()));
        if old.is_empty() {
            return Err(first
                .invalid("certificateFiles has no CA of this cluster from `synod init`")
                .into());
        }
        let token_file = root.join(TOKEN_FILE);
        let token = bundle::read_optional(&token_file)?;
        let token = token.map_or_else(|| read_secret(first, "adminToken", "value"), Ok)?;

        let staging = root.join(".ca.new");
        let (mut secrets, mut files) = (BTreeMap::new(), Vec::new());
        for region in self.present_regions() {
            let Some(release) = find_release(releases, &region.name) else {
                return Err(InstallationError::MissingRegion(root.to_owned(), region.name.clone()));
            };
            let values = rebuild_values(root, region, release)?;
            secrets.extend(self.list_certificates(&staging, region, &values, release)?);
            files.push(values);
        }
        let list = read_secret(first, "certificateFiles", CRL_FILE).ok();
        secrets.extend(list.map(|list| (staging.join(CRL_FILE), list)));
        let (new, key) = ca.to_pem();
        let own = CertificateFiles::for_ca(&staging);
        secrets.extend([(own.certificate, trusted + &new), (own.key, key)]);

        fs::create_dir_all(root).map_err(creating(root))?;
        ignore_cluster_secrets(root)?;
        // An interrupted run may have left this directory. If it cannot be removed, creating it reports the error.
        let _ = fs::remove_dir_all(&staging);
        DirBuilder::new()
            .mode(0o700)
            .create(&staging)
            .map_err(creating(&staging))?;
        for (path, text) in &secrets {
            let is_key = path.extension().is_some_and(|extension| extension == "key");
            write_new(path, text, if is_key { 0o600 } else { 0o644 })?;
        }
        ca.issue_client(ROOT_CLIENT, NODE_DAYS)?
            .write_client(&staging, ROOT_CLIENT, false)?;
        write_first_step(&staging, old, &ca)?;
        self.save(&staging)?;
        for values in &files {
            let dir = values.path.with_file_name("");
            fs::create_dir_all(&dir).map_err(creating(&dir))?;
            StagedFile::commit(&[values.stage()?])?;
        }
        StagedFile::commit(&[StagedFile::replacing(&token_file, &token, 0o600)?])?;
        let ca_dir = root.join(CA_DIR);
        fs::rename(&staging, &ca_dir).map_err(creating(&ca_dir))?;

        let directory = ClusterDirectory::open(root)?;
        directory.update_secrets()?;
        Ok(directory)
    }

    /// Returns the certificates and keys of a region, by their paths in `ca_dir`.
    fn list_certificates(
        &self,
        ca_dir: &Path,
        region: &Region,
        values: &ValuesFile,
        release: &ValuesFile,
    ) -> Result<Vec<(PathBuf, String)>, CertsError> {
        let (server, host) = (read_secret(release, "tls.files", "tls.crt")?, self.service_host());
        if !bundle::parse(&server).iter().any(|one| one.hosts.contains(&host)) {
            return Err(release.invalid(format!("tls.crt lacks the name {host}: pass the release's --namespace")));
        }
        let own = CertificateFiles::for_region(ca_dir, &region.name);
        let mut files = vec![
            (own.certificate, server),
            (own.key, read_secret(release, "tls.files", "tls.key")?),
        ];

        for (index, node) in self.nodes(region, values)?.into_iter().enumerate() {
            let read = |kind: &str| read_secret(release, "certificateFiles", &format!("node-{index}.{kind}"));
            let certificate = read("pem")?;
            let identity = bundle::parse(&certificate).into_iter().find_map(|one| one.identity);
            if identity.is_none_or(|identity| identity.node != node) {
                return Err(release.invalid(format!("node-{index}.pem is not the certificate of node {node}")));
            }
            let own = CertificateFiles::for_node(ca_dir, node);
            files.extend([(own.certificate, certificate), (own.key, read("key")?)]);
        }
        Ok(files)
    }
}

fn find_release<'a>(releases: &'a [ValuesFile], region: &str) -> Option<&'a ValuesFile> {
    releases
        .iter()
        .find(|one| one.text("region").as_deref() == Some(region))
}

fn read_secret(release: &ValuesFile, parent: &str, name: &str) -> Result<String, CertsError> {
    let missing = || {
        release.invalid(format!(
            "it lacks {name} in {parent}, which is in the region's secrets.yaml"
        ))
    };
    let text = release.text(&format!("{parent}.{name}")).ok_or_else(missing)?;
    Ok(format!("{}\n", text.trim()))
}

fn rebuild_values(root: &Path, region: &Region, release: &ValuesFile) -> Result<ValuesFile, CertsError> {
    let path = region_file(root, &region.name, VALUES_FILE);
    if let Some(text) = bundle::read_optional(&path)? {
        let values = ValuesFile::parse(path, text)?;
        values.check_version()?;
        return Ok(values);
    }

    let mut values = ValuesFile::parse(path, format!("{VALUES_HEADER}\nregion: {:?}\n", region.name))?;
    take_over(&mut values, release, &[])?;
    Ok(values)
}

/// Sets each value of the release, except the secrets and the keys in `kept`.
fn take_over(values: &mut ValuesFile, release: &ValuesFile, kept: &[&str]) -> Result<(), CertsError> {
    release.check_version()?;

    let mut pending = vec![(Vec::new(), release.root())];
    while let Some((path, value)) = pending.pop() {
        match value {
            _ if SECRETS.contains(&path.as_slice()) || path.first().is_some_and(|key| kept.contains(key)) => {}
            Value::Object(entries) if !entries.is_empty() => {
                let children = entries.iter().rev();
                pending.extend(children.map(|(key, child)| ([path.as_slice(), &[key.as_str()]].concat(), child)));
            }
            _ if path.is_empty() => {}
            _ => values.set(&path, value.clone())?,
        }
    }
    Ok(())
}
