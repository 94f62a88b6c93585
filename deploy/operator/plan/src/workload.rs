//! The Kubernetes objects of one region's nodes, as the planner sees them.

use std::collections::BTreeMap;

use crate::ByteSize;

/// The StatefulSet, with its pods and claims by ordinal.
///
/// It must be read after the [`ClusterState`](crate::ClusterState): pod data that is older than the shared state would
/// make a restart look finished.
#[derive(Clone, Debug, Default)]
pub struct WorkloadState {
    /// The name of this region.
    pub region: String,
    /// The image in the pod template.
    pub image: String,
    /// The previous result of [`WorkloadState::ready_image`], from the resource's status.
    pub last_ready_image: Option<String>,
    /// The desired number of pods.
    pub replicas: u32,
    /// Whether the update strategy is `OnDelete`.
    pub on_delete: bool,
    /// Whether the StatefulSet controller has observed the latest change. Until then, all pods appear up to date.
    pub observed: bool,
    /// The pods that exist.
    pub pods: BTreeMap<u32, Pod>,
    /// The claims that exist, including those without a pod.
    pub claims: BTreeMap<u32, ClaimState>,
}

/// The pod of a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    /// Whether the pod was created from an older pod template.
    pub outdated: bool,
    /// The state of the pod's node.
    pub state: PodState,
}

/// The state of the node in a pod.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PodState {
    /// The pod has been ready for `minReadySeconds`.
    Ready,
    /// The node is running and may be voting, but the pod is not ready.
    Unready,
    /// The node is not running: the pod is unscheduled, is waiting for its image, or has crashed.
    Dead,
    /// The pod is being deleted. The node may keep voting for a long time.
    Stopping,
}

/// The state of a node's PersistentVolumeClaim.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// The claim has no volume yet.
    Pending,
    /// The claim has a volume.
    Bound {
        /// The requested size.
        requested: ByteSize,
        /// The actual size.
        capacity: ByteSize,
    },
    /// The PersistentVolume object has been deleted.
    Lost,
    /// The claim has a volume, but for minutes its pod could not be scheduled or could not mount it. A lost disk looks
    /// like this, because Kubernetes reports a claim as `Lost` only when the PersistentVolume object is deleted.
    Unusable,
}

impl WorkloadState {
    /// Returns the name of the member that runs in a pod.
    #[must_use]
    pub fn member(&self, index: u32) -> String {
        format!("{}-{index}", self.region)
    }

    /// Returns the last image with which all pods were ready.
    #[must_use]
    pub fn ready_image(&self) -> Option<&str> {
        let is_converged =
            self.observed && self.unready().next().is_none() && self.pods.values().all(|pod| !pod.outdated);
        if is_converged {
            Some(&self.image)
        } else {
            self.last_ready_image.as_deref()
        }
    }

    /// Returns the ordinals of the pods that are missing or not ready.
    pub(crate) fn unready(&self) -> impl Iterator<Item = u32> {
        (0..self.replicas).filter(|index| self.pods.get(index).is_none_or(|pod| pod.state != PodState::Ready))
    }
}
