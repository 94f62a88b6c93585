//! A load generator for etcd's v3 API, so that the same program measures Synod and etcd.
//!
//! It usually shares its machine with the measured servers, so it uses little processor time: one thread (more on
//! request), HTTP/2 frames written directly ([`connection`]) instead of through a general client, values cut from one
//! random pool, one histogram per thread merged at the end. Its own CPU time is part of every report, so a reader can
//! tell a saturated generator from a slow server.
//!
//! Clients are closed loops unless `--rate` is given: each sends its next request when the last is answered. With a
//! rate, requests have scheduled times, and latency counts from the scheduled time even if the client was still busy:
//! so the requests that a stalled server has delayed count, too.
//!
//! * [`arguments`]: the command line
//! * [`plan`]: the checked arguments
//! * [`workload`]: the sequence of requests
//! * [`connection`]: one HTTP/2 connection
//! * [`cluster`]: the next node for clients whose node failed
//! * [`load`]: threads, clients, warm-up, the end
//! * [`watchers`], [`keep_alives`]: clients with a [`stream`] instead of single requests
//! * [`tally`]: the measurements of one thread
//! * [`report`]: the result, as text or JSON
//! * [`series`]: a row for each second

// Its macros take the place of `println!` and its kin.
#[macro_use]
extern crate base;

pub mod arguments;
mod cluster;
mod connection;
mod keep_alives;
mod load;
mod plan;
pub mod report;
mod series;
mod stream;
mod tally;
mod watchers;
mod workload;

use std::process::ExitCode;

pub use arguments::Arguments;

use base::format::Format;

/// Runs `synod bench`. Exit codes: 0 measured; 1 no request succeeded; 2 the arguments are invalid or no endpoint answers.
pub fn run(arguments: &Arguments) -> ExitCode {
    arguments.trust().rule();
    let plan = arguments.login().rule().and_then(|()| arguments.plan());
    let plan = match plan {
        Ok(plan) => plan,
        Err(fault) => {
            eprintln!("synod bench: {fault}");
            return ExitCode::from(2);
        }
    };
    match load::run(&plan) {
        Ok(report) => {
            match arguments.output() {
                Format::Json => println!("{}", report.to_json()),
                Format::Table => println!("{report}"),
            }
            if report.succeeded() == 0 {
                ExitCode::FAILURE
            } else {
                ExitCode::SUCCESS
            }
        }
        Err(fault) => {
            eprintln!("synod bench: {fault}");
            ExitCode::from(2)
        }
    }
}
