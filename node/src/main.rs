//! # The `synod` binary
//!
//! All code that uses sockets, clocks, signals or a terminal is in the crates under `node/`; docs/internals/architecture.md lists
//! them. This crate only prepares the process and calls [`cli`].

/// Small writes spend most of their time allocating memory, which mimalloc does faster than the system allocator.
/// Its build options are in `.cargo/config.toml`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc returns free pages to the OS after four times this delay. With its default of a second, long-lived objects
/// often move into pages that a burst has just made resident, and resident memory grows for hours.
const PURGE_DELAY_MILLISECONDS: std::ffi::c_long = 25;

fn main() -> std::process::ExitCode {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MILLISECONDS);
    disable_huge_pages();
    raise_open_file_limit();
    cli::run(|| mimalloc::collect(true))
}

/// Raises the soft limit of open files to the hard limit.
///
/// A node keeps every file of its store open, plus one socket per client. The soft limit is often only 1024, for the
/// sake of old programs that use `select`. Child processes, such as the nodes of the demo, inherit the raised limit.
fn raise_open_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        let all = Rlimit {
            current: maximum,
            maximum,
        };
        // If the system refuses, the old limit stays.
        let _ = setrlimit(Resource::Nofile, all);
    }
}

/// Disables transparent huge pages. The allocator requests them, but they are no faster here and use a third more
/// memory, because connections mostly touch only the first page of their buffers.
fn disable_huge_pages() {
    // The call fails on a kernel without huge pages, which is harmless.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}
