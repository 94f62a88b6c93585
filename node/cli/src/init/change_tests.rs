//! Tests of the commands that shrink an installation, copy its values, and take over those of its releases.

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use layout::{ClusterDirectory, RotationStep};

use super::helm::upgrade_commands;
use super::kubernetes_tests::{certificates, init, node_of, read, write_nine};

const REGIONS: [&str; 3] = ["us-1", "eu-1", "ap-1"];

#[track_caller]
fn accept(root: &Path, flags: &str) {
    assert_eq!(init(root, &format!("shop {flags}")), ExitCode::SUCCESS, "{flags}");
}

#[track_caller]
fn refuse(root: &Path, flags: &str) {
    let files = || REGIONS.map(|region| fs::read(root.join(region).join("values.yaml")).ok());
    let before = files();
    assert_eq!(init(root, &format!("shop {flags}")), ExitCode::FAILURE, "{flags}");
    assert_eq!(files(), before, "{flags}");
}

fn edit(root: &Path, region: &str, change: impl Fn(String) -> String) {
    let file = format!("{region}/values.yaml");
    fs::write(root.join(&file), change(read(root, &file))).expect("written");
}

fn nodes(root: &Path) -> Vec<u64> {
    let pods = ClusterDirectory::open(root).expect("valid").pods().expect("valid");
    pods.iter().map(|pod| pod.node.0).collect()
}

fn commands(root: &Path) -> String {
    upgrade_commands(&ClusterDirectory::open(root).expect("valid")).join("\n")
}

#[test]
fn a_region_loses_only_its_last_pods_and_gets_initial_ones_back_first() {
    let root = write_nine();
    let root = root.path();
    accept(root, "--add-node eu-1");
    refuse(root, "--remove-node eu-1-2");
    refuse(root, "--remove-node eu-1 --remove-node mars");
    for _ in 0..2 {
        accept(root, "--remove-node eu-1-2 --remove-node eu-1-3");
        assert_eq!(nodes(root), [1, 2, 3, 4, 5, 7, 8, 9]);
    }
    assert!(read(root, "eu-1/values.yaml").contains("\nremovedNodes: [6]\n"));
    assert!(!read(root, "eu-1/secrets.yaml").contains("node-2") && !read(root, "prometheus.yaml").contains("eu-1-2"));
    refuse(root, "--remove-node eu-1 --remove-node eu-1");

    accept(root, "--add-node eu-1 --add-node eu-1");
    assert_eq!(nodes(root), [1, 2, 3, 4, 5, 6, 11, 7, 8, 9]);
    assert_eq!(node_of(&certificates(root, "eu-1")["node-2.pem"]), Some(6));
}

#[test]
fn the_first_region_can_leave_and_return() {
    let root = write_nine();
    let root = root.path();
    accept(root, "--remove-region us-1");
    accept(root, "--remove-region us-1");
    refuse(root, "--add-region us-1=2");
    fs::remove_dir_all(root.join("us-1")).expect("removed");
    refuse(root, "--remove-region us-1");
    refuse(root, "--add-node us-1");
    assert!(!commands(root).contains("us-1") && !read(root, "prometheus.yaml").contains("us-1"));

    let mut directory = ClusterDirectory::open(root).expect("valid");
    let rotation = directory.begin_rotation().expect("begun");
    let rotation = directory
        .record_step(rotation, RotationStep::Reissue)
        .expect("recorded");
    directory.apply_rotation(&rotation).expect("applied");
    assert!(directory.find_missing_nodes().expect("valid").is_empty() && directory.find_members().len() == 6);
    drop(directory);

    accept(root, "--add-region sa-1=1 --context sa-1=south");
    accept(root, "--remove-region eu-1");
    refuse(root, "--remove-region ap-1");
    accept(root, "--add-region us-1=2");
    assert_eq!(nodes(root), [1, 2, 7, 8, 9, 10]);
    assert!(commands(root).contains("--kube-context south "));
}

