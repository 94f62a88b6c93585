//! The last warning that this node runs at another peer address than the recorded one, for its status.

use status::NodeStatus;
use tokio::sync::watch;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressWarning(watch::Sender<Option<Mismatch>>);

#[derive(Debug)]
struct Mismatch {
    /// The address in the member entry at the time of the check.
    entry_address: String,
    text: String,
}

impl AddressWarning {
    /// Records the result of a check of the member entry with this address.
    pub(crate) fn set(&self, entry_address: &str, warning: Option<String>) {
        let entry_address = entry_address.to_owned();
        self.0
            .send_replace(warning.map(|text| Mismatch { entry_address, text }));
    }

    /// Returns the warning, unless the entry has got another address since the check.
    pub(crate) fn current(&self, status: &NodeStatus) -> Option<String> {
        let members = &status.newest()?.configuration.members;
        let own = members.iter().find(|member| member.node == status.node)?;
        let mismatch = self.0.borrow();
        let mismatch = mismatch.as_ref().filter(|it| it.entry_address == own.address)?;
        Some(mismatch.text.clone())
    }
}
