//! `SynodKeyspace`s in several regions and namespaces.

use control::system_chooser::SystemChooser;
use plan::keyspace::{KeyspaceContext, KeyspaceListing, Owners, Resource, SecretSpec, Spec, Step, WhenDeleted, plan};
use plan::{ClusterState, Reason, StatusNote};
use quorum::goal::Survive;

use crate::recoveries::recovery;
use crate::{configuration, log, set_goal, synod};

struct Cluster {
    synod: ClusterState,
    listed: Vec<KeyspaceListing>,
    owners: Owners,
}

fn resource(namespace: &str, when_deleted: WhenDeleted) -> Resource {
    Resource {
        namespace: namespace.to_owned(),
        name: "orders".to_owned(),
        spec: Spec {
            home: "eu".to_owned(),
            when_deleted,
            ..Spec::default()
        },
        deleting: false,
        has_finalizer: false,
    }
}

impl Cluster {
    fn new() -> Cluster {
        Cluster {
            synod: synod([2, 2, 2], "majority"),
            listed: Vec::new(),
            owners: Owners::new(),
        }
    }

    fn store<'a>(&'a self, region: &'a str) -> KeyspaceContext<'a> {
        KeyspaceContext {
            region,
            namespace: "synod",
            backup_urls: &[],
            synod: &self.synod,
            listed: &self.listed,
            owners: &self.owners,
        }
    }

    fn create(&mut self, home: &str) {
        let (name, home) = ("orders".to_owned(), home.to_owned());
        self.synod.others.push(log(&name, configuration([2, 2, 2], "majority")));
        self.listed.push(KeyspaceListing {
            name,
            home,
            ..KeyspaceListing::default()
        });
    }

    /// Executes one step, and returns whether there was one.
    fn step(&mut self, region: &str, resource: &mut Resource) -> Result<bool, StatusNote> {
        match plan(resource, self.store(region))? {
            None => return Ok(false),
            Some(Step::SetFinalizer(has_finalizer)) => resource.has_finalizer = has_finalizer,
            Some(Step::Record(owners)) => self.owners = owners,
            Some(Step::Create) => self.create(&resource.spec.home),
            Some(Step::Move) => self.listed[0].home.clone_from(&resource.spec.home),
            Some(Step::Reconfigure) => {
                self.synod.others[0].newest = configuration([2, 2, 2], resource.spec.system.as_ref().expect("one"))
            }
            Some(Step::SetGoal(goal)) => set_goal(&mut self.synod.others[0], &goal),
            Some(Step::Place(placement)) => panic!("no resource here requests {placement:?}"),
            Some(Step::LimitSize(limit)) => self.listed[0].size_limit = Some(limit.0).filter(|bytes| *bytes > 0),
            Some(Step::Delete) => self.listed[0].deleted = Some(1),
        }
        Ok(true)
    }

    fn settle(&mut self, region: &str, resource: &mut Resource) -> Result<(), StatusNote> {
        for _ in 0..10 {
            if !self.step(region, resource)? {
                return Ok(());
            }
        }
        panic!("{resource:?} does not settle");
    }

    fn rejection(&mut self, region: &str, resource: &mut Resource) -> String {
        self.settle(region, resource).expect_err("a rejection").message
    }
}

#[test]
fn where_default_requires_a_login_a_new_keyspace_needs_a_secret_or_a_waiver() {
    let (mut cluster, mut here) = (Cluster::new(), resource("synod", WhenDeleted::Keep));
    cluster.listed.push(KeyspaceListing {
        name: "default".to_owned(),
        auth_enabled: true,
        ..KeyspaceListing::default()
    });
    assert!(cluster.rejection("eu", &mut here).contains("noAuth"));
    for (secret, no_auth) in [(Some(SecretSpec::default()), false), (None, true)] {
        (here.spec.secret, here.spec.no_auth) = (secret, no_auth);
        assert_eq!(plan(&here, cluster.store("eu")), Ok(Some(Step::Create)));
    }
}

