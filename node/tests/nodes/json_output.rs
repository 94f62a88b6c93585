//! Every command prints only JSON with `-o json`, whether it succeeds or fails.

use serde_json::{Deserializer, Value, json};

use crate::output_parity::strings;
use crate::support::admin::{run_ok, run_until, synod};
use crate::support::{Cluster, free_port};

/// Command lines, each with its exit code and a field of its last JSON value. They run in this order against one node.
/// Every command needs a line.
const CASES: &str = "\
2 /risks            start --settings missing
1 /risks            start --settings n1.toml
1 /risks            dev --data-dir certs --port PORT --admin-port PORT
0 /nodes            init shop --node 127.0.0.1,a
0 /created          bootstrap
1 /risks            bootstrap --endpoints CLOSED --wait 0s
0 /valid            settings check n1.toml
2 /risks            preflight --settings n1.toml --pods 1 --running CLOSED
2 /risks            demo --rtt missing
0 /0/status         status
1 /0/error          status --check --endpoints CLOSED
0 /total/requests   top --duration 10ms
1 /risks            top --endpoints CLOSED
0 /file             support-bundle --out support.tar.gz
1 /risks            support-bundle --out support.tar.gz
0 /valid            quorum check n1.toml
1 /faults           quorum check certs/ca.pem
2 /risks            quorum check missing
1 /impossible       quorum plan missing
1 /risks            quorum show --endpoints CLOSED
0 /step             quorum apply --system majority --dry-run
0 /members          member list
1 /risks            member add n2 --region a --address CLOSED --endpoints CLOSED
1 /risks            member promote missing
1 /risks            member demote missing
1 /risks            member role missing voter
1 /risks            member remove missing
1 /risks            member revoke missing
1 /risks            member revoked --endpoints CLOSED
1 /risks            member allow missing
1 /risks            member replace missing
1 /risks            member update missing --zone a
0 /text             member join n1 --has-data
0 /file             member join n1 --has-data --out join.toml
0 /step             keyspace create orders --home region-1
0 /0/name           keyspace list
1 /risks            keyspace list --endpoints CLOSED
0 /total/keys       keyspace usage default
1 /risks            keyspace usage missing
1 /risks            keyspace move missing --home region-1
1 /risks            keyspace place missing --all-nodes
0 /quorum_system    keyspace goal default
0 /text             keyspace reads default
1 /risks            keyspace compare missing
0 /step             keyspace compare default --trust n1
1 /risks            keyspace limit missing --none
1 /risks            keyspace client-ca missing --own-ca
1 /risks            keyspace delete missing
1 /risks            keyspace undelete missing
0 /step             keyspace purge missing
1 /risks            migrate CLOSED --keyspace orders
1 /risks            move-leader --to missing --endpoints CLIENT
0 /node             maintenance request n1 --force
0 /leaves           maintenance
0 /node             maintenance end n1
1 /risks            drain --endpoints CLOSED
0 /0/level          log-level
1 /0/error          log-level --endpoints CLOSED
2 /risks            disk check missing
0 /certificate      certs ca --dir other --cluster shop
1 /risks            certs ca --dir other --cluster shop
0 /key              certs node --dir other --cluster shop --node 1 --region a
0 /key              certs client --dir other --cluster shop --name app
0 /data/tls.crt     certs client --dir other --name app --secret app
1 /risks            certs provision --cluster shop --region a --service-account-dir missing
0 /nodes/0/key      certs renew --dir other
0 /crl              certs revoke --dir other --name app
1 /nodes/0/error    certs status --dir other --endpoints CLOSED
1 /risks            certs rotate-ca --dir other --endpoints CLOSED
0 /step             certs rotate-ca --dir other --endpoints CLOSED --skip-node n1
0 /recipient        backup keygen --out backup.key
1 /risks            backup list
1 /risks            backup verify
1 /risks            backup drill --endpoints CLOSED
1 /risks            backup restore default --latest --out restored
1 /risks            backup rollback missing --latest
0 /revision         snapshot save saved --endpoints CLIENT
0 /cluster_id_hex   snapshot status saved
0 /revision         snapshot convert saved converted --to etcd
1 /risks            snapshot restore missing --settings n1.toml
2 /risks            recover --settings n1.toml --from missing --out recovered
1 /risks            recover --settings n1.toml --from missing --out recovered --unsafe
2 /risks            bench put --endpoints CLOSED
2 /risks            bench range --endpoints CLOSED
2 /risks            bench txn-put --endpoints CLOSED
2 /risks            bench mixed --endpoints CLOSED
2 /risks            bench watch --endpoints CLOSED
2 /risks            bench keep-alive --endpoints CLOSED
0 /script           completions bash
0 /directory        man-pages pages
0 /secret           token create oncall --role viewer --expires 2w
0 /tokens/0/name    token list
1 /risks            token replace --token-file missing
1 /risks            token hash missing
0 /revoked          token revoke oncall";

