//! The operations of administrators. They return typed results, which [`http`](crate::http) renders.

pub mod import;
pub mod stop_intent;

pub(crate) mod assessor;
pub(crate) mod change_lock;
pub(crate) mod held_credentials;
pub(crate) mod keyspaces;
pub(crate) mod leadership;
pub(crate) mod reconfigure;
mod release;
pub(crate) mod removal;
pub(crate) mod revocations;
pub(crate) mod rollback;
pub(crate) mod token_check;
pub(crate) mod token_replacement;
pub(crate) mod tokens;
