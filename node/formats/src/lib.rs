//! # `formats`: readers of the files that administrators provide
//!
//! The node, the CLI and the operator read text, certificates, revocation lists and keys through this crate, so they
//! accept the same files. It depends on no other part of Synod, because the operator is built without the node.

pub mod pem;
pub mod text;
pub mod trust_file;
