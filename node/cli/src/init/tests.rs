//! Tests of the plan, the files and the report of `synod init`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use clap::Parser;
use layout::LayoutError;
use layout::certs::CertificateAuthority;
use serde_json::json;
use settings::{Retention, Settings, SettingsLayers};

use super::*;

const FIVE: &str = "shop --node a,us,1 --node b,us,2 --node c,eu,1 --node d,eu,2 --node e,ap";

#[derive(Parser)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) arguments: Arguments,
}

fn plan(line: &str) -> Result<(ClusterLayout, InitReport)> {
    let arguments = Cli::try_parse_from(["init"].into_iter().chain(line.split(' ')))?.arguments;
    let layout = arguments.plan()?;
    let report = InitReport::new(&arguments, &layout)?;
    Ok((layout, report))
}

#[test]
fn hosts_determine_addresses_and_ports() {
    for (nodes, address, listen) in [
        ("10.0.0.1,a --node 10.0.0.2,b", "10.0.0.2:7400", "0.0.0.0:2379"),
        ("db.example,a --node DB.example.,b", "db.example:7410", "0.0.0.0:2389"),
        ("fd00::1,a --node [fd00:0::1],b", "[fd00::1]:7410", "[::]:2389"),
        ("fd00::1,a --node 10.0.0.2,b", "10.0.0.2:7400", "[::]:2379"),
        ("a,a --node b,b --ipv6", "b:7400", "[::]:2379"),
        ("127.0.0.2,a --node localhost,b", "127.0.0.1:7410", "127.0.0.1:2389"),
        ("::1,a --node ::1,b --base-port 3000", "[::1]:3012", "[::1]:3010"),
    ] {
        let (layout, _) = plan(&format!("shop --node {nodes}")).expect(nodes);
        assert_eq!(layout.nodes[1].member.address, address);
        assert_eq!(layout.nodes[1].listen.clients.to_string(), listen);
    }
}

#[test]
fn a_cluster_is_closed_unless_it_is_local_or_insecure_and_keeps_a_day_of_history() {
    for (flags, has_tls, is_closed, warns) in [
        ("a,us", true, true, false),
        ("10.0.0.1,us --tls", true, true, false),
        ("a,us --insecure", false, false, true),
        ("a,us --insecure --tls", true, false, true),
        ("localhost,us", false, false, false),
        ("::1,us --tls", true, false, false),
    ] {
        let (layout, report) = plan(&format!("shop --node {flags}")).expect(flags);
        let root = tempfile::tempdir().expect("a directory");
        layout.write_directories(root.path()).expect("written");
        let layers = SettingsLayers::new().with_file(&root.path().join("n1/synod.toml"));
        let settings = Settings::resolve(&layers.expect("readable")).expect(flags);
        assert_eq!(
            (settings.client_tls.is_some(), settings.http_tls.is_some()),
            (has_tls, has_tls),
            "{flags}"
        );
        let ca = settings.client_tls.and_then(|tls| tls.client_ca);
        assert_eq!(
            ca.is_some_and(|ca| ca.required && ca.crl_file.is_some()),
            is_closed,
            "{flags}"
        );
        assert_eq!(settings.compaction.keep, Retention::Age(Duration::from_secs(24 * 3600)));
        assert!(settings.compaction.early);

        let text = report.to_string();
        assert_eq!(text.contains("export ETCDCTL_CERT="), is_closed, "{text}");
        assert_eq!(text.contains("can read and change all keys"), warns, "{text}");
    }
}

