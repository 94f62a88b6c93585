//! The reasons why the export cannot start.

use std::io;
use std::ops::RangeInclusive;

use formats::pem::PemError;
use opentelemetry_otlp::ExporterBuildError;

/// The configuration of the export is invalid. No text repeats a URL or a header, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum TracerError {
    /// The named setting or variable is not the URL of a collector.
    #[error("{0} is not an http:// or https:// URL without credentials")]
    Endpoint(&'static str),
    /// The protocol is not supported.
    #[error("OTEL_EXPORTER_OTLP_PROTOCOL is {0:?}: use grpc or http/protobuf")]
    Protocol(String),
    /// The sampler is not supported.
    #[error("OTEL_TRACES_SAMPLER is {0:?}: use always_on, always_off or traceidratio, optionally after parentbased_")]
    Sampler(String),
    /// The sampler's argument is not a ratio.
    #[error("OTEL_TRACES_SAMPLER_ARG is {0:?}: use a number from 0 to 1")]
    Ratio(String),
    /// A variable is not a number in its range.
    #[error("{name} is {given:?}: use a number from {} to {}", range.start(), range.end())]
    Number {
        /// The variable.
        name: &'static str,
        /// Its value.
        given: String,
        /// The valid values.
        range: RangeInclusive<u32>,
    },
    /// The file in the variable with this suffix cannot be read.
    #[error("cannot read the file in OTEL_EXPORTER_OTLP_{0}: {1}")]
    File(&'static str, io::Error),
    /// Only one of the two variables is set.
    #[error("set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY, or neither")]
    IncompleteIdentity,
    /// A certificate or a key is invalid.
    #[error("a TLS file for the collector is invalid: {0}")]
    Pem(#[from] PemError),
    /// TLS cannot be set up, for example because the system has no CAs.
    #[error("cannot set up TLS for the collector: {0}")]
    Tls(#[from] rustls::Error),
    /// The HTTP client cannot be created.
    #[error("cannot create the HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    /// The OTLP client cannot be created.
    #[error(transparent)]
    Exporter(#[from] ExporterBuildError),
    /// The operating system refuses a thread.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}
