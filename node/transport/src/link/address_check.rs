//! Reports a configured address that does not work, although the link does.
//!
//! A peer with a wrong address is still reached at the source of its own connection. That hides the mistake until a
//! second node has it too.

use std::time::Duration;

use tokio::time::sleep;

use super::{MAX_DIAL_TIMEOUT, OutboundConnection, PeerLink};
use crate::dialer::{Dial, DialFailure, Fallbacks};
use crate::handle::SharedState;
use crate::quic::CLOSE_REPLACED;

/// The pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl PeerLink {
    /// Tests the configured address for as long as the direct connection `outbound` uses another one. Never returns.
    pub(super) async fn check_configured_address(&self, shared: &SharedState, outbound: &OutboundConnection) {
        let (in_use, mut verified) = (outbound.connection.remote_address(), None);
        loop {
            let address = self.configured_address();
            if address != verified {
                let failure = match &address {
                    Some(address) if !shared.addresses.resolves_to(address, in_use) => {
                        self.test_address(shared, outbound, address).await.err()
                    }
                    _ => None,
                };
                match &failure {
                    Some(failure) => self.report_dial_failure(shared, failure),
                    None => verified = address,
                }
                *self.dial_failure() = failure;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn test_address(
        &self,
        shared: &SharedState,
        outbound: &OutboundConnection,
        address: &str,
    ) -> Result<(), DialFailure> {
        let dial = Dial {
            shared,
            node: self.node,
            address: Some(address),
            fallbacks: Fallbacks::None,
            endpoint: outbound.endpoint.clone(),
            timeout: MAX_DIAL_TIMEOUT,
            probes_path: true,
        };
        let test = dial
            .run(|| None, |route| self.connect(shared, route, outbound.order))
            .await?;
        test.connection.close(CLOSE_REPLACED, b"the address works");
        Ok(())
    }
}
