use quorum::{Incarnation, Role};

use super::*;

fn member(node: u64) -> Member {
    Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: "r".to_owned(),
        zone: "z".to_owned(),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: if node == 3 { Role::Learner } else { Role::Voter },
    }
}

fn protected() -> SettingsReport {
    let port = PortReport {
        requires_certificate: true,
        checks_revocations: Some(true),
        requires_tls13: true,
    };
    SettingsReport {
        client_tls: Some(port),
        http_tls: Some(port),
        requires_token: true,
        client_port_operations: false,
        backup: Some(ArchiveReport {
            url: "s3://b/p".to_owned(),
            endpoint: Some("https://h".to_owned()),
            recipients: BTreeSet::from(["age1a".to_owned()]),
            keep_seconds: 7 * 86_400,
        }),
        history: History::Seconds(86_400),
        compacts_early: false,
        bucket_errors: BTreeMap::new(),
    }
}

/// Compares the members 1 to 3. The reports are those of the nodes 1, 2 and so on.
fn compare(reports: impl IntoIterator<Item = Option<SettingsReport>>) -> SettingsComparison {
    let reports = (1..)
        .zip(reports)
        .filter_map(|(node, report)| Some((NodeId(node), report?)));
    SettingsComparison::new(&[1, 2, 3].map(member), &reports.collect())
}

/// Returns the summaries if n3 has other settings than n1 and n2.
fn summarize(change: impl FnOnce(&mut SettingsReport)) -> Vec<String> {
    let mut changed = protected();
    change(&mut changed);
    let differences = compare([protected(), protected(), changed].map(Some)).differences;
    Vec::from_iter(differences.into_iter().map(|difference| difference.summary))
}

fn backup(report: &mut SettingsReport) -> &mut ArchiveReport {
    report.backup.as_mut().expect("a backup")
}

fn client_port(report: &mut SettingsReport) -> &mut PortReport {
    report.client_tls.as_mut().expect("TLS")
}

fn admin_port(report: &mut SettingsReport) -> &mut PortReport {
    report.http_tls.as_mut().expect("TLS")
}

#[test]
#[rustfmt::skip]
fn each_weaker_setting_is_named_with_both_values() {
    let check = |setting: &str, [weak, strong]: [&str; 2], change: fn(&mut SettingsReport)| {
        assert_eq!(summarize(change), [format!("{setting} is {weak} on n3 (less protected); {strong} on n1, n2")]);
    };
    let (auth, file, version) = (["not enforced", "enforced"], ["not set", "set"], ["TLS1.2", "TLS1.3"]);

    check("client_tls.client_cert_auth", auth, |it| client_port(it).requires_certificate = false);
    check("client_tls.client_crl_file", file, |it| client_port(it).checks_revocations = Some(false));
    check("client_tls.min_version", version, |it| client_port(it).requires_tls13 = false);
    check("http_tls.client_cert_auth", auth, |it| admin_port(it).requires_certificate = false);
    check("http_tls.client_crl_file", file, |it| admin_port(it).checks_revocations = Some(false));
    check("http_tls.min_version", version, |it| admin_port(it).requires_tls13 = false);
    check("admin.token_file", file, |it| it.requires_token = false);
    check("admin.client_port_operations", ["true", "false"], |it| it.client_port_operations = true);
    check("backup.url", ["not set", "s3://b/p"], |it| it.backup = None);
    check("backup.endpoint", ["http://h", "https://h"], |it| backup(it).endpoint = Some("http://h".to_owned()));
    check("backup.recipients", ["none", "age1a..."], |it| backup(it).recipients.clear());
    check("backup.keep", ["36h", "7d"], |it| backup(it).keep_seconds = 36 * 3600);
    check("compaction.keep", ["90s", "1d"], |it| it.history = History::Seconds(90));
    check("compaction.early", ["true", "false"], |it| it.compacts_early = true);
}

#[test]
fn a_port_without_tls_also_requires_no_certificates() {
    let expected = |table: &str| {
        [
            format!("{table} is disabled on n3 (less protected); enabled on n1, n2"),
            format!("{table}.client_cert_auth is not enforced on n3 (less protected); enforced on n1, n2"),
        ]
    };
    assert_eq!(summarize(|it| it.client_tls = None), expected("client_tls"));
    assert_eq!(summarize(|it| it.http_tls = None), expected("http_tls"));
}

#[test]
fn the_majority_can_be_the_less_protected_side() {
    let summaries = summarize(|it| (it.history, it.compacts_early) = (History::Everything, true));
    let expected = "compaction.keep is 1d on n1, n2 (less protected); unlimited on n3";
    assert_eq!(summaries, [expected]);
}

#[test]
fn no_side_is_less_protected_if_the_values_have_no_order() {
    assert_eq!(
        summarize(|it| backup(it).url = "gs://c".to_owned()),
        ["backup.url is gs://c on n3; s3://b/p on n1, n2"]
    );
    assert_eq!(
        summarize(|it| backup(it).recipients.extend(["age1b".to_owned()])),
        ["backup.recipients is age1a... and age1b... on n3; age1a... on n1, n2"]
    );
    assert_eq!(
        summarize(|it| it.history = History::Revisions(5)),
        ["compaction.keep is 5 revisions on n3; 1d on n1, n2"]
    );
}

#[test]
fn a_final_slash_is_no_difference() {
    let summaries = summarize(|it| {
        backup(it).url.push('/');
        backup(it).endpoint = Some("https://h/".to_owned());
    });
    assert!(summaries.is_empty(), "{summaries:?}");
}

#[test]
fn only_members_with_a_report_are_compared() {
    let comparison = compare([
        Some(protected()),
        None,
        Some(protected()),
        Some(SettingsReport::default()),
    ]);
    assert!(comparison.differences.is_empty(), "{comparison:?}");
    assert_eq!(comparison.not_compared, ["n2"]);
}
