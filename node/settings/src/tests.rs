use transport::frames::MAX_FRAME;
use transport::identity::check_label;

use super::join::JoinDocument;
use super::*;

const SAMPLE: &str = include_str!("../../../deploy/synod.toml");

fn layers(text: &str) -> SettingsLayers {
    SettingsLayers::new().with_text("synod.toml", PathBuf::from("/etc/synod"), text.to_owned())
}

fn error_messages(text: &str) -> Vec<String> {
    let error_messages = Settings::resolve(&layers(text)).expect_err("the settings are invalid");
    error_messages.0.iter().map(ToString::to_string).collect()
}

/// The smallest valid settings file.
pub(crate) const MINIMAL: &str = include_str!("minimal.toml");

#[test]
fn the_annotated_sample_is_valid_and_spells_out_the_defaults() {
    let sample = Settings::resolve(&layers(SAMPLE)).unwrap_or_else(|error_messages| panic!("{error_messages}"));
    assert_eq!(sample.genesis.members().len(), 5);
    assert_eq!(sample.node, NodeId(1));
    let minimal = Settings::resolve(&layers(MINIMAL)).unwrap_or_else(|error_messages| panic!("{error_messages}"));
    assert_eq!(sample.timing, minimal.timing);
    assert_eq!(sample.limits, minimal.limits);
    assert_eq!(sample.log, minimal.log);
    // A new cluster keeps a day of history, and one whose settings say nothing keeps all of it.
    assert_eq!(sample.compaction.keep, Retention::Age(Duration::from_secs(24 * 3600)));
    assert_eq!(minimal.compaction.keep, Retention::Everything);
    assert!(sample.compaction.early && !minimal.compaction.early);
    assert_eq!(sample.compaction.interval, minimal.compaction.interval);
    assert_eq!(sample.reserve_bytes, minimal.reserve_bytes);
    assert_eq!(sample.quota_bytes, minimal.quota_bytes);
    assert_eq!(sample.canary, minimal.canary);
    assert_eq!(sample.cors, minimal.cors);
    assert_eq!(sample.reluctance, minimal.reluctance);
    assert_eq!(sample.genesis.alpha(), minimal.genesis.alpha());
    // The client and admin ports differ from the defaults, because the sample's members must be reachable.
    assert_eq!(sample.listen.peers, minimal.listen.peers);
    assert_eq!(sample.warnings(), Vec::<String>::new());
}

#[test]
fn a_node_warns_of_an_address_that_does_not_reach_it() {
    let told = |url: &str, listen: &str| {
        let text = format!("{MINIMAL}client_url = \"{url}\"\n").replace("127.0.0.1:7401", "10.1.0.1:7401");
        let settings = Settings::resolve(&layers(&text).with_flag("listen.clients", listen)).expect("valid");
        settings.warnings()
    };
    let remarks = told("http://10.1.0.1:2379", "127.0.0.1:2379");
    assert_eq!(remarks.len(), 1, "{remarks:?}");
    assert!(
        remarks[0].contains("(the member's client_url), but listen.clients is 127.0.0.1:2379"),
        "{remarks:?}"
    );
    assert!(told("http://0.0.0.0:2379", "0.0.0.0:2379")[0].contains("is a wildcard address"));
    for (url, listen) in [
        ("", "127.0.0.1:2379"),
        ("http://10.1.0.1:2379", "0.0.0.0:2379"),
        ("http://localhost:2379", "127.0.0.1:2379"),
        ("http://lb.example:80", "[::]:2379"),
    ] {
        assert_eq!(told(url, listen), Vec::<String>::new(), "{url} {listen}");
    }
}

#[test]
fn a_node_warns_of_requests_that_no_frame_could_carry() {
    let told = |request: &str, batch: &str| {
        let large =
            format!("[limits]\nmax_request_bytes = \"{request}\"\nmax_batch_bytes = \"{batch}\"\n[certificates]");
        let settings = Settings::resolve(&layers(&MINIMAL.replace("[certificates]", &large))).expect("valid");
        (
            settings.limits.largest_request(),
            settings.limits.largest_batch(),
            settings.warnings(),
        )
    };
    assert_eq!(told("10MiB", "13MiB"), (10 << 20, 13 << 20, Vec::new()));
    let (request, batch, remarks) = told("16MiB", "20MiB");
    assert!(request + request / 4 <= batch && batch < MAX_FRAME);
    assert!(
        remarks[0].contains("limits.max_request_bytes is 16777216 bytes"),
        "{remarks:?}"
    );
}

