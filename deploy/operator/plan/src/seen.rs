//! What Kubernetes says about the nodes of one region.

use std::collections::BTreeMap;

use crate::Bytes;

/// The StatefulSet, with its pods and claims by their numbers.
///
/// It must be read after [`Synod`](crate::Synod): pods that are older than the ledger would make a restart look finished.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The name of this region.
    pub region: String,
    /// The image of new pods.
    pub image: String,
    /// [`Seen::runs`] of the last round, from the status of the resource.
    pub ran: Option<String>,
    /// The number of pods that it asks for.
    pub replicas: u32,
    /// Whether Kubernetes leaves it to others to restart old pods (`OnDelete`).
    pub on_delete: bool,
    /// Whether its controller has read its last change. Until then all pods seem up to date.
    pub observed: bool,
    /// The pods that exist.
    pub pods: BTreeMap<u32, Pod>,
    /// The claims that exist, also those without a pod.
    pub claims: BTreeMap<u32, Claim>,
}

/// The pod of a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    /// Whether the StatefulSet would make it differently now.
    pub outdated: bool,
    /// What its node does.
    pub state: State,
}

/// What the node of a pod does.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It has been ready for `minReadySeconds`.
    Ready,
    /// It runs, and may vote.
    Unready,
    /// It does not run: it waits for a machine or an image, or has crashed.
    Dead,
    /// The pod is being deleted. The node may vote on for a long time.
    Stopping,
}

/// The disk of a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It has no volume yet.
    Pending,
    /// It has a volume.
    Bound {
        /// The size that it asks for.
        requested: Bytes,
        /// The size that it has.
        capacity: Bytes,
    },
    /// Its volume is gone.
    Lost,
    /// It has a volume, but for minutes its pod has got no machine, or could not mount it. A lost disk looks like this: Kubernetes
    /// reports a claim as lost only when the volume's object is deleted.
    Unusable,
}

impl Seen {
    /// The name of the member that runs in a pod.
    #[must_use]
    pub fn member(&self, index: u32) -> String {
        format!("{}-{index}", self.region)
    }

    /// The last image with which all pods were ready.
    #[must_use]
    pub fn runs(&self) -> Option<&str> {
        let is_level = self.observed && self.unready().next().is_none() && self.pods.values().all(|pod| !pod.outdated);
        if is_level {
            Some(&self.image)
        } else {
            self.ran.as_deref()
        }
    }

    /// The pods that are missing or not ready.
    pub(crate) fn unready(&self) -> impl Iterator<Item = u32> {
        (0..self.replicas).filter(|index| self.pods.get(index).is_none_or(|pod| pod.state != State::Ready))
    }
}
