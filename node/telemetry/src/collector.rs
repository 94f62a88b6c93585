//! Where the collector is and how to reach it, from the setting and OpenTelemetry's standard variables.

use std::time::Duration;

use formats::pem;
use http::Uri;
use opentelemetry_otlp::{OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Protocol};
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

use crate::error::TracerError;

/// The standard port of OTLP over HTTP. Any other port gets gRPC by default, which etcd and Kubernetes send too.
const HTTP_PORT: u16 = 4318;
const TRACES_ENDPOINT: &str = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT";
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// Reads an environment variable.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Returns the value of an environment variable. An empty one counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the exporter's option for traces, or else the one for all signals.
fn option(lookup: Lookup<'_>, suffix: &str) -> Option<String> {
    lookup(&format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}")).or_else(|| lookup(&format!("OTEL_EXPORTER_OTLP_{suffix}")))
}

/// The receiver of the spans.
#[derive(Debug)]
pub(crate) struct Collector {
    /// With HTTP, it includes the path for traces.
    pub(crate) url: Uri,
    pub(crate) protocol: Protocol,
    /// How long the export of one batch may take.
    pub(crate) timeout: Duration,
}

impl Collector {
    /// Returns `None` if tracing is off. `setting` is `trace.otlp_endpoint`, which overrides the variables.
    pub(crate) fn find(setting: Option<&str>, lookup: Lookup<'_>) -> Result<Option<Collector>, TracerError> {
        let is_true = |value: Option<String>| value.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let exporters = lookup("OTEL_TRACES_EXPORTER");
        let wants_otlp =
            exporters.is_none_or(|names| names.split(',').any(|name| name.trim().eq_ignore_ascii_case("otlp")));
        let from_variable = |name: &'static str| Some((name, lookup(name)?));
        let endpoint = (setting.map(|url| ("trace.otlp_endpoint", url.to_owned())))
            .or_else(|| from_variable(TRACES_ENDPOINT))
            .or_else(|| from_variable(ENDPOINT));
        let Some((source, mut text)) = endpoint.filter(|_| wants_otlp && !is_true(lookup("OTEL_SDK_DISABLED"))) else {
            return Ok(None);
        };

        if !text.contains("://") {
            let is_insecure = is_true(option(lookup, "INSECURE"));
            text.insert_str(0, if is_insecure { "http://" } else { "https://" });
        }
        let parse = |text: &str| parse_url(text).ok_or(TracerError::Endpoint(source));
        let mut url = parse(&text)?;
        let protocol = match option(lookup, "PROTOCOL").as_deref() {
            Some("http/protobuf") => Protocol::HttpBinary,
            None if url.port_u16() == Some(HTTP_PORT) => Protocol::HttpBinary,
            Some("grpc") | None => Protocol::Grpc,
            Some(other) => return Err(TracerError::Protocol(other.to_owned())),
        };
        if protocol == Protocol::HttpBinary && source != TRACES_ENDPOINT && !text.ends_with("/v1/traces") {
            url = parse(&format!("{}/v1/traces", text.trim_end_matches('/')))?;
        }
        let millis = option(lookup, "TIMEOUT").and_then(|millis| millis.parse::<u32>().ok());
        let timeout = millis
            .filter(|millis| *millis > 0)
            .map(u64::from)
            .map(Duration::from_millis);
        Ok(Some(Collector {
            url,
            protocol,
            timeout: timeout.unwrap_or(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT),
        }))
    }

    /// Reads the certificates that the variables name. Without a CA, the system's are trusted.
    pub(crate) fn tls_config(&self) -> Result<ClientConfig, TracerError> {
        let builder = ClientConfig::builder_with_provider(pem::provider()).with_safe_default_protocol_versions()?;
        if self.url.scheme_str() == Some("http") {
            return Ok(builder
                .with_root_certificates(RootCertStore::empty())
                .with_no_client_auth());
        }

        let read = |suffix: &'static str| {
            let content = option(&variable, suffix).map(std::fs::read).transpose();
            content.map_err(|error| TracerError::File(suffix, error))
        };
        let builder = match read("CERTIFICATE")? {
            Some(cas) => builder.with_root_certificates(pem::roots(&pem::certificates("CA certificate", &cas)?)?),
            None => builder.with_platform_verifier()?,
        };
        match (read("CLIENT_CERTIFICATE")?, read("CLIENT_KEY")?) {
            (Some(chain), Some(key)) => Ok(
                builder.with_client_auth_cert(pem::certificates("certificate", &chain)?, pem::private_key(&key)?)?
            ),
            (None, None) => Ok(builder.with_no_client_auth()),
            _ => Err(TracerError::IncompleteIdentity),
        }
    }
}

fn parse_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let is_valid = matches!(url.scheme_str()?, "http" | "https") && !url.authority()?.as_str().contains('@');
    is_valid.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `variables` are words of the form `NAME=value`, in which `*` stands for `OTEL_EXPORTER_OTLP_`.
    fn find(setting: Option<&str>, variables: &str) -> String {
        let variables = variables.replace('*', "OTEL_EXPORTER_OTLP_");
        let lookup = |name: &str| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
        };
        match Collector::find(setting, &lookup) {
            Ok(Some(collector)) => format!("{:?} {}", collector.protocol, collector.url),
            Ok(None) => "off".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_setting_and_the_variables_select_the_collector() {
        let set = Some("http://a:4317");
        for (setting, variables, expected) in [
            (None, "*PROTOCOL=http/json", "off"),
            (set, "OTEL_SDK_DISABLED=TRUE", "off"),
            (set, "OTEL_TRACES_EXPORTER=none", "off"),
            (set, "*ENDPOINT=http://b", "Grpc http://a:4317/"),
            (Some("http://a:4318"), "", "HttpBinary http://a:4318/v1/traces"),
            (Some("http://a:4318"), "*PROTOCOL=grpc", "Grpc http://a:4318/"),
            (
                None,
                "*ENDPOINT=https://b/x/ *PROTOCOL=http/protobuf",
                "HttpBinary https://b/x/v1/traces",
            ),
            (
                None,
                "*ENDPOINT=http://b *TRACES_ENDPOINT=http://c:4318/t",
                "HttpBinary http://c:4318/t",
            ),
            (None, "*ENDPOINT=b:4317", "Grpc https://b:4317/"),
            (None, "*ENDPOINT=b:4317 *INSECURE=true", "Grpc http://b:4317/"),
        ] {
            assert_eq!(find(setting, variables), expected, "{setting:?} {variables}");
        }
    }

    #[test]
    fn an_invalid_variable_is_named_without_its_secret() {
        for url in ["https://user:secret@b", "ftp://secret", "http://"] {
            let error = find(None, &format!("*ENDPOINT={url}"));
            assert!(error.starts_with(ENDPOINT) && !error.contains("secret"), "{error}");
        }
        assert!(find(Some("http://a"), "*PROTOCOL=http/json").ends_with("use grpc or http/protobuf"));
    }
}
