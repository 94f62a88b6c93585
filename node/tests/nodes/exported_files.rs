//! Applies the files of `synod quorum show --export` after the cluster has changed.

use std::fs;

use crate::support::Cluster;
use crate::support::admin::{run_failing, run_ok, words};

const APPLY: &str = "quorum apply cluster.toml --wait 60s";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exported_file_is_edited_repeatedly_but_undoes_no_other_change() {
    let mut cluster = Cluster::start(3, "majority").await;
    let address = cluster.add_joining_node(4);
    cluster.members.pop();
    let path = cluster.directory.path().join("cluster.toml");
    let read = || fs::read_to_string(&path).expect("read");
    let write = |text: &str| fs::write(&path, text).expect("written");
    let exported = run_ok(&cluster, &words("quorum show --export")).await;

    // The file adds a learner, is applied twice, and then removes the learner again.
    let table = format!(
        "[[member]]\nnode = 4\nname = \"n4\"\nregion = \"region-4\"\naddress = \"{address}\"\nrole = \"learner\"\n"
    );
    write(&format!("{exported}{table}"));
    run_ok(&cluster, &words(APPLY)).await;
    let with_learner = read();
    let again = run_ok(&cluster, &words(APPLY)).await;
    assert!(again.contains("is that configuration already"), "{again}");
    assert_eq!(read(), with_learner);

    // Neither the first export nor one of 0.6.0 knows the learner.
    let values = Vec::from_iter(exported.lines().filter(|line| !line.starts_with('#'))).join("\n");
    let legacy = format!("# The configuration of epoch 1. Edit it, and run: synod quorum apply FILE\n{values}");
    for (text, reason) in [(&exported, "n4 has joined"), (&legacy, "n4 may have joined")] {
        write(text);
        let complaint = run_failing(&cluster, &words(APPLY)).await;
        assert!(complaint.contains(reason), "{complaint}");
        assert_eq!(&read(), text);
    }
    write(&fs::read_to_string(cluster.members[0].settings()).expect("the node's settings"));
    let complaint = run_failing(&cluster, &words(APPLY)).await;
    assert!(
        complaint.contains("settings file") && complaint.contains("would remove n4"),
        "{complaint}"
    );
    write(&values);
    run_ok(&cluster, &words("quorum apply cluster.toml --dry-run")).await;

    write(&with_learner.replace(&table, ""));
    run_ok(&cluster, &words(APPLY)).await;
    let members = run_ok(&cluster, &words("quorum show --export")).await;
    assert!(!members.contains("\"n4\""), "{members}");

    // The file that added the learner is now outdated itself.
    write(&with_learner);
    let complaint = run_failing(&cluster, &words(APPLY)).await;
    assert!(complaint.contains("n4 was removed"), "{complaint}");
    run_ok(&cluster, &words(&format!("{APPLY} --overwrite"))).await;
    let members = run_ok(&cluster, &words("quorum show --export")).await;
    assert!(members.contains("\"n4\""), "{members}");
}