#[test]
fn an_interrupted_creation_with_a_password_is_finished_but_a_restore_is_left_alone() {
    let (mut cluster, mut here) = (Cluster::new(), resource("synod", WhenDeleted::Keep));
    here.spec.secret = Some(SecretSpec::default());
    assert_eq!(cluster.step("eu", &mut here), Ok(true));
    assert_eq!(cluster.step("eu", &mut here), Ok(true));
    cluster.listed[0].restoring = true;
    assert_eq!(plan(&here, cluster.store("eu")), Ok(Some(Step::Create)));
    assert_eq!(cluster.step("us", &mut here), Ok(true));
    assert_eq!(plan(&here, cluster.store("us")), Ok(Some(Step::Create)));
    cluster.listed[0].restoring = false;
    cluster.settle("eu", &mut here).unwrap();

    // An administrator purges and restores the keyspace.
    cluster.listed[0].restoring = true;
    assert!(cluster.rejection("eu", &mut here).contains("restored"));
    // A resource adopts a keyspace that is being restored.
    cluster.owners.clear();
    assert!(cluster.rejection("eu", &mut here).contains("restored"));
    assert_eq!(cluster.listed.len(), 1);
}

#[test]
fn regions_make_one_keyspace_and_change_it_only_when_they_agree() {
    let (mut cluster, mut here) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    let mut there = here.clone();
    cluster.settle("eu", &mut here).unwrap();
    cluster.settle("us", &mut there).unwrap();
    (here.spec.home, here.spec.system) = ("us".to_owned(), Some("counts 5/2".to_owned()));
    assert_eq!(
        cluster.settle("eu", &mut here).unwrap_err().reason,
        Reason::WaitsForRegion
    );
    assert_eq!((cluster.listed.len(), cluster.listed[0].home.as_str()), (1, "eu"));
    cluster.settle("us", &mut here).unwrap();
    assert_eq!(
        (
            cluster.listed[0].home.as_str(),
            cluster.synod.others[0].newest.spec().to_string().as_str()
        ),
        ("us", "counts 5/2")
    );
}

#[test]
fn a_system_that_the_nodes_have_derived_for_other_voters_is_kept() {
    // The new voter eu-2 takes the place of ap-1.
    let grid = "grid 3x2 columns/rows";
    let before = configuration([2, 2, 2], grid);
    let members = configuration([1, 3, 2], "majority").members().to_vec();
    let exchanged = SystemChooser::default().with_members(&before, members).unwrap();
    assert_ne!(exchanged.spec(), before.spec());

    for (system, derived) in [
        ("counts 4/3", configuration([1, 1, 1], "majority")),
        ("counts 4/3", configuration([2, 2, 1], "counts 3/3")),
        ("counts 4/3", configuration([3, 2, 2], "counts 5/3")),
        (grid, exchanged),
    ] {
        let (mut cluster, mut resource) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
        resource.spec.system = Some(system.to_owned());
        cluster.settle("eu", &mut resource).unwrap();

        cluster.synod.default.newest = derived.clone();
        assert_eq!(
            plan(&resource, cluster.store("eu")),
            Ok(None),
            "before the keyspace follows"
        );
        cluster.synod.others[0].newest = derived.clone();
        cluster.owners = serde_json::from_value(serde_json::to_value(&cluster.owners).unwrap()).unwrap();
        assert_eq!(plan(&resource, cluster.store("eu")), Ok(None), "{}", derived.spec());

        // The same voters get the same system again.
        let mut restored = Cluster::new();
        restored.create("eu");
        restored.owners = cluster.owners.clone();
        assert_eq!(plan(&resource, restored.store("eu")), Ok(Some(Step::Reconfigure)));

        resource.spec.system = Some(format!("counts {0}/{0}", derived.members().len()));
        assert_eq!(cluster.step("eu", &mut resource), Ok(true));
        assert_eq!(plan(&resource, cluster.store("eu")), Ok(Some(Step::Reconfigure)));
    }
}

#[test]
fn only_the_owner_of_a_keyspace_that_is_served_here_gets_credentials() {
    let (mut cluster, mut owner) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    assert!(!cluster.store("eu").may_write_secret(&owner));
    cluster.settle("eu", &mut owner).unwrap();
    assert!(cluster.store("eu").may_write_secret(&owner));
    assert!(
        !cluster
            .store("eu")
            .may_write_secret(&resource("other", WhenDeleted::Keep))
    );
    cluster.listed[0].restoring = true;
    assert!(!cluster.store("eu").may_write_secret(&owner));
    (cluster.listed[0].restoring, cluster.listed[0].remote) = (false, true);
    cluster.synod.others.clear();
    assert!(!cluster.store("eu").may_write_secret(&owner));
}

