//! Binds the peer port.

use base::failure::{FatalError, during};
use base::random::random_u64;
use control::host_silence::ProbeTiming;
use prometheus::Registry;
use settings::Settings;
use transport::{Credentials, Identity, Transport, TransportSettings};

use crate::group::FrameRouter;

/// Binds the transport. `adjust` can override the options that are derived from the settings.
pub(crate) async fn bind(
    settings: &Settings,
    inbound: FrameRouter,
    registry: &Registry,
    adjust: impl FnOnce(&mut TransportSettings),
) -> Result<Transport, FatalError> {
    let mut options = load_options(settings)?;
    adjust(&mut options);
    Transport::bind(options, inbound, registry)
        .await
        .map_err(during("cannot start the peer transport"))
}

/// Loads the certificates, and derives the transport's options from the settings.
pub(crate) fn load_options(settings: &Settings) -> Result<TransportSettings, FatalError> {
    let files = &settings.certificates;
    let credentials =
        Credentials::load(&files.ca, &files.certificate, &files.key).map_err(during("cannot load the certificates"))?;
    let newcomer = settings
        .self_join
        .as_ref()
        .and_then(|self_join| self_join.newcomer.as_ref());
    let region = settings
        .member()
        .or(newcomer)
        .map_or("", |member| member.region.as_str());
    let identity = Identity::new(&settings.cluster, settings.node, region).map_err(during("invalid node identity"))?;
    let mut options = TransportSettings::new(
        settings.listen.peers,
        identity,
        random_u64(),
        settings.cluster_id().0,
        credentials,
        // The core sets the peers later.
        Vec::new(),
    );
    options.congestion = settings.congestion;
    options.detours = settings.detours;
    options.host_probes = settings
        .host_probes
        .then(|| ProbeTiming::new(settings.timing.election_timeout, settings.failback_delay));
    Ok(options)
}
