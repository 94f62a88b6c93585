//! The table of all routes of the admin port, and the role that each one needs.
//!
//! A request that matches no row reaches no handler, so a route cannot be served without a role.

use storage::machine::AdminRole::{self, Admin, Backup, Maintainer, Viewer};

use self::Kind::{Cluster, ClusterOrDryRun, Download, Keyspace, KeyspaceOrDryRun, Query};
use super::audit::AuditEntry;
use super::{bootstrap, keyspaces, reconfigure, recovery};

/// One method of some paths.
pub struct Route {
    /// The method. `GET` includes `HEAD`, and `*` is any method.
    pub method: &'static str,
    /// The paths, in the syntax of the router.
    pub paths: &'static [&'static str],
    /// `None` if anyone may use the route.
    pub(super) policy: Option<Policy>,
}

/// Who may use a route, and what the audit log says about it.
#[derive(Copy, Clone)]
pub(super) struct Policy {
    pub(super) role: AdminRole,
    /// The action in the audit log.
    pub(super) action: &'static str,
    pub(super) kind: Kind,
}

/// The effect of a route.
#[derive(Copy, Clone)]
pub(super) enum Kind {
    /// Changes nothing, and returns no keys. Only denied requests are audited.
    Query,
    /// Streams the data of a keyspace.
    Download,
    /// Acts on a node, on the cluster, or on a keyspace that the handler adds to the audit event.
    Cluster,
    /// Acts on the keyspace that the path selects.
    Keyspace,
    /// Acts on a keyspace, unless the function finds that the body asks for a dry run, which any role may do. It
    /// also describes the request, so that the audit log tells what a denied caller has tried.
    KeyspaceOrDryRun(fn(&[u8], &AuditEntry) -> bool),
    /// Like [`Kind::KeyspaceOrDryRun`], but only the body names the keyspace.
    ClusterOrDryRun(fn(&[u8], &AuditEntry) -> bool),
}

