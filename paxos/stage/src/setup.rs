//! The members, the quorum system and the options with which a cluster begins.

use std::str::FromStr;
use std::time::Duration;

use paxos::{ClusterId, LeaseOptions, MemberId, Options};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};

use crate::error::ParseError;

pub(crate) const CLUSTER: ClusterId = ClusterId(1);

/// The settings of a cluster, parsed from the arguments of the `cluster` command. A changed option takes effect when a
/// node next starts.
#[derive(Clone, Debug)]
pub struct ClusterSetup {
    pub(crate) genesis: Configuration,
    /// The seed of the replicas' random timeouts.
    pub seed: u64,
    /// Whether timeouts are disabled, so that a scenario needs only the commands that lead to its violation.
    pub(crate) untimed: bool,
    /// Whether new leaders follow L13, as in the product. A test opts out only if that would hide its mutant.
    pub(crate) closes_old_window: bool,
    /// Whether leaders wait for departing members (X8), as in the product. The same applies.
    pub(crate) awaits_drains: bool,
    election_timeout: Duration,
    max_log_slots: u64,
    page_bytes: usize,
    cache_bytes: usize,
    pub(crate) max_backlog_bytes: usize,
    pub(crate) lease: Option<LeaseOptions>,
    /// The delay of automatic leadership transfers. If set, each node's reluctance is its number minus one.
    pub(crate) hand_back: Option<Duration>,
    /// If set, only this node has a reluctance.
    pub(crate) reluctant: Option<u64>,
}

impl ClusterSetup {
    pub(crate) fn options(&self, me: MemberId, boot: u64) -> Options {
        let reluctance = match self.reluctant {
            Some(reluctant) => u32::from(reluctant == me.node.0),
            None => self.hand_back.map_or(0, |_| me.node.0 as u32 - 1),
        };
        Options {
            reluctance,
            election_timeout: self.election_timeout,
            lease: self.lease,
            hand_back: self.hand_back,
            batch_interval: Duration::from_millis(1),
            eager_slots: 4,
            max_log_slots: self.max_log_slots,
            max_backlog_bytes: self.max_backlog_bytes,
            page_bytes: self.page_bytes,
            cache_bytes: self.cache_bytes,
            trim_step: if self.untimed {
                1
            } else {
                self.max_log_slots.clamp(1, 4096)
            },
            ..Options::new(CLUSTER, me, boot, self.genesis.clone())
        }
    }
}

impl FromStr for ClusterSetup {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<ClusterSetup, ParseError> {
        let mut words: Vec<&str> = text.split_whitespace().collect();
        let untimed = words.pop_if(|last| *last == "untimed").is_some();
        let awaits_drains = words.pop_if(|last| *last == "without-X8").is_none();
        let closes_old_window = words.pop_if(|last| *last == "without-L13").is_none();
        let mut option = |name: &str, usual: u32| match words.windows(2).position(|pair| pair[0] == name) {
            Some(at) => number(words.drain(at..at + 2).as_slice()[1]),
            None => Ok(usual),
        };
        let (alpha, log) = (option("alpha", 16)?, option("log", 1 << 20)?);
        let (page, cache) = (option("page", 1 << 20)?, option("cache", 1 << 20)?);
        let election_timeout = Duration::from_millis(option("timeout", 1000)?.into());
        let (size, system) = words.split_first().ok_or(ParseError::MissingSize)?;
        let members: Vec<_> = (1..=number::<u8>(size)?)
            .map(|node| (node.into(), 1, Role::Voter))
            .collect();
        Ok(ClusterSetup {
            genesis: configuration(Epoch(1), alpha, &system.join(" "), &members)?,
            seed: 1,
            untimed,
            closes_old_window,
            awaits_drains,
            election_timeout,
            max_log_slots: log.into(),
            page_bytes: page as usize,
            cache_bytes: cache as usize,
            max_backlog_bytes: 1 << 30,
            lease: None,
            hand_back: None,
            reluctant: None,
        })
    }
}

pub(crate) fn number<T: FromStr>(word: &str) -> Result<T, ParseError> {
    word.parse().map_err(|_| ParseError::InvalidNumber(word.to_owned()))
}

/// Returns the configuration after `newest`. Each of `members` is a node, the incarnation of its disk, and its role.
///
/// # Errors
/// [`ParseError::QuorumSystem`] or [`ParseError::Configuration`] if the result is not a valid configuration.
pub fn next_configuration(
    newest: &Configuration,
    system: &str,
    members: &[(u64, u64, Role)],
) -> Result<Configuration, ParseError> {
    configuration(Epoch(newest.epoch().0 + 1), newest.alpha() as u32, system, members)
}

fn configuration(
    epoch: Epoch,
    alpha: u32,
    system: &str,
    members: &[(u64, u64, Role)],
) -> Result<Configuration, ParseError> {
    let member = |(node, incarnation, role): &(u64, u64, Role)| Member {
        node: NodeId(*node),
        incarnation: Incarnation(*incarnation),
        name: format!("n{node}"),
        region: format!("r{}", node.div_ceil(2)),
        zone: format!("z{node}"),
        address: format!("127.0.0.1:{}", 7000 + node),
        client_url: String::new(),
        role: *role,
    };
    let proposal = Proposal {
        epoch,
        alpha,
        system: system.parse()?,
        members: members.iter().map(member).collect(),
    };
    Ok(Configuration::new(proposal)?)
}
