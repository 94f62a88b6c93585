//! The endpoints that `synod status` asks about a placed keyspace.

use client::admin_http::RequestError;
use client::survey::cluster_status::Endpoints;

/// An endpoint, with its unparsed status or the error.
type Response<'e> = (&'e str, Result<String, RequestError>);

/// Returns the endpoints to show. If the given ones name a keyspace, and only nodes outside its regions have responded,
/// the result also has the replicas that can be discovered.
pub(super) fn with_replicas(given: &Endpoints, responses: &[Response<'_>]) -> Option<Endpoints> {
    if responses.iter().any(|(_, response)| response.is_ok()) {
        return None;
    }
    let (outside, _) = responses.iter().find(|(_, response)| is_outside(response))?;
    let mut all = given.clone();
    let replicas = given.discover_replicas(outside).into_iter();
    all.endpoints.extend(replicas.map(|(endpoint, _)| endpoint));
    Some(all)
}

/// Returns whether the response comes from a node outside the regions of the keyspace.
pub(super) fn is_outside(response: &Result<String, RequestError>) -> bool {
    response.as_ref().is_err_and(RequestError::is_placed_elsewhere)
}
