//! Keeps the members of a keyspace in sync with the members of the cluster, which are those of the keyspace `default`.
//! A keyspace with a placement has only the members in its regions.
//!
//! S4: before a leader changes its keyspace's members, it records in the keyspace's log which configuration of
//! `default` it is following. The state machine rejects a configuration that is older than the last one recorded. A
//! leader with an outdated view of `default` therefore cannot bring back a removed member.

use quorum::{Configuration, ConfigurationErrors, Incarnation, Member, Proposal, QuorumSystem, Role, SystemSpec};

use super::Keyspace;

impl Keyspace {
    /// Returns the configuration that the keyspace should move to. `own` is the keyspace's newest configuration, which
    /// must be recorded in the catalogue, and `cluster` is the configuration of `default`. The result equals `own` if
    /// nothing must change.
    ///
    /// # Errors
    /// Fails if the quorum system does not fit the remaining members. An administrator must then choose another one.
    pub fn target_configuration(
        &self,
        own: &Configuration,
        cluster: &Configuration,
    ) -> Result<Configuration, ConfigurationErrors> {
        self.target_configuration_with(own, cluster, |_| Ok(None))
    }

    /// Like [`Keyspace::target_configuration`], but lets `derive` choose the quorum system for the new members. If it
    /// returns `None`, the keyspace keeps its kind of system.
    ///
    /// # Errors
    /// Fails if `derive` does, or if the quorum system does not fit the remaining members.
    pub fn target_configuration_with<E: From<ConfigurationErrors>>(
        &self,
        own: &Configuration,
        cluster: &Configuration,
        derive: impl Fn(&[Member]) -> Result<Option<SystemSpec>, E>,
    ) -> Result<Configuration, E> {
        let allowed = cluster.members().iter().filter(|member| self.allows(&member.region));
        let mut members: Vec<Member> = allowed.map(|member| self.target_member(own, member)).collect();
        let is_replaced = |member: &Member| {
            let present = own.member(member.node);
            present.is_some_and(|present| present.incarnation != member.incarnation)
        };
        if members.iter().any(is_replaced) {
            // Lost disks are replaced in a step of their own. With other voters or labels, a commit might need a member
            // that has yet to rejoin (R5), and a mix of old and new voters could pose a risk that nobody has accepted (R7).
            let repaired = |present: &Member| match members.iter().find(|member| member.node == present.node) {
                Some(followed) => {
                    // S6: a new disk is never added under a region outside the placement.
                    let needs_new_labels = is_replaced(followed) && !self.allows(&present.region);
                    let labeled = if needs_new_labels { followed } else { present };
                    Member {
                        role: present.role,
                        region: labeled.region.clone(),
                        zone: labeled.zone.clone(),
                        ..followed.clone()
                    }
                }
                None => present.clone(),
            };
            members = own.members().iter().map(repaired).collect();
        }
        let wanted = |members: Vec<Member>| -> Result<Configuration, E> {
            let with_system = |system| {
                own.followed_by(Proposal {
                    epoch: own.epoch(),
                    alpha: own.proposal().alpha,
                    system,
                    members: members.clone(),
                })
            };
            if let Some(Ok(requested)) = self.requested_system(own, &members).map(with_system) {
                return Ok(requested);
            }
            let system = derive(&members)?.unwrap_or_else(|| resized_system(own, &members));
            Ok(with_system(system)?)
        };
        wanted(members.clone()).or_else(|faults| {
            // A quorum system may have no position for new voters. They stay learners until an administrator chooses
            // another system.
            let votes = |member: &Member| own.member(member.node).is_some_and(|present| present.role.votes());
            let learners = members.into_iter().map(|member| Member {
                role: if votes(&member) { member.role } else { Role::Learner },
                ..member
            });
            wanted(learners.collect()).map_err(|_| faults)
        })
    }

    fn target_member(&self, own: &Configuration, member: &Member) -> Member {
        // R9: an incarnation is never reused. An initial member that has since left may have had an incarnation above
        // the keyspace's epoch, so the new one must also exceed the last recorded one.
        let last = self.disks.get(&member.node.0).map_or(0, |(last, _)| *last);
        let later = own
            .next_incarnation(member.node)
            .max(Incarnation(last.saturating_add(1)));
        let Some(present) = own.member(member.node) else {
            return Member {
                incarnation: later,
                client_url: common_url(own),
                ..member.clone()
            };
        };
        // The catalogue may already have a newer disk than the configuration of `default` that the caller has.
        let is_same_disk = self.disk_of(present) >= Some(member.incarnation);
        Member {
            incarnation: if is_same_disk { present.incarnation } else { later },
            client_url: present.client_url.clone(),
            // A voter of the cluster may be an acceptor in this keyspace, and vice versa.
            role: match (present.role, member.role) {
                (_, Role::Learner) => Role::Learner,
                (Role::Learner, role) | (role, _) => role,
            },
            ..member.clone()
        }
    }
}

