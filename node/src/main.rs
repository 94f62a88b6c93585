//! # `synod`: the program
//!
//! Everything that uses a socket, a clock, a signal or a terminal is in the crates of the folder `node`; docs/architecture.md has their
//! map. This one only prepares the process and calls [`cli`].

/// Small writes are mostly allocations; this allocator increases the measured throughput by an eighth.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    keep_pages_small();
    allow_many_files();
    cli::run()
}

/// A node has every file of its store open, and a socket for each client. The soft limit of open files is often 1024, for old programs
/// that use `select`; the hard limit is far higher. Nodes that a command starts inherit the raised limit.
fn allow_many_files() {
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

/// The allocator asks for huge pages, which are no faster here and take a third more memory: connections have buffers of
/// which they mostly use the first page.
fn keep_pages_small() {
    // A kernel without huge pages refuses, which does no harm.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}
