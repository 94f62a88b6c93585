use proptest::prelude::*;

use super::*;
use crate::machine::mutant::{self, StorageMutant};
use crate::machine::testing::apply;
use crate::machine::{Command, GuardedCommand, KvError, Put, Txn};
use crate::tables::MemoryTables;

fn change(users: &mut AuthStore, change: AuthChange) -> Result<(), KvError> {
    users.change(change)
}

fn add_user(name: &str) -> AuthChange {
    AuthChange::AddUser {
        name: name.to_owned(),
        password: "hash".to_owned(),
    }
}

fn grant_role(user: &str, role: &str) -> AuthChange {
    AuthChange::GrantRole {
        user: user.to_owned(),
        role: role.to_owned(),
    }
}

fn span(key: &str, range_end: &str) -> KeyRange {
    KeyRange {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
    }
}

fn grant(role: &str, keys: KeyRange, access: Access) -> AuthChange {
    AuthChange::GrantPermission {
        role: role.to_owned(),
        keys,
        access,
    }
}

#[test]
fn authentication_is_enabled_only_if_root_can_disable_it() {
    let mut users = AuthStore::default();
    let enable = || AuthChange::Enable {
        secret: Bytes::from_static(b"secret"),
    };
    assert_eq!(change(&mut users, enable()), Err(KvError::NoRootUser));
    assert_eq!(change(&mut users, add_user("root")), Ok(()));
    assert_eq!(change(&mut users, enable()), Err(KvError::NoRootRole));
    assert!(!users.auth().enabled);
    assert_eq!(change(&mut users, grant_role("root", "root")), Ok(()));
    let revision = users.auth().revision;
    assert_eq!(change(&mut users, enable()), Ok(()));
    assert_eq!((users.auth().enabled, users.auth().revision), (true, revision));
    for forbidden in [
        AuthChange::DeleteUser { name: ROOT.to_owned() },
        AuthChange::DeleteRole { name: ROOT.to_owned() },
        AuthChange::RevokeRole {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        },
    ] {
        assert_eq!(change(&mut users, forbidden), Err(KvError::InvalidAuth));
    }
    assert_eq!(change(&mut users, AuthChange::Disable), Ok(()));
    assert!(users.auth().secret.is_empty() && users.auth().revision == revision + 1);
}

#[test]
fn a_deleted_role_is_gone_for_all_its_users_and_rows_agree_with_memory() {
    let mut users = AuthStore::default();
    let tables = MemoryTables::new();
    let role = || "r".to_owned();
    let steps = [
        add_user("a"),
        add_user("b"),
        AuthChange::AddRole { name: role() },
        grant("r", span("k", ""), Access::Read),
        grant("r", span("k", ""), Access::ReadWrite),
        grant_role("a", "r"),
        AuthChange::ChangePassword {
            name: "b".to_owned(),
            password: "other".to_owned(),
        },
        AuthChange::DeleteRole { name: role() },
        AuthChange::DeleteUser { name: "b".to_owned() },
    ];
    for step in steps {
        let told = format!("{step:?}");
        change(&mut users, step).expect(&told);
        if told.contains("GrantRole") {
            assert!(users.auth().permits("a", Access::Write, b"k", b""));
            assert!(!users.auth().permits("b", Access::Read, b"k", b""));
        }
        let mut batch = tables.batch(0);
        users.drain_into(&mut batch);
        tables.write(batch).expect("memory");
        assert_eq!(
            AuthStore::load(&tables).expect("what was written").auth,
            users.auth,
            "{told}"
        );
    }
    assert!(users.auth().users["a"].roles.is_empty());
}

#[test]
fn adjacent_ranges_are_combined() {
    let mut users = AuthStore::default();
    change(&mut users, add_user("a")).expect("a user");
    change(&mut users, AuthChange::AddRole { name: "r".to_owned() }).expect("a role");
    change(&mut users, grant_role("a", "r")).expect("granted");
    for (keys, access) in [
        (span("a", "c"), Access::Read),
        (span("c", ""), Access::ReadWrite),
        (span("c\0", "e"), Access::Read),
        (span("x", "\0"), Access::Write),
    ] {
        change(&mut users, grant("r", keys, access)).expect("a permission");
    }
    let auth = users.auth();
    assert!(auth.permits("a", Access::Read, b"a", b"e"));
    assert!(!auth.permits("a", Access::Read, b"a", b"e\0"));
    assert!(!auth.permits("a", Access::Write, b"a", b"e"));
    assert!(auth.permits("a", Access::Write, b"y", b"\0"));
    assert!(!auth.permits("a", Access::Write, b"w", b"\0"));
    assert_eq!(
        change(&mut users, grant("r", span("b", "a"), Access::Read)),
        Err(KvError::InvalidAuth)
    );
}