#[test]
fn invalid_arguments_are_explained() {
    for (line, expected) in [
        ("shop --node a", "expected HOST,REGION"),
        ("shop --node a,us,", "expected HOST,REGION"),
        ("shop --node 10.0.0.1,10.0.0.2,10.0.0.3", "its own --node"),
        ("shop --node a:7400,us", "--base-port"),
        ("shop --node 10.0.0.256,us", "neither a host name"),
        ("shop --node 0.0.0.0,us", "not the address of a machine"),
        ("shop --node localhost,us --node b,eu", "cannot reach each other"),
        ("shop --node localhost,us --node ::1,eu", "cannot reach each other"),
        ("shop --node a,us --node a,us --base-port 65530", "exceed 65535"),
        ("shop --node a,us --home eu", "not the region of any node"),
        ("shop --node a,us --node b,eu --survive region", "voters in 3 regions"),
        ("../shop --node a,us", "../shop"),
        ("shop --node a,us --node b,eu --system any@ap", "--system is invalid"),
        (
            "shop --node a,us --system majority --survive zone",
            "cannot be used with",
        ),
    ] {
        let error = format!("{:#}", plan(line).expect_err(line));
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn the_goal_determines_the_system_and_what_it_survives() {
    let (_, region) = plan(&format!("{FIVE} --survive region")).expect("valid");
    assert_eq!(
        json!(region)["survives"],
        json!({ "nodes": 2, "zones": 2, "regions": 1 })
    );
    let (layout, zone) = plan(&format!("{FIVE} --survive zone --home eu")).expect("valid");
    assert_eq!(layout.system, "weighted 4/4 of (1, 2, 3=2, 4=2, 5)");
    let is_preferred = |node| layout.format_settings(node).contains("reluctance = 0");
    assert_eq!(
        Vec::from_iter(layout.nodes.iter().map(is_preferred)),
        [false, false, true, true, false]
    );
    for part in [
        "any 1 node, or any 1 zone. The loss of one region can stop it",
        "losing eu can lose acknowledged data",
    ] {
        assert!(zone.to_string().contains(part), "{zone}");
    }
}

#[test]
fn a_goal_becomes_a_setting_and_a_system_is_kept_as_written() {
    let (layout, _) = plan(&format!("{FIVE} --survive zone --home eu")).expect("valid");
    let settings: toml::Table = toml::from_str(&layout.format_settings(&layout.nodes[0])).expect("valid");
    assert_eq!(
        json!(settings["initial_goal"]),
        json!({ "survive": "zone", "home": "eu" })
    );

    let (layout, report) = plan(&format!("{FIVE} --system all@us\tor\tall@eu\tor\tall@ap")).expect("valid");
    assert_eq!(layout.system, "all@us or all@eu or all@ap");
    assert_eq!(json!(report)["survives"]["regions"], 0);
    assert!(!layout.format_settings(&layout.nodes[0]).contains("initial_goal"));
    let (layout, _) = plan(&format!("{FIVE} --system grid")).expect("valid");
    assert!(layout.system.starts_with("grid regions "), "{}", layout.system);
}

#[test]
fn the_scrape_configuration_follows_tls_and_added_nodes() {
    for (flags, has_tls) in [("", true), (" --insecure", false)] {
        let temporary = tempfile::tempdir().expect("a directory");
        let (root, file) = (temporary.path(), temporary.path().join("prometheus.yaml"));
        let (layout, _) = plan(&format!("shop --node fd00::1,us --node b,eu --node b,ap{flags}")).expect("valid");
        layout.write_directories(root).expect("written");
        // The directory of a member may have been moved to its machine.
        fs::remove_dir_all(root.join("n3")).expect("removed");
        let add = |node: &str| {
            let dir = root.to_str().expect("UTF-8");
            let cli = Cli::parse_from(["init", "shop", "--dir", dir, "--offline", "--add-node", node]);
            assert_eq!(run(&cli.arguments), ExitCode::SUCCESS);
            fs::read_to_string(&file).expect("written")
        };
        let text = add("d,eu");
        for (address, region, node) in [("[fd00::1]:7480", "us", 1), ("b:7490", "ap", 3), ("d:7480", "eu", 4)] {
            let labels = format!(r#"labels: {{cluster: "shop", region: "{region}", node: "n{node}"}}"#);
            assert!(text.contains(&format!("[\"{address}\"]\n        {labels}")), "{text}");
        }
        assert_eq!(text.contains("ca_file: ca/ca.pem"), has_tls, "{text}");

        fs::write(&file, "scrape_configs: []\n").expect("written");
        assert_eq!(add("e,eu"), "scrape_configs: []\n");
    }
}

#[test]
fn two_datacentres_need_a_recovery_or_a_third_site() {
    let two = "shop --home dc1 --node a1,dc1 --node a2,dc1 --node b1,dc2 --node b2,dc2";
    for (third, nodes, regions) in [("", 1, 0), (" --node c1,dc3", 2, 1)] {
        let (layout, report) = plan(&format!("{two}{third}")).expect("valid");
        assert_eq!(layout.system, "majority");
        assert_eq!(json!(report)["survives"]["nodes"], nodes);
        assert_eq!(json!(report)["survives"]["regions"], regions);
        assert_eq!(report.to_string().contains("synod recover"), regions == 0, "{report}");
    }
}

#[test]
fn each_region_gets_its_own_client_endpoints() {
    let (_, report) = plan(&format!("{FIVE} --insecure")).expect("valid");
    assert_eq!(json!(report)["client_endpoints"]["eu"], json!(["c:2379", "d:2379"]));
    for part in [
        "  ap: e:2379\n  eu: c:2379,d:2379\n  us: a:2379,b:2379\n",
        "AutoSyncInterval",
    ] {
        assert!(report.to_string().contains(part), "{report}");
    }
}

#[test]
fn the_report_quotes_paths_and_warns_of_shared_machines() {
    let (_, report) = plan("shop --dir ann's --node a,us --node a,eu").expect("valid");
    for part in [
        r#"synod start --settings "ann's/n2/synod.toml""#,
        "synod.toml\"\nThe same commands",
        "  synod bootstrap\n",
        "export SYNOD_CLIENT_ENDPOINTS=https://a:2379,https://a:2389",
        r#"ann's/ca/client-root.pem" ETCDCTL_KEY="/"#,
        r#"synod certs client --dir "ann's" --name NAME"#,
        "n1, n2 share the machine a",
        "does not survive the loss of a node",
    ] {
        assert!(report.to_string().contains(part), "{report}");
    }
}

#[test]
fn a_node_directory_is_complete_private_and_never_overwritten() {
    let temporary = tempfile::tempdir().expect("a directory");
    let (root, moved) = (temporary.path().join("shop"), temporary.path().join("moved"));
    let (layout, _) = plan(FIVE).expect("valid");
    layout.write_directories(&root).expect("written");
    let token = fs::read(root.join("admin.token")).expect("written");
    assert!(matches!(layout.write_directories(&root), Err(LayoutError::NotEmpty(_))));
    CertificateAuthority::load(&root.join("ca"), "shop").expect("synod certs can use the CA");
    for secret in [
        "ca",
        "ca/ca.key",
        "ca/client-root.key",
        "admin.token",
        "n2/certificates/node.key",
        "n2/certificates/admin.token",
    ] {
        let mode = fs::metadata(root.join(secret)).expect(secret).permissions().mode();
        assert_eq!(mode & 0o077, 0, "{secret}");
    }

    fs::rename(root.join("n2"), &moved).expect("moved");
    fs::remove_dir_all(&root).expect("removed");
    let files = fs::read_dir(moved.join("certificates")).expect("a directory").flatten();
    let mut names: Vec<_> = files.map(|file| file.file_name()).collect();
    names.sort();
    assert_eq!(names, ["admin.token", "ca.pem", "crl.pem", "node.key", "node.pem"]);
    let layers = SettingsLayers::new().with_file(&moved.join("synod.toml"));
    let settings = Settings::resolve(&layers.expect("readable")).expect("valid");
    assert!(server::check_certificates(&settings).is_empty() && settings.warnings().is_empty());
    assert_eq!((settings.node, settings.data_dir), (NodeId(2), moved.join("data")));
    let listed = settings::token::read_all(&settings.admin_token_file.expect("set")).expect("read");
    let hash = settings::token::hash(String::from_utf8_lossy(&token).trim());
    assert!(matches!(&listed[..], [only] if only.hash == hash && only.secret.is_none()));
    assert!(!settings.client_port_operations);

    layout.write_directories(&root).expect("written");
    assert_ne!(fs::read(root.join("admin.token")).expect("written"), token);
}
