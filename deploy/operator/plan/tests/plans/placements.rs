//! `SynodKeyspace`s with regions, as the operators inside and outside those regions see them.

use plan::keyspace::{KeyspaceContext, KeyspaceListing, KeyspaceSummary, Owners, Resource, Step, plan};
use plan::{BackupState, ClusterState, PlacementState, Reason, StatusNote, health};
use quorum::goal::Survive;
use serde_json::{Value, json};

use crate::cases::Case;
use crate::{REGIONS, configuration, log, node, set_goal, synod};

const BUCKET: &str = "s3://backups-eu/synod";

/// Nine nodes, and the keyspace `orders` once it exists.
#[derive(Default)]
struct Cluster {
    listed: Option<KeyspaceListing>,
    owners: Owners,
}

fn resource(mut spec: Value) -> Resource {
    spec["home"] = spec.get("home").cloned().unwrap_or(json!("eu"));
    Resource {
        namespace: "shop".to_owned(),
        name: "orders".to_owned(),
        spec: serde_json::from_value(spec).expect("a spec"),
        deleting: false,
        has_finalizer: false,
    }
}

fn in_eu() -> Resource {
    resource(json!({ "regions": ["eu"], "backup": "none" }))
}

impl Cluster {
    /// Returns a cluster in which the operator of `region` has created the keyspace, and the move has finished.
    fn with(region: &str, resource: &Resource) -> Cluster {
        let mut cluster = Cluster::default();
        assert_eq!(cluster.next(region, resource), Ok(Some(Step::Create)));
        cluster.listed = Some(KeyspaceListing {
            name: resource.name.clone(),
            leader: Some(node(1, 0)),
            quorum_system: "majority".to_owned(),
            ..KeyspaceListing::default()
        });
        cluster.place(resource);
        cluster.finish_move();
        assert_eq!(cluster.next(region, resource), Ok(None));
        cluster
    }

    fn listed(&mut self) -> &mut KeyspaceListing {
        self.listed.as_mut().expect("the keyspace exists")
    }

    fn placement(&mut self) -> &mut PlacementState {
        self.listed().placement.as_mut().expect("the keyspace has a placement")
    }

    /// Starts the move to the resource's placement.
    fn place(&mut self, resource: &Resource) {
        self.listed().home.clone_from(&resource.spec.home);
        self.listed().placement = resource.spec.placement().map(|wanted| PlacementState {
            regions: wanted.regions,
            backup: wanted.backup.unwrap_or("cluster".to_owned()),
            ..PlacementState::default()
        });
    }

    fn finish_move(&mut self) {
        let listed = self.listed();
        let mut regions = REGIONS.map(str::to_owned).to_vec();
        if let Some(placement) = &mut listed.placement {
            placement.met = true;
            regions.retain(|region| placement.regions.is_empty() || placement.regions.contains(region));
        }
        let pods = |region: &String| [0, 1, 2].map(|index| format!("{region}-{index}"));
        listed.members = regions.iter().flat_map(pods).collect();
    }