#[test]
fn a_keyspace_is_deleted_with_its_last_resource_in_whatever_order_the_regions_act() {
    for order in 0..64 {
        let mut cluster = Cluster::new();
        let mut resources = ["ap", "eu", "us"].map(|region| (region, resource("shop", WhenDeleted::Delete)));
        for (region, resource) in &mut resources {
            cluster.settle(region, resource).unwrap();
            resource.deleting = true;
        }
        cluster.settle("ap", &mut resources[0].1).unwrap();
        assert!(!resources[0].1.has_finalizer && cluster.listed[0].deleted.is_none());
        for turn in (0..6).map(|bit| order >> bit & 1).chain([0, 0, 0, 1, 1, 1]) {
            let (region, resource) = &mut resources[1 + turn];
            cluster.step(region, resource).unwrap();
        }
        assert!(
            resources.iter().all(|(_, resource)| !resource.has_finalizer) && cluster.listed[0].deleted.is_some(),
            "{order}"
        );
    }
}

#[test]
fn a_tenant_cannot_claim_a_foreign_or_manually_created_keyspace() {
    let (mut kept, mut by_hand) = (Cluster::new(), Cluster::new());
    kept.settle("eu", &mut resource("shop", WhenDeleted::Keep)).unwrap();
    kept.owners = kept.store("eu").pruned_owners(&[]);
    by_hand.create("us");
    for (mut cluster, rightful) in [(kept, "shop"), (by_hand, "synod")] {
        let mut other = resource("other", WhenDeleted::Delete);
        assert!(cluster.rejection("eu", &mut other).contains("choose another name"));
        other.deleting = true;
        cluster.settle("eu", &mut other).unwrap();
        assert!(!other.has_finalizer && cluster.listed[0].deleted.is_none());
        cluster
            .settle("eu", &mut resource(rightful, WhenDeleted::Keep))
            .unwrap();
        assert_eq!((cluster.listed.len(), cluster.listed[0].home.as_str()), (1, "eu"));
    }
}

#[test]
fn a_manually_deleted_keyspace_is_recreated_only_for_a_new_resource() {
    let (mut cluster, mut resource) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    cluster.settle("eu", &mut resource).unwrap();
    cluster.listed[0].deleted = Some(1);
    assert!(
        cluster
            .rejection("eu", &mut resource)
            .ends_with("synod keyspace undelete orders")
    );
    cluster.listed.clear();
    cluster.owners = cluster.store("eu").pruned_owners(std::slice::from_ref(&resource));
    assert!(
        cluster
            .rejection("eu", &mut resource)
            .starts_with("the keyspace was purged")
    );
    cluster.owners = cluster.store("eu").pruned_owners(&[]);
    assert!(cluster.owners.is_empty());
    cluster.settle("eu", &mut resource).unwrap();
    assert_eq!(cluster.listed.len(), 1);
}

#[test]
fn a_home_or_a_system_that_does_not_fit_creates_nothing() {
    for (home, system, words) in [
        ("mars", "majority", "choose another home"),
        ("eu", "counts 2/2", "Choose a system that fits"),
    ] {
        let (mut cluster, mut resource) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
        (resource.spec.home, resource.spec.system) = (home.to_owned(), Some(system.to_owned()));
        assert!(
            cluster.rejection("eu", &mut resource).contains(words) && cluster.listed.is_empty(),
            "{words}"
        );
    }
}