#[test]
fn whitespace_and_schemes_are_ignored() {
    let second = "[[member]]\nnode = 2\nname = \"b\"\nregion = \"r \"\naddress = \" https://127.0.0.1:7402/\"\n";
    let text = format!("{MINIMAL}{second}")
        .replace("\"a\"", "\"a\u{a0}\"")
        .replace("\"test\"", "\" test\"");
    let settings = Settings::resolve(&layers(&text).with_flag("listen.clients", "http://localhost:1/")).expect("valid");
    assert_eq!(settings.cluster, "test");
    assert_eq!(settings.node, NodeId(1));
    assert_eq!(settings.listen.clients.to_string(), "127.0.0.1:1");
    let member = settings.genesis.member(NodeId(2)).expect("there");
    let actual = [&member.region, &member.zone, &member.address];
    assert_eq!(actual, ["r", "r", "127.0.0.1:7402"]);
}

#[test]
fn whitespace_and_schemes_are_ignored_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().to_str().expect("a plain path");
    let text = MINIMAL
        .replace("\"a\"", "\"a \"")
        .replace("127.0.0.1:7401", "http://127.0.0.1:7401/");
    let read = || {
        Settings::resolve(&layers(&text).with_flag("data_dir", data))
            .unwrap_or_else(|error_messages| panic!("{error_messages}"))
    };
    let first = read();
    assert_eq!(first.genesis.members()[0].address, "127.0.0.1:7401");
    first.save_initial_configuration().expect("a healthy disk");
    std::fs::create_dir(directory.path().join("journal")).expect("made");
    let later = read();
    assert_eq!(later.genesis, first.genesis);
    assert_eq!(later.ignored_configuration_warning(None), None);

    // A restored node has a journal before its first start.
    std::fs::remove_file(directory.path().join(FOUNDED)).expect("it was written");
    let told = format!("epoch = {}", first.genesis.epoch().0);
    std::fs::write(directory.path().join(restored::FILE_NAME), told).expect("written");
    assert_eq!(read().genesis, first.genesis);
}

/// The first builds wrote no `founded.toml`, and kept whitespace in region names.
#[test]
fn a_cluster_bootstrapped_with_whitespace_keeps_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().to_str().expect("a plain path");
    std::fs::create_dir(directory.path().join("journal")).expect("made");
    let others = [(2, "r "), (3, " r")].map(|(node, region)| {
        format!(
            "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"127.0.0.1:740{node}\"\n"
        )
    });
    let text = format!("system = \"zones 2x1/2x1\"\n{MINIMAL}{}", others.concat());
    let read = || {
        Settings::resolve(&layers(&text).with_flag("data_dir", data))
            .unwrap_or_else(|error_messages| panic!("{error_messages}"))
    };
    let first = read();
    assert_eq!(first.genesis.members()[1].region, "r ");
    first.save_initial_configuration().expect("a healthy disk");
    assert_eq!(read().genesis, first.genesis);
}

