//! What listeners and clients must agree on about TLS.

/// The response of a TLS port to a plaintext request. Released versions of the CLI match this text in order to retry
/// with TLS, so it must not change.
pub const TLS_REQUIRED_MESSAGE: &str =
    "this port speaks TLS only: name the endpoint https://HOST:PORT and the authority of its certificate (--cacert)";