/// Returns the commands without subcommands, as the help lists them.
async fn all_commands(cluster: &Cluster) -> Vec<String> {
    let (mut pending, mut commands) = (vec![String::new()], Vec::new());
    while let Some(command) = pending.pop() {
        let help = run_ok(cluster, &Vec::from_iter(command.split_whitespace().chain(["-h"]))).await;
        // The first page has a heading for each group of commands.
        let list = if command.is_empty() {
            help.split_once("\nOptions:\n").map(|(groups, _)| groups)
        } else {
            help.split("\n\n").find(|part| part.starts_with("Commands:\n"))
        };
        let Some(list) = list else {
            commands.push(command.trim().to_owned());
            continue;
        };
        let names = list
            .lines()
            .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let names = names.filter(|name| !["", "help"].contains(name));
        pending.extend(names.map(|name| format!("{command} {name}")));
    }
    commands
}

/// Runs a command with `-o json`, and describes its output if that is not as expected.
async fn find_fault(cluster: &Cluster, line: &str, code: i32, field: &str) -> Option<String> {
    let output = synod(cluster, &Vec::from_iter(line.split(' ').chain(["-o", "json"]))).await;
    let values: Result<Vec<Value>, _> = Deserializer::from_slice(&output.stdout).into_iter().collect();
    let mut values = values.unwrap_or_default();
    let has_layout = values
        .iter()
        .flat_map(strings)
        .any(|text| text.contains(['│', '─']) || text.contains("Usage: "));
    let last = values.pop().unwrap_or_default();
    let is_usage_error = output.stderr.starts_with(b"error:");
    let is_expected = output.status.code() == Some(code)
        && last.pointer(field).is_some()
        && (!has_layout || field == "/script")
        && is_usage_error == line.ends_with("--unknown");
    (!is_expected).then(|| format!("synod {line}: expected code {code} and {field} in {output:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_reports_results_and_failures_as_json() {
    let cluster = Cluster::start(1, "majority").await;
    run_until(&cluster, &["status"], "writes work").await;
    let cases = CASES
        .replace("CLIENT", &cluster.members[0].endpoint())
        .replace("CLOSED", "127.0.0.1:PORT")
        .replace("PORT", &free_port().to_string());
    let (mut faults, mut covered) = (Vec::new(), Vec::new());
    for case in cases.lines() {
        let words: Vec<&str> = case.split_whitespace().collect();
        let line = words[2..].join(" ");
        faults.extend(find_fault(&cluster, &line, words[0].parse().expect("a code"), words[1]).await);
        covered.push(line + " ");
    }
    let commands = all_commands(&cluster).await;
    assert!(commands.contains(&"member add".to_owned()), "{commands:?}");
    for command in commands {
        if !covered.iter().any(|line| line.starts_with(&format!("{command} "))) {
            faults.push(format!("synod {command} has no line in CASES"));
        }
        faults.extend(find_fault(&cluster, &format!("{command} --unknown"), 2, "/risks").await);
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_lists_every_member_although_an_endpoint_is_down() {
    let mut cluster = Cluster::start(3, "majority").await;
    run_until(&cluster, &["status"], "writes work").await;
    cluster.members[1].kill();
    cluster.members[2].kill();
    let endpoints = format!(
        "127.0.0.1:{},127.0.0.1:{}",
        cluster.members[0].http, cluster.members[1].http
    );
    let command = ["status", "--timeout", "30s", "--endpoints", &endpoints];

    let table = run_ok(&cluster, &command).await;
    let cells = table.lines().filter_map(|row| row.split('│').nth(2));
    let mut nodes = Vec::from_iter(cells.map(str::trim));
    nodes.sort_unstable();
    assert_eq!(nodes, ["n1 (1)", "n2 (2)", "n3 (3)", "node"], "{table}");

    let output = synod(&cluster, &[&command[..], &["-o", "json"]].concat()).await;
    let nodes: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(nodes.len(), 2);
    for node in nodes {
        let members = node["members"].as_array().expect("a list").iter();
        let members = Value::from_iter(members.map(|member| json!([member["name"], member["responded"]])));
        assert_eq!(members, json!([["n1", true], ["n2", false], ["n3", false]]));
    }
}