#[test]
fn a_goal_is_set_when_the_regions_agree_and_a_manual_change_is_not_undone() {
    let (mut cluster, mut here) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    let mut there = here.clone();
    cluster.settle("us", &mut there).unwrap();
    (here.spec.survive, here.spec.adapt) = (Some(Survive::Region), true);
    assert!(cluster.rejection("eu", &mut here).contains("the resource in us"));
    assert_eq!(cluster.synod.others[0].goal, None);
    cluster.settle("us", &mut here).unwrap();
    let described = |cluster: &Cluster| cluster.synod.others[0].describe_goal().expect("a goal");
    assert_eq!(described(&cluster), "survive a region, adapting");

    cluster.synod.others[0].goal.as_mut().expect("a goal").adapt = false;
    for region in ["eu", "us"] {
        let remedy = "synod keyspace goal orders --survive=region --adapt";
        assert!(cluster.rejection(region, &mut here).ends_with(remedy));
    }
    assert_eq!(described(&cluster), "survive a region");

    // The resource follows the manual change, and then reverts it.
    for adapt in [false, true] {
        here.spec.adapt = adapt;
        cluster.rejection("eu", &mut here);
        cluster.settle("us", &mut here).unwrap();
    }
    assert_eq!(described(&cluster), "survive a region, adapting");
}

#[test]
fn a_goal_outlives_its_field_and_is_not_ended_by_a_system() {
    let (mut cluster, mut resource) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    resource.spec.survive = Some(Survive::Zone);
    assert!(cluster.rejection("eu", &mut resource).contains("--zone ZONE") && cluster.listed.is_empty());
    resource.spec.survive = Some(Survive::Region);
    cluster.settle("eu", &mut resource).unwrap();
    resource.spec.survive = None;
    cluster.settle("eu", &mut resource).unwrap();
    resource.spec.system = Some("counts 5/2".to_owned());
    assert!(
        cluster
            .rejection("eu", &mut resource)
            .ends_with("synod keyspace goal orders --none")
    );
    assert_eq!(cluster.synod.others[0].newest.spec().to_string(), "majority");
    cluster.synod.others[0].goal = None;
    cluster.settle("eu", &mut resource).unwrap();
    assert_eq!(cluster.synod.others[0].newest.spec().to_string(), "counts 5/2");
}

#[test]
fn a_size_limit_is_set_when_the_regions_agree_and_a_manual_change_is_kept() {
    let (mut cluster, mut here) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    let parse = |text: &str| {
        serde_json::from_value::<Spec>(serde_json::json!({ "sizeLimit": text })).map(|spec| spec.size_limit)
    };
    assert!(parse("2GB").is_err() && parse("99999999999999Gi").is_err());
    here.spec.size_limit = parse("2Gi").unwrap();
    cluster.settle("eu", &mut here).unwrap();
    cluster.settle("us", &mut here).unwrap();
    assert_eq!(cluster.listed[0].size_limit, Some(2 << 30));

    cluster.listed[0].size_limit = Some(1);
    assert!(cluster.rejection("eu", &mut here).contains("changed manually"));
    for (wanted, expected) in [(None, Some(1)), (Some("5Mi"), Some(5 << 20)), (Some("none"), None)] {
        here.spec.size_limit = wanted.and_then(|text| parse(text).unwrap());
        assert!(cluster.rejection("eu", &mut here).contains("the resource in us"));
        cluster.settle("us", &mut here).unwrap();
        assert_eq!(cluster.listed[0].size_limit, expected);
    }
}

#[test]
fn a_recovery_pauses_creation_and_changes_but_not_size_limits() {
    let (mut cluster, mut orders) = (Cluster::new(), resource("shop", WhenDeleted::Keep));
    let changes: [fn(&mut Spec); 4] = [
        |_| {},
        |spec| spec.home = "us".to_owned(),
        |spec| spec.system = Some("counts 5/2".to_owned()),
        |spec| (spec.system, spec.survive) = (None, Some(Survive::Region)),
    ];
    for change in changes {
        change(&mut orders.spec);
        cluster.synod.recovery = Some(recovery(true));
        assert!(cluster.rejection("eu", &mut orders).contains("synod recover --rejoin"));
        cluster.synod.recovery = None;
        assert_eq!(cluster.step("eu", &mut orders), Ok(true));
        assert_eq!(cluster.settle("eu", &mut orders), Ok(()));
    }
    cluster.synod.recovery = Some(recovery(true));
    orders.spec.size_limit = Some(plan::keyspace::SizeLimit(1 << 30));
    assert_eq!(cluster.settle("eu", &mut orders), Ok(()));
    assert_eq!(cluster.listed[0].size_limit, Some(1 << 30));
}