/// Until the first change through the log, only the data directory records the quorums that the other nodes use.
#[test]
fn an_edit_does_not_change_the_initial_configuration() {
    let directory = tempfile::tempdir().expect("a directory");
    let others: String = (2..=3)
        .map(|node| {
            format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"127.0.0.1:740{node}\"\n"
            )
        })
        .collect();
    let text = format!("system = \"majority\"\n{MINIMAL}{others}");
    let read = |text: &str| {
        let data = directory.path().to_str().expect("a plain path");
        Settings::resolve(&layers(text).with_flag("data_dir", data)).expect("valid")
    };
    let founded = read(&text);
    founded.save_initial_configuration().expect("a healthy disk");
    assert_eq!(read(&text).ignored_configuration_warning(None), None);

    let moved = read(&text.replace("127.0.0.1:7402", "10.0.0.2:7400"));
    assert_eq!(
        moved.genesis.members()[1].address,
        "10.0.0.2:7400",
        "addresses may change"
    );
    assert_eq!(moved.ignored_configuration_warning(None), None);

    let edited = read(&text.replace("majority", "counts 3/1"));
    assert_eq!(edited.genesis, founded.genesis);
    let remark = edited.ignored_configuration_warning(None).expect("it has no effect");
    assert!(
        remark.starts_with("the settings have system = \"counts 3/1\", but the cluster uses \"majority\""),
        "{remark}"
    );
    // There is no warning if the file was edited to match a change of the cluster.
    let in_force = Settings::resolve(&layers(&text.replace("majority", "counts 3/1"))).expect("valid");
    assert_eq!(edited.ignored_configuration_warning(Some(&in_force.genesis)), None);
    let fewer = read(&format!("system = \"majority\"\n{MINIMAL}"));
    assert_eq!(fewer.genesis.members().len(), 3);
    assert!(
        fewer
            .ignored_configuration_warning(None)
            .expect("no effect")
            .contains("the members in the settings")
    );
}

#[test]
fn the_keyspaces_of_a_node_share_its_rate_limits() {
    let node = Settings::resolve(&layers(MINIMAL)).expect("valid");
    let member = MINIMAL.rsplit("[[member]]").next().expect("the last part");
    let record = format!("name = \"orders\"\nnumber = 1\nlog = \"7\"\nhome = \"r\"\n[[genesis.member]]{member}");
    let record: keyspace::KeyspaceRecord = toml::from_str(&record).expect("a record");
    let orders = node.for_keyspace(&record).expect("valid");
    let limits = |settings: &Settings| {
        let scrub = settings.scrub.rate_limit.clone();
        [
            settings.catch_up.rate_limit.clone(),
            scrub.expect("it is on by default"),
        ]
    };
    let now = std::time::Instant::now();
    for (one, other) in limits(&node).into_iter().zip(limits(&orders)) {
        assert_eq!(one.reserve(1 << 30, now), now);
        assert!(other.reserve(1, now) > now);
    }
}

#[test]
fn paths_of_the_file_are_relative_to_its_directory_and_others_are_not() {
    let settings = Settings::resolve(&layers(MINIMAL).with_flag("data_dir", "elsewhere")).expect("valid");
    assert_eq!(settings.certificates.ca, PathBuf::from("/etc/synod/ca.pem"));
    assert_eq!(settings.certificates.certificate, PathBuf::from("/abs/node.pem"));
    assert_eq!(settings.data_dir, PathBuf::from("elsewhere"));
}

#[test]
fn a_leading_tilde_is_rejected_unless_that_directory_exists() {
    let directory = tempfile::tempdir().expect("a directory");
    let resolve = |path: &str| {
        let others = MINIMAL.lines().filter(|line| !line.starts_with("data_dir"));
        let text = format!("data_dir = '{path}'\n{}", Vec::from_iter(others).join("\n"));
        Settings::resolve(&SettingsLayers::new().with_text("synod.toml", directory.path().to_owned(), text))
    };
    for path in ["~", "~/data", "~synod/data"] {
        let from_flag = Settings::resolve(&layers(MINIMAL).with_flag("data_dir", path));
        for result in [resolve(path), from_flag] {
            let error = result.expect_err(path).to_string();
            assert!(error.contains("data_dir") && error.contains("begins with ~"), "{error}");
        }
    }
    assert!(resolve("./~/data").is_ok() && resolve("data~").is_ok());
    std::fs::create_dir(directory.path().join("~")).expect("created");
    assert_eq!(
        resolve("~/data").expect("valid").data_dir,
        directory.path().join("~/data")
    );
}

