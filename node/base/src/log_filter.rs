//! The process's log filter, which an administrator can change at run time.

use parking_lot::Mutex;

/// A callback that installs validated filter directives.
type ReloadFn = Box<dyn Fn(&str) + Send>;

struct LogFilter {
    configured: String,
    current: String,
    reload: ReloadFn,
}

/// The filter is global, because a process has only one log.
static FILTER: Mutex<Option<LogFilter>> = Mutex::new(None);

/// Registers the directives that logging started with, and the callback that replaces them.
pub fn register(configured: &str, reload: ReloadFn) {
    *FILTER.lock() = Some(LogFilter {
        configured: configured.to_owned(),
        current: configured.to_owned(),
        reload,
    });
}

/// Returns the active directives and the configured ones, or `None` if logging is not set up.
#[must_use]
pub fn current_and_configured() -> Option<(String, String)> {
    let filter = FILTER.lock();
    let filter = filter.as_ref()?;
    Some((filter.current.clone(), filter.configured.clone()))
}

/// Activates validated `directives`, or restores the configured ones for `None`.
pub fn change(directives: Option<String>) {
    if let Some(filter) = FILTER.lock().as_mut() {
        filter.current = directives.unwrap_or_else(|| filter.configured.clone());
        (filter.reload)(&filter.current);
    }
}