/// All routes. No two rows match the same request.
#[rustfmt::skip]
pub const ROUTES: &[Route] = &[
    public("GET", &["/livez", "/livez/{check}", "/readyz", "/readyz/{check}", "/health", "/version", "/metrics"]),
    public("GET", &["/v1/status", "/v1/verdict", "/v1/keyspaces", "/v1/tombstones/{name}", "/v1/revocations"]),
    public("GET", &["/v1/maintenance", "/v1/drain/intent", "/v1/links", "/v1/listeners"]),
    public("GET", &["/v1/migration", "/v1/migration/address/{name}"]),
    public("GET", &["/", "/console", "/console/", "/console/{name}", "/v1/cluster"]),
    public("GET", &["/v1/comparison", "/v1/certificates", "/v1/settings/differences", "/v1/slow-writes"]),
    public("POST", &["/v1/what-if"]),

    route(Viewer, "GET", &["/v1/log-level"], "log_level.show", Query),
    route(Viewer, "GET", &["/v1/diagnostics"], "diagnostics.show", Query),
    route(Viewer, "GET", &["/v1/certificates/clients"], "client.list", Query),
    route(Viewer, "GET", &["/v1/maintenance/{node}"], "maintenance.preview", Query),
    route(Viewer, "POST", &["/v1/migration/check"], "import.check", Query),
    // If the keyspace has no users who limit the access to keys, the handler also requires `Backup`.
    route(Viewer, "*", &["/console/v3/{*call}"], "console.read", Cluster),

    route(Backup, "GET", &["/v1/backup"], "backup.download", Download),
    route(Backup, "GET", &["/v1/hash"], "backup.hash", Query),
    route(Backup, "GET", &["/v1/usage"], "keyspace.usage", Download),
    route(Backup, "GET", &["/v1/traffic"], "keyspace.traffic", Download),
    route(Backup, "POST", &["/v1/drill"], "drill.record", Keyspace),

    route(Maintainer, "POST", &["/v1/maintenance"], "maintenance.request", Cluster),
    route(Maintainer, "DELETE", &["/v1/maintenance/{node}"], "maintenance.end", Cluster),
    route(Maintainer, "POST", &["/v1/drain"], "node.drain", Cluster),
    route(Maintainer, "POST", &["/v1/drain/intent"], "node.announce_stop", Cluster),
    route(Maintainer, "POST", &["/v1/move-leader"], "leader.move", Cluster),
    route(Maintainer, "POST", &["/v1/comparison"], "keyspace.compare", Keyspace),
    route(Maintainer, "POST", &["/v1/log-level"], "log_level.change", Cluster),

    route(Admin, "POST", &["/v1/bootstrap"], bootstrap::ACTION, Cluster),
    route(Admin, "POST", &["/v1/reconfigure"], "configuration.change", KeyspaceOrDryRun(reconfigure::inspect)),
    route(Admin, "POST", &["/v1/keyspaces"], "keyspace.change", ClusterOrDryRun(keyspaces::inspect)),
    route(Admin, "POST", &["/v1/comparison/trust"], "keyspace.trust", Keyspace),
    route(Admin, "POST", &["/v1/migration"], "import.step", Keyspace),
    route(Admin, "POST", &["/v1/migration/page"], "import.compare", Query),
    route(Admin, "POST", &["/v1/migration/rollback"], "migration.rollback", Keyspace),
    route(Admin, "POST", &["/v1/rollback", "/v1/rollback/keys"], "rollback.step", Keyspace),
    route(Admin, "POST", &["/v1/recovery"], "recovery.start", ClusterOrDryRun(recovery::inspect)),
    route(Admin, "POST", &["/v1/recovery/rejoin"], "recovery.rejoin", Cluster),
    route(Admin, "POST", &["/v1/recovery/delete-fenced"], "recovery.delete_fenced",
        ClusterOrDryRun(recovery::inspect_deletion)),
    route(Admin, "POST", &["/v1/revocations"], "member.revoke", Cluster),
    route(Admin, "GET", &["/v1/tokens"], "token.list", Query),
    route(Admin, "POST", &["/v1/tokens"], "token.create", Cluster),
    route(Admin, "DELETE", &["/v1/tokens/{name}"], "token.revoke", Cluster),
    route(Admin, "POST", &["/v1/token-replacement"], "token.replace", Cluster),
];

const fn public(method: &'static str, paths: &'static [&'static str]) -> Route {
    let policy = None;
    Route { method, paths, policy }
}

const fn route(
    role: AdminRole,
    method: &'static str,
    paths: &'static [&'static str],
    action: &'static str,
    kind: Kind,
) -> Route {
    let policy = Some(Policy { role, action, kind });
    Route { method, paths, policy }
}

/// Returns the rows for a path.
pub(super) fn with_path(path: &str) -> impl Iterator<Item = &'static Route> {
    let has_path = move |route: &&Route| route.paths.iter().any(|pattern| matches_pattern(pattern, path));
    ROUTES.iter().filter(has_path)
}

impl Route {
    pub(super) fn has_method(&self, method: &str) -> bool {
        self.method == method || self.method == "*" || (self.method, method) == ("GET", "HEAD")
    }
}

/// Matches a path against a pattern whose last segment may be a parameter.
fn matches_pattern(pattern: &str, path: &str) -> bool {
    let Some((prefix, parameter)) = pattern.split_once('{') else {
        return pattern == path;
    };
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| !rest.is_empty() && (parameter.starts_with('*') || !rest.contains('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_rows_match_the_same_request() {
        for route in ROUTES {
            for path in route.paths {
                let overlaps = |other: &&Route| other.has_method(route.method) || route.has_method(other.method);
                assert_eq!(with_path(path).filter(overlaps).count(), 1, "{} {path}", route.method);
            }
        }
    }

    #[test]
    fn other_spellings_of_a_path_match_no_row() {
        for path in ["/v1/backup/", "//v1/backup", "/v1/%62ackup", "/livez/../v1/backup"] {
            assert_eq!(with_path(path).count(), 0, "{path}");
        }
    }
}
