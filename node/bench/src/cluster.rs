//! Endpoint failover for clients whose node has failed.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use proto::etcdserverpb::{MemberListRequest, MemberListResponse, StatusRequest, StatusResponse};
use settings::normalize::host_and_port;

use super::connection::{CallError, Connection, WINDOW_BYTES, frame, handshake};

/// The timeout for status and member list requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// All known endpoints, shared by the connections of one thread.
pub(super) struct EndpointPool {
    endpoints: Vec<String>,
    /// Whether all requests must go to the leader.
    target_leader: bool,
    /// A counter that rotates the candidates, so that connections that fail together spread over the remaining
    /// endpoints.
    rotation: Cell<usize>,
}

/// An endpoint's status.
pub(super) struct EndpointStatus {
    /// Whether the endpoint is the leader.
    pub(super) is_leader: bool,
}

impl EndpointPool {
    pub(super) fn new(endpoints: Vec<String>, target_leader: bool) -> EndpointPool {
        EndpointPool {
            endpoints,
            target_leader,
            rotation: Cell::new(0),
        }
    }

    /// Reconnects to the same endpoint, or to another one that responds. With `target_leader`, only the leader
    /// qualifies.
    pub(super) async fn reconnect(&self, broken: &str) -> Result<(String, SendRequest<Bytes>), CallError> {
        let mut fault = None;
        for endpoint in self.candidates(broken) {
            let wanted = if self.target_leader {
                status(&endpoint).await.map(|status| status.is_leader)
            } else {
                Ok(true)
            };
            match wanted {
                Ok(false) => {}
                Ok(true) => match handshake(&endpoint, WINDOW_BYTES).await {
                    Ok(sender) => return Ok((endpoint, sender)),
                    Err(error) => fault = fault.or(Some(error)),
                },
                Err(error) => fault = fault.or(Some(error)),
            }
        }
        Err(fault.unwrap_or_else(|| CallError::Broken("no endpoint is the leader".to_owned())))
    }

    /// Returns the endpoints to try, beginning with the failed one, which may have restarted.
    fn candidates(&self, broken: &str) -> Vec<String> {
        let rotation = self.rotation.get();
        self.rotation.set(rotation + 1);
        let mut others: Vec<String> = self
            .endpoints
            .iter()
            .filter(|known| *known != broken)
            .cloned()
            .collect();
        if !others.is_empty() {
            let by = rotation % others.len();
            others.rotate_left(by);
        }
        others.insert(0, broken.to_owned());
        others
    }
}

/// Fetches the status of an endpoint.
pub(super) async fn status(endpoint: &str) -> Result<EndpointStatus, CallError> {
    let status: StatusResponse =
        call_once(endpoint, "/etcdserverpb.Maintenance/Status", frame(&StatusRequest {})).await?;
    let header = status.header.as_ref();
    Ok(EndpointStatus {
        is_leader: header.is_some_and(|header| header.member_id == status.leader),
    })
}

/// Fetches the members' client addresses from `endpoint`. The scheme `http://` is removed from them unless `endpoint`
/// has it too. Like `endpoint`, they then use TLS if a CA certificate is given.
pub(super) async fn members(endpoint: &str) -> Result<Vec<String>, CallError> {
    let request = frame(&MemberListRequest { linearizable: false });
    let list: MemberListResponse = call_once(endpoint, "/etcdserverpb.Cluster/MemberList", request).await?;
    let urls = list.members.into_iter().flat_map(|member| member.client_ur_ls);
    let named = urls.filter(|url| !url.is_empty());
    let is_plain = endpoint.starts_with("http://");
    Ok(named
        .map(|url| match is_plain || url.starts_with("https://") {
            true => url,
            false => host_and_port(&url).to_owned(),
        })
        .collect())
}

async fn call_once<T: prost::Message + Default>(endpoint: &str, path: &str, frame: Bytes) -> Result<T, CallError> {
    let alone = Rc::new(EndpointPool::new(Vec::new(), false));
    let opened = Connection::open(endpoint, alone).await?;
    opened.client().call_once(path, frame, REQUEST_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_fail_together_spread_over_the_other_endpoints() {
        let endpoints = ["a:1", "b:1", "c:1"].map(str::to_owned).to_vec();
        let cluster = EndpointPool::new(endpoints, false);
        let orders = [(); 3].map(|()| cluster.candidates("b:1").join(" "));
        assert_eq!(orders, ["b:1 a:1 c:1", "b:1 c:1 a:1", "b:1 a:1 c:1"]);
        assert_eq!(EndpointPool::new(Vec::new(), false).candidates("x:1"), ["x:1"]);
    }
}