fn put() -> Command {
    Command::Put(Put {
        key: Bytes::from_static(b"k"),
        ..Put::default()
    })
}

/// Checks that the test below kills the mutants of rules U1 and U2.
#[test]
fn auth_mutants_are_killed() {
    let case = a_write_takes_effect_only_under_its_auth_revision;
    mutant::assert_killed(&[
        (StorageMutant::RightsOutlived, case, "permissions have changed"),
        (StorageMutant::UnguardedHeeded, case, "the command has no auth revision"),
    ]);
}

/// The auth revision is checked when the write is applied, so it does not matter how long the command has waited in the
/// log.
#[test]
fn a_write_takes_effect_only_under_its_auth_revision() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    assert!(
        apply(&mut machine, &put()).result.is_ok(),
        "permissions are not checked"
    );
    for change in [
        add_user("root"),
        grant_role("root", "root"),
        AuthChange::Enable {
            secret: Bytes::from_static(b"secret"),
        },
    ] {
        assert_eq!(apply(&mut machine, &Command::Auth(change)).result, Ok(Reply::Auth));
    }
    let guarded = |auth, command: &Command| {
        let payload = command.encode();
        Command::Guarded(GuardedCommand { auth, payload })
    };
    let revision = machine.reader().auth().revision;
    let before = machine.progress().revision;
    assert_eq!(
        apply(&mut machine, &put()).result,
        Err(KvError::AuthMoved),
        "the command has no auth revision"
    );
    assert_eq!(
        apply(&mut machine, &guarded(revision - 1, &put())).result,
        Err(KvError::AuthMoved),
        "permissions have changed"
    );
    let change = Command::Auth(add_user("eve"));
    assert_eq!(
        apply(&mut machine, &change).result,
        Err(KvError::AuthMoved),
        "users are guarded, too"
    );
    let nested = guarded(revision, &guarded(revision, &put()));
    assert_eq!(apply(&mut machine, &nested).result, Err(KvError::Malformed));
    assert_eq!(machine.progress().revision, before, "nothing of that took effect");
    assert!(apply(&mut machine, &guarded(revision, &put())).result.is_ok());
    let canary = Command::Txn(Txn::default());
    assert!(
        apply(&mut machine, &canary).result.is_ok(),
        "the canary changes nothing, and no client sends it"
    );
    assert!(apply(&mut machine, &guarded(revision, &change)).result.is_ok());
    assert_eq!(
        apply(&mut machine, &guarded(revision, &put())).result,
        Err(KvError::AuthMoved),
        "adding a user changes the auth revision"
    );
}

proptest! {
    /// Compares the result with a check of every key in a small key space.
    #[test]
    fn a_range_is_covered_if_each_of_its_keys_is(
        granted in prop::collection::vec(("[a-d]{1,2}", "[a-d]{0,2}|\0"), 0..6),
        wanted in ("[a-d]{1,2}", "[a-d]{1,2}"),
    ) {
        let granted: Vec<KeyRange> = granted.iter().map(|(key, end)| span(key, end)).collect();
        let world = ["a", "b", "c", "d"].iter().flat_map(|first| {
            std::iter::once((*first).to_owned()).chain(["\0", "a", "b", "c", "d", "e"].map(|second| format!("{first}{second}")))
        }).flat_map(|key| [key.clone(), format!("{key}\0"), format!("{key}\0\0")]);
        let inside = |keys: &KeyRange, key: &str| super::super::span::KeySpan::new(&keys.key, &keys.range_end).contains(key.as_bytes());
        let (from, end) = &wanted;
        let all = world.filter(|key| from <= key && key < end).all(|key| granted.iter().any(|keys| inside(keys, &key)));
        prop_assert_eq!(permission::covers(granted.iter(), from.as_bytes(), end.as_bytes()), all);
    }
}