/// Returns the keyspace's client URL if all members have the same one, and an empty string otherwise.
fn common_url(own: &Configuration) -> String {
    let mut urls = own.members().iter().map(|member| &member.client_url);
    let first = urls.next().cloned().unwrap_or_default();
    if urls.all(|url| *url == first) {
        first
    } else {
        String::new()
    }
}

/// Returns the quorum system for these members. If the system is given by two quorum sizes whose sum is one more than
/// the number of voters, only phase 1 is resized, so that the cost of writes stays the same.
fn resized_system(own: &Configuration, members: &[Member]) -> SystemSpec {
    let count = |voters: usize| u32::try_from(voters).unwrap_or(u32::MAX);
    let before = count(own.universe().len());
    let after = count(members.iter().filter(|member| member.role.votes()).count());
    match own.spec() {
        SystemSpec::Counts { phase1, phase2 } if phase1 + phase2 == before + 1 && *phase2 <= after => {
            SystemSpec::Counts {
                phase1: after + 1 - phase2,
                phase2: *phase2,
            }
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, NodeId};

    use super::super::testing::{configuration, member};
    use super::*;

    /// Returns a keyspace with the members of `cluster`, and its first configuration.
    fn keyspace(system: &str, cluster: &Configuration) -> (Keyspace, Configuration) {
        let own = configuration(system, cluster.members().to_vec());
        let mut keyspace = Keyspace::new("orders".to_owned(), 7, "r1".to_owned(), own.clone());
        keyspace.admit(&own, Some(cluster));
        (keyspace, own)
    }

    fn after(cluster: &Configuration, change: impl FnOnce(&mut Vec<Member>)) -> Configuration {
        let mut proposal = cluster.proposal().clone();
        change(&mut proposal.members);
        cluster.followed_by(proposal).expect("safe")
    }

    fn shown(configuration: &Configuration) -> (String, Vec<(u64, u64, Role)>) {
        let members = configuration.members().iter();
        let members = members.map(|member| (member.node.0, member.incarnation.0, member.role));
        (configuration.spec().to_string(), members.collect())
    }

    #[test]
    fn a_keyspace_follows_the_members_of_its_cluster() {
        use Role::{Acceptor, Learner, Voter};
        let cluster = configuration("majority", (1..=3).map(member).collect());
        let (keyspace, own) = keyspace("counts 2/2", &cluster);
        let same = keyspace.target_configuration(&own, &cluster).expect("safe");
        assert!(same.is_same(&own));

        let joined = after(&cluster, |members| {
            members.push(Member {
                role: Learner,
                ..member(4)
            });
        });
        let with_learner = keyspace.target_configuration(&own, &joined).expect("safe");
        let voters = [(1, 1, Voter), (2, 1, Voter), (3, 1, Voter)];
        let all = |last: (u64, u64, Role)| [&voters[..], &[last]].concat();
        assert_eq!(shown(&with_learner), ("counts 2/2".to_owned(), all((4, 2, Learner))));

        // Phase 2 stays as it is, and phase 1 grows with the voters.
        let promoted = after(&joined, |members| members[3].role = Voter);
        let mut keyspace = keyspace;
        keyspace.admit(&with_learner, Some(&joined));
        let grown = keyspace.target_configuration(&with_learner, &promoted).expect("safe");
        assert_eq!(shown(&grown), ("counts 3/2".to_owned(), all((4, 2, Voter))));

        let left = after(&promoted, |members| {
            members.remove(0);
        });
        let shrunk = keyspace.target_configuration(&grown, &left).expect("safe");
        let rest = vec![(2, 1, Voter), (3, 1, Voter), (4, 2, Voter)];
        assert_eq!(shown(&shrunk), ("counts 2/2".to_owned(), rest));

        // A node may be eligible to lead in the cluster but not in the keyspace, and that role is preserved.
        let other = after(&grown, |members| members[3].role = Acceptor);
        let kept = keyspace.target_configuration(&other, &promoted).expect("safe");
        assert!(kept.is_same(&other), "{kept:?}");
    }

    #[test]
    fn new_labels_wait_until_a_replaced_member_has_rejoined() {
        let cluster = configuration("majority", (1..=3).map(member).collect());
        let (mut keyspace, own) = keyspace("majority", &cluster);
        let changed = after(&cluster, |members| {
            (members[0].zone, members[1].incarnation) = ("new".to_owned(), Incarnation(9));
        });
        let first = keyspace.target_configuration(&own, &changed).expect("safe");
        assert_eq!(first.members()[0], own.members()[0]);
        keyspace.admit(&first, Some(&changed));
        let second = keyspace.target_configuration(&first, &changed).expect("safe");
        assert_eq!(second.members()[0].zone, "new");
    }

    #[test]
    fn a_member_with_a_replaced_disk_gets_a_new_incarnation() {
        let cluster = configuration("majority", (1..=3).map(member).collect());
        let (mut keyspace, own) = keyspace("majority", &cluster);
        let replaced = after(&cluster, |members| members[1].incarnation = Incarnation(9));
        let followed = keyspace.target_configuration(&own, &replaced).expect("safe");
        let incarnations =
            |of: &Configuration| -> Vec<u64> { of.members().iter().map(|member| member.incarnation.0).collect() };
        assert_eq!(incarnations(&followed), [1, 2, 1]);
        keyspace.admit(&followed, Some(&replaced));
        let again = keyspace.target_configuration(&followed, &replaced).expect("safe");
        assert!(again.is_same(&followed), "{again:?}");
        let from_stale_view = keyspace.target_configuration(&followed, &cluster).expect("safe");
        assert!(from_stale_view.is_same(&followed), "{from_stale_view:?}");
    }

    #[test]
    fn an_initial_member_that_joined_the_cluster_late_never_reuses_an_incarnation() {
        let initial_members = |incarnation: u64| {
            let late = Member {
                incarnation: Incarnation(incarnation),
                ..member(3)
            };
            configuration("majority", vec![member(1), member(2), late])
        };
        let incarnation = |of: &Configuration| of.member(NodeId(3)).map(|member| member.incarnation.0);
        let (keyspace, own) = keyspace("majority", &initial_members(3));
        let replaced = keyspace.target_configuration(&own, &initial_members(7)).expect("safe");
        assert_eq!(incarnation(&replaced), Some(4));

        let without = after(&own, |members| members.truncate(2));
        let added = keyspace
            .target_configuration(&without, &initial_members(7))
            .expect("safe");
        assert_eq!((added.epoch(), incarnation(&added)), (Epoch(3), Some(4)));
    }

    #[test]
    fn no_member_leaves_before_those_with_new_disks_are_back() {
        let cluster = configuration("majority", (1..=5).map(member).collect());
        let (mut keyspace, own) = keyspace("majority", &cluster);
        let changed = after(&cluster, |members| {
            (members[1].incarnation, members[3].incarnation) = (Incarnation(9), Incarnation(9));
            members.remove(2);
        });
        let incarnations = |of: &Configuration| -> Vec<(u64, u64)> {
            let members = of.members().iter();
            members.map(|member| (member.node.0, member.incarnation.0)).collect()
        };
        let first = keyspace.target_configuration(&own, &changed).expect("safe");
        assert_eq!(incarnations(&first), [(1, 1), (2, 2), (3, 1), (4, 2), (5, 1)]);
        keyspace.admit(&first, Some(&changed));
        let second = keyspace.target_configuration(&first, &changed).expect("safe");
        assert_eq!(incarnations(&second), [(1, 1), (2, 2), (4, 2), (5, 1)]);
    }

    #[test]
    fn departing_and_joining_members_never_vote_together() {
        use Role::{Learner, Voter};
        let mut members: Vec<Member> = (1..=4).map(member).collect();
        members[3].role = Learner;
        let cluster = configuration("majority", members);
        let (keyspace, own) = keyspace("majority", &cluster);
        let changed = after(&cluster, |members| {
            (members[1].incarnation, members[3].role) = (Incarnation(9), Voter);
            members.remove(2);
            members.push(member(5));
        });
        let first = keyspace.target_configuration(&own, &changed).expect("safe");
        let same_voters = [(1, 1, Voter), (2, 2, Voter), (3, 1, Voter), (4, 1, Learner)];
        assert_eq!(shown(&first).1, same_voters);
    }

    #[test]
    fn new_members_are_learners_if_the_quorum_system_has_no_position_for_them() {
        let cluster = configuration("majority", (1..=4).map(member).collect());
        let (keyspace, own) = keyspace("grid [1 2 | 3 4] rows/columns", &cluster);
        let joined = after(&cluster, |members| members.push(member(5)));
        let followed = keyspace.target_configuration(&own, &joined).expect("safe");
        let new_member = followed.member(NodeId(5)).expect("it is a member");
        assert_eq!((new_member.role, followed.epoch()), (Role::Learner, Epoch(2)));
        let left = after(&cluster, |members| {
            members.remove(0);
        });
        assert!(
            keyspace.target_configuration(&own, &left).is_err(),
            "a hole in the grid"
        );
    }
}
