//! The filter of this process's log, which an administrator can change while it runs.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Makes checked directives the filter of the log.
type Reload = Box<dyn Fn(&str) + Send>;

struct Filter {
    configured: String,
    current: String,
    reload: Reload,
}

/// A process has one log.
static FILTER: Mutex<Option<Filter>> = Mutex::new(None);

fn filter() -> MutexGuard<'static, Option<Filter>> {
    // The texts stay valid after a panic.
    FILTER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The log has begun with the `configured` directives, and `reload` replaces them.
pub fn register(configured: &str, reload: Reload) {
    *filter() = Some(Filter {
        configured: configured.to_owned(),
        current: configured.to_owned(),
        reload,
    });
}

/// The directives in force, and those of the settings; `None` if this process has no log.
#[must_use]
pub fn current_and_configured() -> Option<(String, String)> {
    let filter = filter();
    let filter = filter.as_ref()?;
    Some((filter.current.clone(), filter.configured.clone()))
}

/// Puts checked `directives` in force, or those of the settings again.
pub fn change(directives: Option<String>) {
    if let Some(filter) = filter().as_mut() {
        filter.current = directives.unwrap_or_else(|| filter.configured.clone());
        (filter.reload)(&filter.current);
    }
}
