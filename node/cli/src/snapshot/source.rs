//! Chooses the nodes from which `synod snapshot save` saves.

use client::survey::cluster_status::{DEFAULT_ENDPOINT, ENDPOINTS_VARIABLE};
use thiserror::Error;

use crate::connection_flags::{CLIENT_ENDPOINTS_VARIABLE, DEFAULT_CLIENT_ENDPOINT};

const ETCDCTL_VARIABLE: &str = "ETCDCTL_ENDPOINTS";

/// Looks up the endpoints in an environment variable.
type Environment<'e> = &'e dyn Fn(&str) -> Option<Vec<String>>;

/// The addresses of one kind of port.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    ClientPorts(Vec<String>),
    AdminPorts(Vec<String>),
}

/// The environment names a cluster, but not its admin ports. The default address may belong to another cluster.
#[derive(Debug, PartialEq, Eq, Error)]
#[error(
    "{0} has client addresses, but --keyspace and --all-keyspaces need admin addresses (listen.http): name those of \
     the same cluster in --endpoints or {ENDPOINTS_VARIABLE}"
)]
pub(super) struct NoAdminEndpointsError(&'static str);

/// A login was given, but only admin ports are named. They would save `default`, whichever keyspace has that user.
#[derive(Debug, PartialEq, Eq, Error)]
#[error(
    "--user and --password are for client ports, but {ENDPOINTS_VARIABLE} has admin addresses: name the keyspace's \
     client addresses in --endpoints, or replace the login with --keyspace NAME"
)]
pub(super) struct NoClientEndpointsError;

/// Where a command has a login for client ports.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum LoginSource {
    None,
    /// `ETCDCTL_USER`, which a shell may have only for etcdctl.
    Variable,
    Flag,
}

/// Returns the source of a command that names no keyspace. `given` is the value of `--endpoints`.
pub(super) fn choose_source(
    given: &[String],
    login: LoginSource,
    environment: Environment<'_>,
) -> Result<Source, NoClientEndpointsError> {
    if !given.is_empty() {
        return Ok(Source::ClientPorts(given.to_vec()));
    }
    if let Some(endpoints) = environment(CLIENT_ENDPOINTS_VARIABLE) {
        return Ok(Source::ClientPorts(endpoints));
    }
    match (environment(ENDPOINTS_VARIABLE), environment(ETCDCTL_VARIABLE), login) {
        (Some(_), None, LoginSource::Flag) => Err(NoClientEndpointsError),
        (Some(admin), None, _) | (Some(admin), _, LoginSource::None) => Ok(Source::AdminPorts(admin)),
        (_, Some(clients), _) => Ok(Source::ClientPorts(clients)),
        (None, None, _) => Ok(Source::ClientPorts(vec![DEFAULT_CLIENT_ENDPOINT.to_owned()])),
    }
}

/// Returns the endpoints of a command that names keyspaces.
pub(super) fn choose_admin_ports(
    given: &[String],
    environment: Environment<'_>,
) -> Result<Vec<String>, NoAdminEndpointsError> {
    if !given.is_empty() {
        return Ok(given.to_vec());
    }
    if let Some(endpoints) = environment(ENDPOINTS_VARIABLE) {
        return Ok(endpoints);
    }
    let mut others = [CLIENT_ENDPOINTS_VARIABLE, ETCDCTL_VARIABLE].into_iter();
    match others.find(|variable| environment(variable).is_some()) {
        Some(variable) => Err(NoAdminEndpointsError(variable)),
        None => Ok(vec![DEFAULT_ENDPOINT.to_owned()]),
    }
}

#[cfg(test)]
mod tests {
    use super::Source::{AdminPorts, ClientPorts};
    use super::*;

    #[test]
    fn a_default_address_is_used_only_if_no_variable_names_a_cluster() {
        let (client, admin, etcdctl) = ("SYNOD_CLIENT_ENDPOINTS", "SYNOD_ENDPOINTS", "ETCDCTL_ENDPOINTS");
        let list = |endpoint: &str| vec![endpoint.to_owned()];
        for (set, source, admin_ports) in [
            (&[][..], ClientPorts(list("127.0.0.1:2379")), Ok(list("127.0.0.1:7480"))),
            (&[client], ClientPorts(list(client)), Err(NoAdminEndpointsError(client))),
            (
                &[etcdctl],
                ClientPorts(list(etcdctl)),
                Err(NoAdminEndpointsError(etcdctl)),
            ),
            (&[admin], AdminPorts(list(admin)), Ok(list(admin))),
            (&[admin, etcdctl], AdminPorts(list(admin)), Ok(list(admin))),
            (&[client, admin, etcdctl], ClientPorts(list(client)), Ok(list(admin))),
        ] {
            // Each variable has its own name as its value.
            let environment = |name: &str| set.contains(&name).then(|| list(name));
            assert_eq!(
                choose_source(&[], LoginSource::None, &environment),
                Ok(source),
                "{set:?}"
            );
            assert_eq!(choose_admin_ports(&[], &environment), admin_ports, "{set:?}");
            assert_eq!(
                choose_source(&list("flag"), LoginSource::Flag, &environment),
                Ok(ClientPorts(list("flag")))
            );
            assert_eq!(choose_admin_ports(&list("flag"), &environment), Ok(list("flag")));
        }
    }

    #[test]
    fn a_login_selects_client_ports() {
        let (admin, etcdctl) = ("SYNOD_ENDPOINTS", "ETCDCTL_ENDPOINTS");
        let list = |endpoint: &str| vec![endpoint.to_owned()];
        for (set, login, source) in [
            (&[admin, etcdctl][..], LoginSource::Flag, Ok(ClientPorts(list(etcdctl)))),
            (&[admin, etcdctl], LoginSource::Variable, Ok(ClientPorts(list(etcdctl)))),
            (&[admin], LoginSource::Flag, Err(NoClientEndpointsError)),
            (&[admin], LoginSource::Variable, Ok(AdminPorts(list(admin)))),
        ] {
            let environment = |name: &str| set.contains(&name).then(|| list(name));
            assert_eq!(choose_source(&[], login, &environment), source, "{set:?} {login:?}");
        }
    }
}
