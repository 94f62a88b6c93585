//! Binds the peer port.

use std::time::Duration;

use base::failure::{FatalError, during};
use base::random::random_u64;
use engine::metrics::RenewalMetrics;
use prometheus::Registry;
use settings::Settings;
use tokio::sync::watch;
use tokio::time::timeout;
use transport::{Credentials, Identity, Transport, TransportSettings};

use crate::certificates::renewal;
use crate::group::FrameRouter;
use crate::waiting::WaitingPage;

/// How long to wait for the transport to notify peers that the port is closing.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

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

/// Binds the peer port for the duration of `make_calls`, which can report on the admin port what it waits for.
pub(crate) fn with_transport<T>(
    settings: &Settings,
    make_calls: impl AsyncFnOnce(&Transport, &WaitingPage) -> Result<T, FatalError>,
) -> Result<T, FatalError> {
    // Use a separate runtime: shutting it down releases the peer port at once, even while calls to unresponsive peers
    // are still closing.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(during("cannot start the runtime"))?;
    let result = runtime.block_on(async {
        let (registry, waiting) = (Registry::new(), WaitingPage::default());
        let certificates = renewal::content(&settings.certificates).await;
        let transport = bind(settings, FrameRouter::new(0), &registry, |options| {
            options.calls_only = true
        })
        .await?;
        // A transport accepts connections only after its peers have been set.
        transport.set_peers(&[]);
        let (_never, stop) = watch::channel(false);
        tokio::spawn(renewal::run(
            settings.certificates.clone(),
            certificates,
            watch::Sender::default(),
            transport.clone(),
            RenewalMetrics::new(&registry),
            stop,
        ));
        let result = tokio::select! {
            result = make_calls(&transport, &waiting) => result,
            error = waiting.serve(settings) => Err(error),
        };
        let _ = timeout(CLOSE_TIMEOUT, transport.shutdown()).await;
        result
    });
    runtime.shutdown_background();
    result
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
    Ok(options)
}
