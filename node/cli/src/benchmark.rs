//! `synod bench`: runs a workload of the crate `bench`, and prints its report.

use std::process::ExitCode;

use bench::BenchArgs;

use crate::output::{invalid_usage, is_json, write_json};

/// The exit code is 0 after a measurement, 1 if no request succeeded, and 2 if the arguments are invalid or no endpoint
/// responds.
pub(super) fn run(arguments: &BenchArgs) -> ExitCode {
    let report = match bench::measure(arguments) {
        Ok(report) => report,
        Err(error) => return invalid_usage("bench", error),
    };
    if is_json() {
        write_json(report.to_json());
    } else {
        println!("{report}");
    }
    if report.succeeded() == 0 {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
