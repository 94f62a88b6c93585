//! JSON has the warnings of the text, a dry run fails like the command, and printed names are safe in a shell.

use std::process::{Command, Output};

use serde_json::{Deserializer, Value};

use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until, synod};

/// Commands that change nothing, with their words separated by `|`. Each prints a warning.
const WARNED: &str = "\
status
quorum|show
quorum|check|n1.toml
quorum|apply|--system|counts 3/1|--dry-run
member|add|n4|--region|Eu|--address|127.0.0.1:1|--dry-run
member|remove|n2|n3|--dry-run
member|update|n3|--region|Eu|--dry-run
keyspace|create|orders|--home|eu|--local-reads|--dry-run
keyspace|create|orders|--home|Eu|--dry-run
keyspace|goal|default|--survive|zone|--home|eu|--dry-run
keyspace|move|default|--home|eu|--dry-run
keyspace|place|mail|--regions|eu|--dry-run
init|shop|--node|127.0.0.1,a|--node|127.0.0.1,A|--insecure";

/// Commands that the cluster rejects.
const REJECTED: &str = "\
quorum|apply|--system|counts 3/1
quorum|apply|--system|counts 1/1
quorum|apply|--system|counts 3/2|--token-file|missing
member|remove|n2|n3
member|demote|n3
member|add|n4|--region|eu|--address|127.0.0.1:1|--out|missing/join.toml
keyspace|create|Orders|--home|eu
keyspace|create|default|--home|eu
keyspace|create|orders|--home|nowhere
keyspace|create|orders|--home|eu|--system|counts 3/1
keyspace|create|mail|--home|EU
keyspace|goal|default|--survive|zone|--home|eu
keyspace|place|mail|--regions|eu
keyspace|move|mail|--home|nowhere
keyspace|reads|missing|--local-reads
keyspace|delete|default
recover|--lost|nowhere|--yes";

async fn run(cluster: &Cluster, line: &str) -> Output {
    synod(cluster, &Vec::from_iter(line.split('|'))).await
}

fn text(output: &Output) -> String {
    String::from_utf8([&output.stdout[..], &output.stderr].concat()).expect("UTF-8")
}

fn documents(output: &Output) -> Vec<Value> {
    let documents: Result<_, _> = Deserializer::from_slice(&output.stdout).into_iter().collect();
    documents.expect("only JSON")
}

/// Returns all strings in a value.
pub(crate) fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(elements) => elements.iter().flat_map(strings).collect(),
        Value::Object(fields) => fields.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_has_the_warnings_of_the_text_and_a_dry_run_fails_like_the_command() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "EU", "us"], "majority");
    cluster.bootstrap().await;
    run_until(&cluster, &["keyspace", "create", "mail", "--home", "eu"], "is led from").await;
    run_until(&cluster, &["status"], "writes work").await;

    for line in WARNED.lines() {
        let shown = text(&run(&cluster, line).await);
        let json = Value::from(documents(
            &run(&cluster, &format!("{line}|-o|json").replace("shop", "other")).await,
        ));
        let strings = strings(&json);
        assert!(strings.iter().all(|it| !it.contains('│')), "{line}: {json}");

        // The others depend on the moment.
        let warnings = shown
            .lines()
            .filter(|line| line.contains("different regions") || line.contains("initial members"));
        let labeled = warnings.filter_map(|line| line.strip_prefix("warning: ").or(line.strip_prefix("WARNING: ")));
        let labeled = Vec::from_iter(labeled);
        assert!(!labeled.is_empty(), "{line}: {shown}");
        for warning in labeled {
            assert!(
                strings.iter().any(|it| it.contains(warning)),
                "{line}: no {warning:?} in {json}"
            );
        }
    }

    for line in REJECTED.lines() {
        let (dry, real) = (
            run(&cluster, &format!("{line}|--dry-run")).await,
            run(&cluster, line).await,
        );
        assert!(!real.status.success(), "{line}: {}", text(&real));
        let error = |output: &Output| (output.status.code(), text(output).lines().last().map(str::to_owned));
        assert_eq!(error(&dry), error(&real), "{line}");
    }

    run_ok(&cluster, &["member", "update", "n3", "--region", "us west"]).await;
    let advised = documents(&run(&cluster, "keyspace|create|mail|--home|us west|-o|json").await);
    let command = &advised.last().expect("a failure")["advice"][0]["command"];
    assert_eq!(command, "synod keyspace move mail --home 'us west'");

    // The change ends with a wait for the keyspaces, and only the join document follows it.
    let steps = documents(&run(&cluster, "member|add|n4|--region|eu|--address|127.0.0.1:1|-o|json").await);
    let [.., change, document] = &steps[..] else {
        panic!("{steps:?}");
    };
    assert!(
        change["step"] != "waiting" && document["step"] == "document",
        "{steps:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_names_are_printed_without_control_characters_and_quoted_in_commands() {
    let cluster = Cluster::prepare_in_regions(&["eu"], "majority");
    for name in ["a b", "Jo's \"$HOME\"", "-dash", "x\x1b[2J\ny\u{9b}\u{202e}"] {
        let node = format!("certs|node|--dir={name}|--cluster|shop|--node|1|--region|a");
        let lines = [
            node.clone(),
            format!("disk|check|--|{name}"),
            format!("top|--duration={name}"),
        ];
        for line in lines {
            for format in ["table", "json"] {
                let shown = text(&run(&cluster, &format!("-o|{format}|{line}")).await);
                assert!(
                    !shown.contains(['\x1b', '\u{9b}', '\u{202e}']) && !shown.contains("\ny"),
                    "{shown:?}"
                );
            }
        }

        let shown = text(&run(&cluster, &node).await);
        let (_, arguments) = shown.split_once("first: synod ").expect("advice");
        let echoed = Command::new("bash")
            .args(["-c", &format!("printf '%s|' {arguments}")])
            .output();
        let dir = if name.starts_with('-') {
            format!("./{name}")
        } else {
            name.to_owned()
        };
        assert_eq!(
            text(&echoed.expect("bash runs")),
            format!("certs|ca|--dir|{dir}|--cluster|shop|")
        );

        let failure = documents(&run(&cluster, &format!("{node}|-o|json")).await);
        assert_eq!(failure[0]["advice"][0]["arguments"][3], dir, "{failure:?}");
    }
}
