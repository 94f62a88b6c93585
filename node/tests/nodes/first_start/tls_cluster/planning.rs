//! `synod quorum plan` for a running cluster.

use super::*;

#[test]
fn one_endpoint_is_enough_to_plan_for_three_regions() {
    let host = private_host();
    let shop = Shop::init(&format!("--tls --base-port 9160 --node {host},us --node {host},ap"), 1);
    let _processes = [0, 1, 2].map(|index| shop.start(index, ""));
    (0..3).for_each(|index| shop.await_voters(index, 3));

    // The first node does not measure the round trip between the other two regions.
    let plan = until("all round trips are measured", || {
        let output = crate::support::synod_command()
            .args(["quorum", "plan", "-o", "json", "--cacert", "shop/ca/ca.pem"])
            .args(["--endpoints", shop.field(0, "admin_endpoint")])
            .current_dir(shop.dir.path())
            .output()
            .expect("the binary runs");
        output.status.success().then_some(output.stdout)
    });

    let plan: Value = serde_json::from_slice(&plan).expect("JSON");
    assert_eq!(plan["wish"]["regions"], json!(["us", "ap", "eu"]));
    assert!(plan["wish"]["round_trips"][1][2].as_u64() > Some(0), "{plan}");
}
