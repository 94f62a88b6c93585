//! # `client`: how this program calls nodes
//!
//! * [`reach`]: a connection to one node, with TLS and a login
//! * [`survey`]: the answers of all nodes, put together
//!
//! Commands, the load generator and the console use it. It knows nodes only by what they answer.

// Its macros take the place of `println!` and its kin.
#[macro_use]
extern crate base;

pub mod reach;
pub mod survey;
