//! Sets the size limit of a keyspace, and whether it requires its own client CA.

use std::num::NonZeroU64;

use control::serving::TenantCa;
use engine::requests::RequestHandle;
use settings::keyspace::DEFAULT;
use storage::machine::{Alarm, PolicyCommand};

use super::{KeyspaceAdmin, KeyspaceError};
use crate::group::quota_alarm::encode_disarm;

impl KeyspaceAdmin {
    /// Sets the limit, or removes it if `bytes` is `None`. Returns a remark on the effect, if there is one.
    pub(super) async fn limit_size(
        &self,
        name: &str,
        bytes: Option<NonZeroU64>,
    ) -> Result<Option<String>, KeyspaceError> {
        let log = self.log_named(name)?;
        self.write_payload(name, &log, PolicyCommand::LimitSize(bytes).encode())
            .await?;
        let mut status = (*log.status()).clone();
        status.size_limit = bytes.map(NonZeroU64::get);
        if (1..=status.store_bytes).contains(&status.quota_bytes()) {
            return Ok(Some(format!(
                "{name} has reached its quota, so clients cannot add data"
            )));
        }
        let disarmed = self.disarm_quota_alarms(name, &log).await;
        disarmed.map_err(|error| error.with_unknown_outcome_if(true))?;
        let is_capped = status.size_limit.is_some_and(|limit| limit > status.quota_bytes());
        Ok(is_capped.then(|| "storage.quota_bytes is lower, and still applies".to_owned()))
    }

    /// Disarms the members' `NOSPACE` alarms, because an administrator may have no credentials for the keyspace's
    /// client port. A member whose store is still too large raises its alarm again.
    async fn disarm_quota_alarms(&self, name: &str, log: &RequestHandle) -> Result<(), KeyspaceError> {
        let (alarms, auth) = if name == DEFAULT {
            (self.default.state.alarms(), self.default.state.auth())
        } else {
            let open = self.catalogue.directory.open(name).map_err(KeyspaceError::temporary)?;
            (open.admin_state.state.alarms(), open.admin_state.state.auth())
        };
        for &(alarm, member) in &alarms.0 {
            // Only an administrator raises an alarm for no particular member.
            if alarm == Alarm::NoSpace && member != 0 {
                self.write_payload(name, log, encode_disarm(member, &auth)).await?;
            }
        }
        Ok(())
    }

    /// Requires an own client CA, or drops that requirement. Returns a remark on the members that may not follow.
    pub(super) async fn set_client_ca(&self, name: &str, own: bool) -> Result<Option<String>, KeyspaceError> {
        if name == DEFAULT {
            return Err(KeyspaceError::permanent(
                "the keyspace default cannot have its own client CA: it uses client_tls.trusted_ca_file",
            ));
        }
        let log = self.log_named(name)?;
        let members = match &self.catalogue.serving_check {
            Some(check) => check.collect_cas(name, &log.status()).await,
            None => Default::default(),
        };
        let list = |selects: fn(Option<TenantCa>) -> bool| {
            let names = Vec::from_iter(
                members
                    .iter()
                    .filter(|(_, ca)| selects(**ca))
                    .map(|(name, _)| name.as_str()),
            );
            (!names.is_empty()).then(|| names.join(", "))
        };
        if own {
            self.write_payload(name, &log, PolicyCommand::RequireClientCa.encode())
                .await?;
            return Ok(list(|ca| ca.is_some_and(|ca| ca != TenantCa::Loaded)).map(|nodes| {
                format!("{name} accepts no client on {nodes} until {name}.pem is in client_tls.keyspace_ca_dir there")
            }));
        }
        // Such a member would record the requirement again.
        if let Some(nodes) = list(|ca| ca == Some(TenantCa::Loaded)) {
            return Err(KeyspaceError::temporary(format!(
                "the CA of {name} is still loaded on {nodes}: remove {name}.pem from client_tls.keyspace_ca_dir there"
            )));
        }
        self.write_payload(name, &log, PolicyCommand::DropClientCa.encode())
            .await?;
        Ok(list(|ca| ca.is_none()).map(|nodes| {
            format!("no response from {nodes}: a member that returns with {name}.pem requires that CA again")
        }))
    }
}
