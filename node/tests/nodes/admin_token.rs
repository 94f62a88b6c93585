//! Access control on the admin port: if a token is configured, every change needs it, even from the node's own host.

use crate::support::admin::{output_text, run_ok, words};
use crate::support::{Cluster, run_synod};

#[tokio::test]
async fn changes_need_the_admin_token_and_reads_do_not() {
    let settings = "[admin]\ntoken_file = \"token\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    let token = cluster.directory.path().join("token");
    std::fs::write(&token, "short").expect("written");
    cluster.members[0].start(true);
    let (code, reason) = cluster.members[0].await_exit().await;
    assert_eq!(code, Some(2), "{reason}");
    assert!(cluster.logs().contains("admin.token_file"), "{}", cluster.logs());
    std::fs::write(&token, "the word of the day, renewed now and then".replace(' ', "-")).expect("written");
    cluster.bootstrap().await;

    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    let wrong = cluster.directory.path().join("wrong");
    std::fs::write(&wrong, "not-the-word-of-the-day").expect("written");
    let file = |path: &std::path::Path| path.to_str().expect("a plain path").to_owned();
    let (token, wrong) = (file(&token), file(&wrong));
    // Reads need no token.
    let shown = run_synod(&["quorum", "show", "--endpoints", &endpoint]);
    assert!(shown.status.success(), "{}", output_text(&shown));
    let shown = run_synod(&["status", "--endpoints", &endpoint, "--token-file", &token]);
    assert!(shown.status.success(), "{}", output_text(&shown));
    let drain = ["drain", "--endpoints", &endpoint, "--linger", "0s"];
    let demote = [
        "quorum",
        "apply",
        "--system",
        "counts 1/1",
        "--endpoints",
        &endpoint,
        "--accept-risk",
        "one-disk",
    ];
    for change in [&drain[..], &demote[..]] {
        for more in [&[][..], &["--token-file", &wrong]] {
            let refused = run_synod(&[change, more].concat());
            assert_eq!(refused.status.code(), Some(1), "{}", output_text(&refused));
            assert!(
                output_text(&refused).contains("only with its admin token"),
                "{}",
                output_text(&refused)
            );
        }
    }
    let unread = run_synod(&[&drain[..], &["--token-file", "/nowhere/token"]].concat());
    assert!(
        output_text(&unread).contains("/nowhere/token cannot be read"),
        "{}",
        output_text(&unread)
    );
    let changed = run_synod(&[&demote[..], &["--token-file", &token]].concat());
    assert!(changed.status.success(), "{}", output_text(&changed));
    // The only node remains the leader, so the command reports that no other node could take over. The node is drained
    // nevertheless.
    let drained = run_synod(&[&drain[..], &["--token-file", &token]].concat());
    assert!(
        output_text(&drained).contains("no other node could take over"),
        "{}",
        output_text(&drained)
    );
    let status = cluster.members[0].status().await.expect("it answers");
    assert!(status.draining);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_of_a_token_with_which_the_node_cannot_request_a_permit() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[admin]\ntoken_file = \"token\"\n");
    let [accepted, sent] = ["token", "sent"].map(|name| cluster.directory.path().join(name));
    let write = |file: &std::path::Path, text: &str| std::fs::write(file, text).expect("written");
    let assert_warning = async |cluster: &Cluster, expected: Option<&str>| {
        let text = run_ok(cluster, &["status"]).await;
        let warning = text
            .lines()
            .find(|line| line.contains("n1 would stop without a maintenance permit"));
        assert_eq!(warning.is_some(), expected.is_some(), "{text}");
        assert!(
            warning.unwrap_or_default().contains(expected.unwrap_or_default()),
            "{text}"
        );
    };
    write(&accepted, "token-of-the-backups backup\ntoken-of-the-admin");
    cluster.bootstrap().await;
    assert_warning(&cluster, Some("has the role backup")).await;
    write(&accepted, "short");
    assert_warning(&cluster, Some("malformed")).await;
    write(&accepted, "token-of-the-admin");
    assert_warning(&cluster, None).await;

    write(&sent, "token-of-another-cluster");
    cluster.members[0].stop();
    cluster.members[0].environment = vec![("SYNOD_CLI_TOKEN_FILE".to_owned(), sent.display().to_string())];
    cluster.members[0].start(false);
    cluster.leader().await;
    assert_warning(&cluster, Some("is wrong")).await;
    let create = words("token create drain --role maintainer --token-file token");
    write(&sent, &run_ok(&cluster, &create).await);
    assert_warning(&cluster, None).await;
    run_ok(&cluster, &words("token revoke drain --token-file token")).await;
    assert_warning(&cluster, Some("revoked")).await;
}