    /// Calls `read` with what the operator of a region observes.
    fn seen_from<T>(&self, region: &str, read: impl Fn(KeyspaceContext<'_>) -> T) -> T {
        let mut synod: ClusterState = synod([3, 3, 3], "majority");
        let mut listed = self.listed.clone();
        if let Some(listed) = &mut listed {
            let has_replica = |region: &str| listed.members.iter().any(|name| name.starts_with(region));
            let nodes = REGIONS.map(|region| 3 * u32::from(has_replica(region)));
            let mut replica = log(&listed.name, configuration(nodes, &listed.quorum_system));
            replica.goal.clone_from(&listed.goal);
            listed.remote = !has_replica(region);
            synod.others.extend((!listed.remote).then_some(replica));
        }
        read(KeyspaceContext {
            region,
            namespace: "synod",
            backup_urls: &[format!("{BUCKET}/")],
            synod: &synod,
            listed: listed.as_slice(),
            owners: &self.owners,
        })
    }

    /// Returns the next step that changes the keyspace, after those that record the request.
    fn next(&mut self, region: &str, resource: &Resource) -> Result<Option<Step>, StatusNote> {
        for _ in 0..5 {
            match self.seen_from(region, |context| plan(resource, context))? {
                Some(Step::Record(owners)) => self.owners = owners,
                step => return Ok(step),
            }
        }
        panic!("the record of {resource:?} does not settle");
    }

    #[track_caller]
    fn assert_waits(&mut self, region: &str, resource: &Resource, reason: Reason, words: &str) {
        let note = self.next(region, resource).expect_err("no step is possible");
        assert!(note.reason == reason && note.message.contains(words), "{note:?}");
    }

    fn summary(&self, region: &str, resource: &Resource) -> KeyspaceSummary {
        let summary = self.seen_from(region, |context| context.summary(resource));
        summary.expect("the keyspace is open")
    }

    fn set_goal(&mut self, resource: &Resource) {
        let mut replica = log("orders", configuration([1, 1, 1], "majority"));
        set_goal(&mut replica, &resource.spec.goal().expect("a goal"));
        self.listed().goal = replica.goal;
    }
}

fn place_step(resource: &Resource) -> Result<Option<Step>, StatusNote> {
    Ok(resource.spec.placement().map(Step::Place))
}

#[test]
fn a_keyspace_in_other_regions_is_ready_and_reconciled_but_not_local() {
    let mut cluster = Cluster::with("us", &in_eu());
    assert_eq!(cluster.next("eu", &in_eu()), Ok(None));
    let (inside, outside) = (cluster.summary("eu", &in_eu()), cluster.summary("us", &in_eu()));
    assert!(inside.is_local && inside.ready.holds, "{inside:?}");
    assert!(!outside.is_local && outside.ready.holds, "{outside:?}");
    assert_eq!(outside.ready.reason, "PlacedElsewhere");
    assert_eq!((outside.leader, outside.system), (inside.leader, inside.system));

    cluster.listed().leader_lacks_quorum = true;
    assert_eq!(cluster.summary("us", &in_eu()).ready.reason, "NoLeader");
    cluster.listed().unserved = Some("no replica responds".to_owned());
    assert!(!cluster.summary("us", &in_eu()).ready.holds);
    cluster.assert_waits("us", &in_eu(), Reason::WaitsForSynod, "no replica responds");

    let mut foreign = in_eu();
    foreign.namespace = "other".to_owned();
    assert!(cluster.seen_from("us", |context| context.summary(&foreign).is_none()));
}

#[test]
fn a_move_starts_when_the_regions_agree_and_its_progress_is_reported() {
    let everywhere = resource(json!({}));
    let mut cluster = Cluster::with("eu", &everywhere);
    assert_eq!(cluster.next("us", &everywhere), Ok(None));
    assert_eq!(cluster.listed().placed(None), None);
    cluster.assert_waits("eu", &in_eu(), Reason::WaitsForRegion, "the resource in us");
    assert_eq!(cluster.next("us", &in_eu()), place_step(&in_eu()));

    let placed = |cluster: &mut Cluster| {
        let condition = cluster.listed().placed(in_eu().spec.placement().as_ref());
        condition.map(|placed| (placed.holds, placed.reason))
    };
    assert_eq!(placed(&mut cluster), Some((false, "NotApplied".to_owned())));
    cluster.place(&in_eu());
    cluster.listed().following = Some("us-0 leaves".to_owned());
    cluster.assert_waits("us", &in_eu(), Reason::Reconfiguring, "moving to eu: us-0 leaves");
    assert_eq!(placed(&mut cluster), Some((false, "Moving".to_owned())));
    cluster.listed().blocked = true;
    cluster.assert_waits("eu", &in_eu(), Reason::NeedsDecision, "is blocked: us-0 leaves");
    assert_eq!(placed(&mut cluster), Some((false, "Blocked".to_owned())));

    (cluster.listed().following, cluster.listed().blocked) = (None, false);
    cluster.finish_move();
    cluster.placement().unerased.push("ap-2".to_owned());
    // A node may be down for long, so its copy does not keep the resource from being reconciled.
    assert_eq!(cluster.next("us", &in_eu()), Ok(None));
    assert_eq!(placed(&mut cluster), Some((false, "UnerasedCopies".to_owned())));
    cluster.placement().unerased.clear();
    assert_eq!(placed(&mut cluster), Some((true, "Met".to_owned())));
}

#[test]
fn a_placement_outlives_its_fields_and_a_manual_change_is_not_undone() {
    let mut cluster = Cluster::with("eu", &in_eu());
    assert_eq!(cluster.next("eu", &resource(json!({}))), Ok(None));
    let elsewhere = resource(json!({ "home": "us" }));
    cluster.assert_waits(
        "eu",
        &elsewhere,
        Reason::NeedsDecision,
        "outside the keyspace's regions",
    );
    assert_eq!(cluster.next("eu", &in_eu()), Ok(None));

    let in_us = resource(json!({ "home": "us", "regions": ["us"], "backup": "none" }));
    cluster.place(&in_us);
    cluster.finish_move();
    let remedy = "synod keyspace place orders --regions=eu --backup=none --home=eu";
    cluster.assert_waits("eu", &in_eu(), Reason::NeedsDecision, remedy);
    assert_eq!(cluster.next("eu", &in_us), Ok(None));
    let all_nodes = resource(json!({ "allNodes": true }));
    assert_eq!(cluster.next("eu", &all_nodes), place_step(&all_nodes));
    assert_eq!(all_nodes.spec.placement().unwrap().options(), ["--all-nodes"]);
}

#[test]
fn a_tenant_may_choose_only_a_listed_backup_url() {
    let mut cluster = Cluster::with("eu", &in_eu());
    let listed = resource(json!({ "regions": ["eu"], "backup": BUCKET }));
    assert_eq!(cluster.next("eu", &listed), place_step(&listed));
    let options = listed.spec.placement().unwrap().options();
    assert_eq!(options, ["--regions=eu".to_owned(), format!("--backup-url={BUCKET}")]);

    let mut unlisted = resource(json!({ "regions": ["eu"], "backup": format!("{BUCKET}/other") }));
    for cluster in [&mut cluster, &mut Cluster::default()] {
        cluster.assert_waits("eu", &unlisted, Reason::NeedsDecision, "add it to backupUrls");
    }
    unlisted.namespace = "synod".to_owned();
    assert_eq!(Cluster::default().next("eu", &unlisted), Ok(Some(Step::Create)));
}

#[test]
fn regions_that_cannot_provide_the_request_change_nothing() {
    for (spec, words) in [
        (json!({ "regions": ["eu", "mars"] }), "no member in mars"),
        (json!({ "regions": ["us"] }), "outside the keyspace's regions"),
        (json!({ "regions": ["eu"], "system": "counts 5/5" }), "3 members"),
        (json!({ "regions": ["eu"], "survive": "region" }), "cannot be met"),
    ] {
        for mut cluster in [Cluster::default(), Cluster::with("eu", &resource(json!({})))] {
            cluster.assert_waits("eu", &resource(spec.clone()), Reason::NeedsDecision, words);
        }
    }
}

#[test]
fn a_goal_is_set_after_a_move_to_more_regions_and_blocks_a_move_to_too_few() {
    let mut cluster = Cluster::with("us", &in_eu());
    let mut wide = resource(json!({ "regions": REGIONS, "backup": "cluster" }));
    wide.spec.survive = Some(Survive::Region);
    assert_eq!(cluster.next("us", &wide), place_step(&wide));
    cluster.place(&wide);
    cluster.assert_waits("us", &wide, Reason::Reconfiguring, "moving to ap, eu, us");
    cluster.finish_move();
    assert_eq!(cluster.next("us", &wide), Ok(wide.spec.goal().map(Step::SetGoal)));
    cluster.set_goal(&wide);
    assert_eq!(cluster.next("us", &wide), Ok(None));
    cluster.assert_waits(
        "us",
        &in_eu(),
        Reason::NeedsDecision,
        "synod keyspace goal orders --none",
    );
}

#[test]
fn only_a_region_with_a_replica_changes_the_quorum_system() {
    let (mut cluster, mut resource) = (Cluster::with("us", &in_eu()), in_eu());
    resource.spec.system = Some("counts 3/1".to_owned());
    cluster.assert_waits("us", &resource, Reason::WaitsForRegion, "apply this resource there too");
    assert_eq!(cluster.next("eu", &resource), Ok(Some(Step::Reconfigure)));
    cluster.listed().quorum_system = "counts 3/1".to_owned();
    assert_eq!(cluster.next("us", &resource), Ok(None));
}

#[test]
fn a_region_that_a_placement_needs_is_not_removed_and_restarts_go_on() {
    let mut case = Case::new();
    case.synod
        .placements
        .insert("orders".to_owned(), ["ap".to_owned()].into());
    assert!(case.plan().notes.is_empty());
    case.request([0, 3, 3], "majority");
    case.record_in_all_regions();
    case.outdate();
    let plan = case.plan();
    assert!(plan.notes[0].message.starts_with("orders is placed in ap"), "{plan:?}");
    let Some(plan::Step::Record(shared_state)) = plan.steps.last() else {
        panic!("{plan:?} takes no lock");
    };
    case.shared_state = shared_state.clone();
    assert_eq!(case.plan().steps, [plan::Step::Restart(0)]);
}

#[test]
fn the_archive_of_a_placed_keyspace_is_reported_without_one_of_the_cluster() {
    let mut synod = synod([1, 1, 1], "majority");
    synod.others.push(log("orders", configuration([0, 1, 0], "majority")));
    assert_eq!(health::continuous_backup(&synod), None);
    synod.others[0].backup = Some(BackupState::default());
    assert_eq!(health::continuous_backup(&synod).unwrap().reason, "Starting");
}
