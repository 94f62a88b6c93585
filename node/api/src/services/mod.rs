//! etcd's services: what each call means.
//!
//! | module | job |
//! |---|---|
//! | [`kv`], [`lease`], [`watch`] | keys, their leases and their changes; begin with the first |
//! | [`lock`], [`election`] | locks and elections, both on a [`lock_queue`] |
//! | [`auth`] | users, roles and logins, and the check of every call |
//! | [`cluster`], [`client_url`], [`maintenance`] | members and their URLs; status, alarms and hashes |
//! | [`backup`], [`mod@backup_page`] | the state as a file of etcd, and of Synod |
//! | [`health`], [`health_page`] | health for gRPC and for HTTP |
//! | [`convert`], [`quota`], [`proposal`] | a write: converted, admitted and proposed |
//! | [`holding`], [`open_stream`] | calls that wait before they are served; streams that must end |
//! | [`handed_back`] | reads and backups of a keyspace whose clients go back to etcd |

pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod backup_page;
pub(crate) mod client_url;
pub(crate) mod cluster;
pub(crate) mod convert;
pub(crate) mod election;
pub(crate) mod handed_back;
pub(crate) mod health;
pub(crate) mod health_page;
pub(crate) mod holding;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod lock_queue;
pub(crate) mod maintenance;
pub(crate) mod open_stream;
pub(crate) mod proposal;
pub(crate) mod quota;
pub mod watch;
