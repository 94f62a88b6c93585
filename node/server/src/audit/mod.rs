//! Writes the [audit events](base::audit) of this process on a thread of its own, so that no request waits for a disk.
//!
//! * `queue`: bounds the waiting records, and summarises repeated failures
//! * `record`: the JSON line
//! * `output`: the audit file and the ordinary log

mod output;
mod queue;
mod record;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::audit::{Event, Outcome};
use engine::metrics::AuditMetrics;
use parking_lot::{Condvar, Mutex, MutexGuard};
use prometheus::Registry;
use settings::Settings;
use tracing::warn;

use output::AuditOutput;
use queue::AuditQueue;
use record::AuditRecord;

/// How often the counted failures are summarised.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping node waits for the remaining records to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The running audit log. Dropping it writes the remaining records.
pub(crate) struct AuditLog(Arc<Shared>);

struct Shared {
    state: Mutex<WriterState>,
    changed: Condvar,
    metrics: AuditMetrics,
}

#[derive(Default)]
struct WriterState {
    queue: AuditQueue,
    /// The number of records that the thread is writing.
    in_flight: usize,
    is_closing: bool,
    is_closed: bool,
}

impl AuditLog {
    pub(crate) fn start(settings: &Settings, registry: &Registry) -> io::Result<AuditLog> {
        AuditLog::start_with(settings, settings.audit_file.clone(), registry)
    }

    /// Starts the audit log of a node whose data directory must stay empty. The ordinary log replaces a file in there.
    pub(crate) fn start_without_data(settings: &Settings) -> io::Result<AuditLog> {
        let data_dir = resolve(&settings.data_dir)?;
        let file = settings.audit_file.as_deref().map(resolve).transpose()?;
        let file = file.filter(|file| !file.starts_with(&data_dir));
        AuditLog::start_with(settings, file, &Registry::new())
    }

    fn start_with(settings: &Settings, file: Option<PathBuf>, registry: &Registry) -> io::Result<AuditLog> {
        if settings.audit_file.is_some() {
            // Log rotation often sends SIGHUP, which would otherwise terminate the node.
            signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
        }
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            changed: Condvar::new(),
            metrics: AuditMetrics::new(registry),
        });
        let output = AuditOutput::new(file, settings.node, shared.metrics.clone());
        let (writer, sink) = (shared.clone(), shared.clone());
        let thread = std::thread::Builder::new().name("audit".to_owned());
        thread.spawn(move || writer.write_until_closed(&output))?;
        base::audit::install(Box::new(move |event, outcome| sink.enqueue(event, outcome)));
        Ok(AuditLog(shared))
    }
}

/// Returns the absolute form of `path`, without symbolic links in the part that exists.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    let resolve_at = |base: &Path| Some(base.canonicalize().ok()?.join(path.strip_prefix(base).ok()?));
    let resolved = path.ancestors().find_map(resolve_at);
    Ok(resolved.map_or(path, |resolved| resolved.components().collect()))
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_closing = true;
        self.0.changed.notify_all();
        let state = self.0.wait_until(state, FLUSH_TIMEOUT, |state| state.is_closed);
        let events = state.in_flight + state.queue.unwritten();
        drop(state);
        if events > 0 {
            warn!(events, "stopping with unwritten audit events");
        }
    }
}

impl Shared {
    fn enqueue(&self, event: Event, outcome: Outcome) {
        let pushed = self.state.lock().queue.push(AuditRecord::now(event, outcome));
        match pushed {
            Ok(()) => _ = self.changed.notify_all(),
            Err(full) => {
                self.metrics.dropped.inc();
                if full.is_first {
                    warn!("audit log is not keeping up, dropping events; check the disk of audit.file");
                }
            }
        }
    }

    fn write_until_closed(&self, output: &AuditOutput) {
        // An empty write reports an unusable file at startup.
        output.write(&[]);
        let mut summary_at = Instant::now() + SUMMARY_INTERVAL;
        let mut state = self.state.lock();
        while !state.is_closed {
            let timeout = summary_at.saturating_duration_since(Instant::now());
            state = self.wait_until(state, timeout, |state| state.is_closing || state.queue.has_records());
            let (mut records, is_last) = (state.queue.take_records(), state.is_closing);
            let is_due = is_last || Instant::now() >= summary_at;
            if is_due {
                records.extend(state.queue.take_summaries());
                summary_at = Instant::now() + SUMMARY_INTERVAL;
            }
            state.in_flight = records.len();
            drop(state);
            if !records.is_empty() {
                output.write(&records);
            }
            state = self.state.lock();
            (state.in_flight, state.is_closed) = (0, is_last);
        }
        self.changed.notify_all();
    }

    fn wait_until<'a>(
        &self,
        mut state: MutexGuard<'a, WriterState>,
        timeout: Duration,
        condition: fn(&WriterState) -> bool,
    ) -> MutexGuard<'a, WriterState> {
        self.changed
            .wait_while_for(&mut state, |state| !condition(state), timeout);
        state
    }
}