#[test]
fn a_new_region_gets_the_values_on_which_all_agree() {
    let root = write_nine();
    let root = root.path();
    let backup = "continuousBackup: {url: old}\r\ncontinuousBackup:\r\n  url: s3://new # Ours.\r\n";
    for region in REGIONS {
        edit(root, region, |text| {
            text.replace('\n', "\r\n") + "peerRanges:\r\n- 10.1.0.0/16\r\n"
        });
    }
    edit(root, "eu-1", |text| text + backup);
    refuse(root, "--add-region sa-1=1 --peer-range 10.4.0.0/16");
    edit(root, "us-1", |text| text + backup + "restore: {default: default}\r\n");
    edit(root, "ap-1", |text| text + "continuousBackup: {url: 's3://new'}\r\n");
    refuse(root, "--add-region sa-1=1");

    accept(root, "--add-region sa-1=1 --peer-range 10.4.0.0/16");
    let copy = read(root, "sa-1/values.yaml");
    assert!(copy.contains(backup) && copy.contains("restore: null"), "{copy}");
    for region in ["us-1", "ap-1", "sa-1"] {
        assert!(read(root, &format!("{region}/values.yaml")).contains(r#"["10.1.0.0/16", "10.4.0.0/16"]"#));
    }
}

#[test]
fn imported_values_keep_the_pods_and_omit_the_secrets() {
    let root = write_nine();
    let root = root.path();
    accept(root, "--add-node eu-1");

    let release = root.join("release.json");
    let import = format!("--import-values {}", release.display());
    let secrets = r#""adminToken": {"value": "hidden"}, "tls": {"files": {"tls.key": "hidden"}}"#;
    let own = r#""cluster": "shop", "region": "eu-1", "image": "new:1", "addedNodes": []"#;
    fs::write(
        &release,
        format!(r#"{{"compatibilityVersion": "0.7", {own}, {secrets}}}"#),
    )
    .expect("written");
    refuse(root, &import);
    fs::write(
        &release,
        format!(r#"{{"compatibilityVersion": 0.8, {own}, {secrets}}}"#),
    )
    .expect("written");
    accept(root, &import);

    let values = read(root, "eu-1/values.yaml");
    assert!(values.contains("\"new:1\"") && !values.contains("hidden"), "{values}");
    assert!(nodes(root).contains(&10));
}

#[test]
fn values_that_lack_the_upgrade_step_are_refused() {
    let root = write_nine();
    let root = root.path();
    let current = read(root, "eu-1/values.yaml");
    for outdated in [
        current.replace("compatibilityVersion", "# "),
        current.replace("\"0.8\"", "\"0.7\""),
        current.clone() + "joined: [10]\n",
    ] {
        edit(root, "eu-1", |_| outdated.clone());
        refuse(root, "--add-node us-1");
        refuse(root, "--add-region sa-1=1");
        let error = ClusterDirectory::open(root)
            .expect("valid")
            .pods()
            .expect_err("refused");
        assert!(error.to_string().contains("docs/upgrading.md"), "{error}");
    }
}

#[test]
fn a_lost_directory_is_rebuilt_at_the_first_step_of_a_rotation() {
    let (lost, root) = (write_nine(), tempfile::tempdir().expect("a directory"));
    let (lost, root) = (lost.path(), root.path());
    accept(lost, "--add-node eu-1");
    let [us, eu, _] = REGIONS.map(|region| {
        let text = read(lost, &format!("{region}/values.yaml")) + &read(lost, &format!("{region}/secrets.yaml"));
        fs::write(lost.join(region).join("release"), text).expect("written");
        lost.join(region).join("release").display().to_string()
    });
    refuse(root, &format!("--import-values {us} {eu}"));
    refuse(
        root,
        &format!("--import-values {us} {eu} --without-region ap-1 --namespace other"),
    );
    accept(root, &format!("--import-values {us} {eu} --without-region ap-1"));

    assert_eq!(nodes(root), [1, 2, 3, 4, 5, 6, 10]);
    for file in ["admin.token", "ca/node-10.key", "ca/tls-eu-1.pem", "ca/crl.pem"] {
        assert_eq!(read(root, file), read(lost, file), "{file}");
    }
    assert!(!read(root, "eu-1/values.yaml").contains("KEY"));
    assert_eq!(certificates(root, "eu-1")["ca.pem"].len(), 2);

    let mut directory = ClusterDirectory::open(root).expect("valid");
    let rotation = directory.rotation().expect("valid").expect("begun");
    assert!(directory.apply_rotation(&rotation).expect("applied").is_empty());
    let rotation = directory
        .record_step(rotation, RotationStep::RemoveOld)
        .expect("recorded");
    directory.apply_rotation(&rotation).expect("applied");
    let files = certificates(root, "eu-1");
    assert!(files["ca.pem"].len() == 1 && files["node-3.pem"][0].is_issued_by(&rotation.new));
}