#[test]
fn flags_beat_the_environment_which_beats_the_file() {
    let text = MINIMAL.replace("data_dir = \"data\"", "data_dir = \"data\"\nreluctance = 1");
    let variables = [
        ("SYNOD_RELUCTANCE", "2"),
        ("SYNOD_LISTEN_CLIENTS", "127.0.0.1:1"),
        ("OTHER", "x"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let from_file = Settings::resolve(&layers(&text)).expect("valid");
    let from_environment = Settings::resolve(&layers(&text).with_environment(variables.clone())).expect("valid");
    let with_flag = layers(&text).with_environment(variables).with_flag("reluctance", "3");
    let from_flag = Settings::resolve(&with_flag).expect("valid");
    assert_eq!(
        [from_file.reluctance, from_environment.reluctance, from_flag.reluctance],
        [1, 2, 3]
    );
    assert_eq!(from_flag.listen.clients.port(), 1);
    assert_eq!(from_file.listen.clients.port(), 2379);
}

#[test]
fn all_errors_are_reported_at_once_with_key_and_line() {
    let text = r#"
cluster = "no spaces please"
node = 7
data_dir = "data"
heartbeat_interval = "1s"

[listen]
clients = "nowhere"
peer = "0.0.0.0:7400"

[timing]
election_timeout = 5

[limits]
max_txn_ops = 0
max_request_bytes = "64MiB"

[[member]]
node = 1
name = "a"
region = "r"
address = "127.0.0.1:7401"
"#;
    let label = check_label("the name", "no spaces please").expect_err("spaces are refused");
    let label = format!("synod.toml line 2: cluster is invalid: {label}");
    assert_eq!(
        error_messages(text),
        [
            "certificates.ca_file is missing; set it in the file, or as SYNOD_CERTIFICATES_CA_FILE",
            "certificates.cert_file is missing; set it in the file, or as SYNOD_CERTIFICATES_CERT_FILE",
            "certificates.key_file is missing; set it in the file, or as SYNOD_CERTIFICATES_KEY_FILE",
            label.as_str(),
            "synod.toml line 3: node is \"7\", which is not a member; the members are 1 (a)",
            "synod.toml line 5: heartbeat_interval is not a known key; did you mean timing.heartbeat_interval?",
            "synod.toml line 8: listen.clients \"nowhere\" is not an address such as 127.0.0.1:2379 or [::]:2379",
            "synod.toml line 9: listen.peer is not a known key; did you mean listen.peers?",
            "synod.toml line 12: timing.election_timeout is invalid: \"5\" is not a duration such as \"100ms\", \"1.5s\" or \"2m\"",
            "synod.toml line 15: limits.max_txn_ops \"0\" is not a whole number between 1 and 4294967295",
        ]
    );
}

#[test]
fn conflicts_between_valid_keys_are_reported() {
    let text = format!("{}\n{MINIMAL}", "sync_delay = \"0\"").replace(
        "[certificates]",
        "[timing]\nheartbeat_interval = \"900ms\"\n[limits]\nmax_request_bytes = \"60MiB\"\n[certificates]",
    );
    let found = error_messages(&text);
    assert!(
        found
            .iter()
            .any(|fault| fault.contains("timing.election_timeout is shorter than three heartbeats"))
    );
    assert!(
        found
            .iter()
            .any(|fault| fault.contains("limits.max_batch_bytes is 2097152 bytes")),
        "{found:?}"
    );
}

#[test]
fn a_mistake_is_reported_once_at_its_line_without_the_names_of_types() {
    let with_top = |line: &str| format!("{line}\n{MINIMAL}");
    let with_member = |line: &str| MINIMAL.replace("[[member]]\n", &format!("[[member]]\n{line}\n"));
    let quoted_node = MINIMAL.replace("[[member]]\nnode = 1", "[[member]]\nnode = \"1\"");
    for (text, expected) in [
        (with_top("alpha: 5"), "line 1: not TOML: expected key = value"),
        (
            with_top("alpha = -1"),
            "line 1: alpha is invalid: expected a whole number from 0",
        ),
        (
            with_top("system = { grid = 3 }"),
            "line 1: system is invalid: expected a table, but found 3",
        ),
        (
            with_top("backup = \"s3://b\""),
            "line 1: backup is a table: write [backup]",
        ),
        (quoted_node, "line 10: member.node is invalid: expected a whole number"),
        (
            with_member("zone = 1"),
            "line 10: member.zone is invalid: expected text in quotes",
        ),
        (
            with_member("role = \"Voter\""),
            "line 10: member.role is invalid: unknown value \"Voter\"",
        ),
        (
            with_member("alpha = 5"),
            "line 10: member.alpha is not a known key; alpha belongs above",
        ),
        (
            MINIMAL.replace("[[member]]", "[member]"),
            "line 9: member is not a list of tables",
        ),
    ] {
        let found = error_messages(&text);
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
}

#[test]
fn members_are_checked_with_their_lines() {
    let broken = MINIMAL.replace("region = \"r\"\n", "regoin = \"r\"\nzone = \"z\"\n");
    assert_eq!(
        error_messages(&broken),
        [
            "synod.toml line 9: member.region is missing in [[member]] number 1",
            "synod.toml line 12: member.regoin is not a known key; did you mean region?",
        ]
    );
    let twice = format!("{MINIMAL}[[member]]\nnode = 1\nname = \"b\"\nregion = \"r\"\naddress = \"nope\"\n");
    let found = error_messages(&twice);
    assert!(
        found
            .iter()
            .any(|fault| fault.contains("line 10") && fault.contains("2 members have the node 1")),
        "{found:?}"
    );
    assert!(
        found
            .iter()
            .any(|fault| fault.contains("line 18") && fault.contains("host:port")),
        "{found:?}"
    );
}

#[test]
fn an_unsafe_quorum_system_is_refused_with_two_disjoint_quorums() {
    let second = "[[member]]\nnode = 2\nname = \"b\"\nregion = \"r\"\naddress = \"127.0.0.1:7402\"\n";
    let text = format!("system = \"counts 1/1\"\n{MINIMAL}{second}");
    let found = error_messages(&text);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].starts_with(
            "synod.toml line 1: system is invalid: phase 1 quorum {a (r)} and phase 2 quorum {b (r)} are disjoint"
        ),
        "{found:?}"
    );
    let text = format!("system = \"mojority\"\n{MINIMAL}");
    assert!(
        error_messages(&text)[0].starts_with("synod.toml line 1: system is invalid:"),
        "{:?}",
        error_messages(&text)
    );
}

#[test]
fn dial_overrides_name_nodes_that_are_members_or_may_become_so() {
    let sound = format!("{MINIMAL}[[dial]]\nnode = 1\naddress = \"127.0.0.1:9\"\n");
    let settings = Settings::resolve(&layers(&sound)).expect("valid");
    assert_eq!(settings.dial, BTreeMap::from([(NodeId(1), "127.0.0.1:9".to_owned())]));
    let later = sound.replace("[[dial]]\nnode = 1", "[[dial]]\nnode = 2");
    let settings = Settings::resolve(&layers(&later)).expect("valid");
    assert_eq!(settings.dial, BTreeMap::from([(NodeId(2), "127.0.0.1:9".to_owned())]));
    let nobody = sound.replace("[[dial]]\nnode = 1", "[[dial]]\nnode = 0");
    assert_eq!(
        error_messages(&nobody),
        ["synod.toml line 15: dial.node is not the number of a node"]
    );
}

#[test]
fn misspelt_variables_are_errors_and_unrelated_ones_are_ignored() {
    let variables = [
        ("SYNOD_LISTEN_CLIENT", "127.0.0.1:1"),
        ("SYNOD_ELECTION_TIMEOUT", "1s"),
        // From Kubernetes, for Services in the same namespace.
        ("SYNOD_SERVICE_HOST", "10.0.0.1"),
        ("SYNOD_CLIENTS_SERVICE_PORT_ETCD", "2379"),
        ("SYNOD_PORT", "tcp://x"),
        // From an image, and from scripts.
        ("SYNOD_VERSION", "1.0"),
        ("SYNOD_HOME", "/opt"),
    ];
    let resolve =
        |variables: &[(&str, &str)]| Settings::resolve(&layers(MINIMAL).with_environment(variables.iter().copied()));
    let found = resolve(&variables).expect_err("faulty");
    let found: Vec<String> = found.0.iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        [
            "the environment: SYNOD_ELECTION_TIMEOUT is not a known variable; did you mean SYNOD_TIMING_ELECTION_TIMEOUT?",
            "the environment: SYNOD_LISTEN_CLIENT is not a known variable; did you mean SYNOD_LISTEN_CLIENTS?",
        ]
    );
    let settings = resolve(&variables[2..]).expect("none of them is a setting");
    assert_eq!(
        settings.warnings(),
        ["ignoring unknown environment variables: SYNOD_VERSION, SYNOD_HOME"]
    );
}

