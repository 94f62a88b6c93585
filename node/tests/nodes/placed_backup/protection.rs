//! H18: a copy in another cluster gets the last placement of its original, or the restore is refused.

use std::fs;

use serde_json::json;

use super::{ACCEPT, Node, directories};
use crate::keyspaces::put_with_retry;
use crate::support::admin::{run_failing, words};
use crate::support::put;

/// Together with their keys, these values exceed what `synod backup list` replays.
const VALUES: u64 = 64;
const VALUE_BYTES: usize = 1 << 20;

/// Returns a value that cannot be compressed.
fn noise(seed: u64) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    let states = std::iter::successors(Some(seed), next);
    states.map(|state| state.to_be_bytes()[0]).take(VALUE_BYTES).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_placement_is_read_from_a_large_archive_and_never_guessed() {
    let mut old = Node::start(true).await;
    for name in ["orders", "purged"] {
        old.run(&format!("keyspace create {name} --home region-1")).await;
    }
    old.run("backup verify").await;
    // These placements end the archives, so only `default` has them.
    for name in ["orders", "purged"] {
        old.run(&format!(
            "keyspace place {name} --regions region-1 --backup none {ACCEPT}"
        ))
        .await;
    }
    old.run("keyspace delete purged").await;
    old.run("keyspace purge purged").await;
    let mut revision = 0;
    for number in 0..VALUES {
        let mut request = put(&number.to_string(), "");
        request.value = noise(number).into();
        revision = put_with_retry(&old.cluster, old.cluster.members[0].clients, request).await;
    }
    old.await_archived("default", "cluster", revision).await;
    old.cluster.members[0].stop();

    let (new, url) = (Node::start(true).await, old.url("cluster"));
    let restore = |name, copy| format!("backup restore {name} --url {url} --revision 1 --keyspace {copy} {ACCEPT}");
    for name in ["orders", "purged"] {
        new.run(&restore(name, name)).await;
        assert_eq!(new.placement(name).await, json!([["region-1"], "none"]), "{name}");
    }

    let assert_refused = async |reason| {
        let text = run_failing(&new.cluster, &words(&restore("orders", "copy"))).await;
        assert!(text.contains(reason) && text.contains("--all-nodes"), "{text}");
    };
    let default = directories(&old.archives.path().join("cluster"), "default").remove(0);
    for base in fs::read_dir(default.join("bases")).expect("a directory") {
        fs::write(base.expect("an entry").path(), "").expect("truncated");
    }
    assert_refused("the archive of default cannot be read").await;
    fs::remove_dir_all(default).expect("removed");
    assert_refused("the archive of default is missing").await;
    new.run(&format!(
        "{} --regions region-1 --backup none",
        restore("orders", "copy")
    ))
    .await;
    assert_eq!(new.placement("copy").await, json!([["region-1"], "none"]));
}
