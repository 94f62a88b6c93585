//! Which member leads next (rules E8, E13). Elections, transfers and predictions all use this order.
//!
//! 1. The least reluctant member. If another one wins the election, it transfers leadership after the failback delay.
//! 2. The member that is nearest to the lost leader.
//! 3. The member with the lowest [`position`].
//!
//! Only the first criterion is certain. The others are short waits before a campaign, so a member that is late loses to
//! an equally reluctant one, which then remains the leader. [`successors`] therefore returns all of them.

use crate::{Configuration, Member, NodeId};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The reluctance that a member has in addition outside the home region.
const REMOTE_RELUCTANCE: u32 = 4;

/// The leader of a log, and what determines the next one.
#[derive(Clone, Eq, PartialEq, Debug, Default)]
pub struct Leadership {
    /// The present leader, if there is one.
    pub leader: Option<NodeId>,
    /// The home region, or an empty string.
    pub home: String,
    /// The reluctance of each member, including the part for its region and its condition. The default is 0.
    pub reluctance: BTreeMap<NodeId, u32>,
}

impl Leadership {
    /// Returns the leadership of healthy members with these `reluctance` settings.
    #[must_use]
    pub fn new(leader: Option<NodeId>, home: &str, members: &[Member], settings: &BTreeMap<NodeId, u32>) -> Leadership {
        let reluctance = members.iter().map(|member| {
            let configured = settings.get(&member.node).copied().unwrap_or(0);
            (member.node, base_reluctance(configured, &member.region, home))
        });
        Leadership {
            leader,
            home: home.into(),
            reluctance: reluctance.collect(),
        }
    }

    /// Returns the reluctance of a member.
    #[must_use]
    pub fn reluctance_of(&self, node: NodeId) -> u32 {
        self.reluctance.get(&node).copied().unwrap_or(0)
    }
}

/// Returns the reluctance of a healthy node in `region` whose `reluctance` setting is `configured`. `home` is empty if
/// the log has no home region.
#[must_use]
pub fn base_reluctance(configured: u32, region: &str, home: &str) -> u32 {
    if home.is_empty() {
        configured
    } else if region == home {
        0
    } else {
        REMOTE_RELUCTANCE.saturating_add(configured)
    }
}

/// E8: returns how many possible successors of `lost` come before `node`. The members in the lost leader's region come
/// first, and the configuration's order breaks ties.
#[must_use]
pub fn position(configuration: &Configuration, lost: NodeId, node: NodeId) -> u32 {
    let region = |node| configuration.member(node).map(|member| member.region.as_str());
    let lost_region = region(lost);
    let is_remote = region(node) != lost_region;

    let mut position = 0;
    let mut is_listed_earlier = true;
    for index in configuration.leaders() {
        let other = &configuration.members()[usize::from(index)];
        is_listed_earlier &= other.node != node;
        let other_is_remote = Some(other.region.as_str()) != lost_region;
        let is_ahead = if other_is_remote == is_remote {
            is_listed_earlier
        } else {
            is_remote
        };
        position += u32::from(is_ahead && other.node != lost);
    }
    position
}

/// Returns the indexes of the members of which one leads after the present leader, in the order in which they campaign.
///
/// `distance` returns the round trip between the regions of a member and of the leader, or `None` if that member is
/// down. Whether the remaining members can elect anyone is not checked.
#[must_use]
pub fn successors(
    configuration: &Configuration,
    leadership: &Leadership,
    distance: impl Fn(u8) -> Option<u64>,
) -> Vec<u8> {
    let lost = leadership.leader.and_then(|leader| configuration.member(leader));
    let rank = |index: u8| {
        let member = &configuration.members()[usize::from(index)];
        let distance = distance(index)?;
        let wait = match lost {
            Some(lost) if lost.node == member.node => return None,
            Some(lost) if lost.region == member.region => (0, position(configuration, lost.node, member.node)),
            Some(lost) => (distance, position(configuration, lost.node, member.node)),
            None => (0, 0),
        };
        Some((leadership.reluctance_of(member.node), wait, index))
    };

    let mut ranks: Vec<_> = configuration.leaders().iter().filter_map(rank).collect();
    ranks.sort_unstable();
    let least_reluctant = ranks.chunk_by(|one, other| one.0 == other.0).next();
    least_reluctant.unwrap_or_default().iter().map(|rank| rank.2).collect()
}