#[test]
fn a_non_utf8_variable_is_an_error_only_if_it_is_a_setting() {
    use std::os::unix::ffi::OsStringExt;
    let odd = || std::ffi::OsString::from_vec(vec![b'x', 0xff]);
    let resolve = |name: &str| Settings::resolve(&layers(MINIMAL).with_environment([(name, odd())]));
    resolve("LS_COLORS").expect("no setting");
    resolve("SYNOD_MOTTO").expect("another program's");
    Settings::resolve(&layers(MINIMAL).with_environment([(odd(), odd())])).expect("no setting");
    let fault = resolve("SYNOD_LOG_LEVEL").expect_err("a setting").to_string();
    assert!(
        fault.contains("SYNOD_LOG_LEVEL: log.level is not text in UTF-8"),
        "{fault}"
    );
}

#[test]
fn different_cluster_names_give_different_ids() {
    let one = Settings::resolve(&layers(MINIMAL)).expect("valid");
    let other = Settings::resolve(&layers(&MINIMAL.replace("\"test\"", "\"prod\""))).expect("valid");
    assert_ne!(one.cluster_id(), other.cluster_id());
}

#[test]
fn compaction_keep_is_parsed_according_to_the_mode() {
    let keep = |text: &str| {
        let text = format!("{MINIMAL}\n[compaction]\n{text}");
        Settings::resolve(&layers(&text)).map(|settings| settings.compaction.keep)
    };
    assert_eq!(keep(""), Ok(Retention::Everything));
    assert_eq!(keep("mode = \"revisions\"\nkeep = 5"), Ok(Retention::Revisions(5)));
    assert_eq!(
        keep("mode = \"age\"\nkeep = \"90s\""),
        Ok(Retention::Age(Duration::from_secs(90)))
    );
    for (text, complaint) in [
        ("mode = \"size\"", "is none of"),
        ("mode = \"age\"\nkeep = 5", "is not a duration"),
        ("mode = \"revisions\"\nkeep = \"1h\"", "is not a whole number"),
        ("mode = \"revisions\"\nkeep = 0", "is not a whole number between 1"),
        ("interval = \"10ms\"", "is shorter than a second"),
    ] {
        let error_messages = keep(text).expect_err(text).to_string();
        assert!(error_messages.contains(complaint), "{error_messages}");
    }
}

/// A node that joined ignores later edits of the file, as initial members do, because administrators keep one file for
/// all nodes.
#[test]
fn a_node_that_joined_ignores_later_edits_of_members_and_quorum_system() {
    let data = tempfile::tempdir().expect("a directory");
    let dir = data.path();
    let member = |node: u64, life: u64| {
        format!(
            "[[member]]\nnode = {node}\nincarnation = {life}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"127.0.0.1:{node}\"\n"
        )
    };
    let genesis = (1..=3).map(|node| member(node, 1)).collect::<String>();
    let proposal =
        |epoch: u64, members: &str| toml::from_str(&format!("epoch = {epoch}\n{members}")).expect("a proposal");
    let document = JoinDocument {
        identity: None,
        cluster: "test".to_owned(),
        node: NodeId(3),
        genesis: proposal(1, &genesis),
        introduced: proposal(
            2,
            &genesis.replace("node = 3\nincarnation = 1", "node = 3\nincarnation = 2"),
        ),
    };
    std::fs::write(dir.join("join.toml"), document.to_text()).expect("written");
    let edited = MINIMAL
        .replace(
            "\"a\"\ndata_dir = \"data\"",
            &format!("3\ndata_dir = {dir:?}\nsystem = \"counts 3/2\""),
        )
        .split("[[member]]")
        .next()
        .expect("the part before the members")
        .to_owned()
        + &genesis;
    assert!(
        error_messages(&edited)[0].contains("differ from the cluster's initial members"),
        "at its first start"
    );
    std::fs::create_dir(dir.join("journal")).expect("made");
    let settings = Settings::resolve(&layers(&edited)).unwrap_or_else(|error_messages| panic!("{error_messages}"));
    assert_eq!(settings.genesis.spec().to_string(), "majority");
    let remark = settings.ignored_configuration_warning(None).expect("a remark");
    assert!(remark.contains("system = \"counts 3/2\""), "{remark}");
}
