//! The parts of the PGO training that `synod bench` lacks. `../train` compiles this with plain `rustc`, so it uses only
//! the standard library.
//!
//! | module | job |
//! |---|---|
//! | [`clients`] | sends the requests of a Kubernetes API server, and of other applications |
//! | [`grpc`], [`hpack`], [`protobuf`] | as much of these protocols as the clients need |
//! | [`network`] | finds free ports, and delays the packets between two regions |

mod clients;
mod error;
mod grpc;
mod hpack;
mod network;
mod protobuf;

use std::process::ExitCode;
use std::time::Duration;

use error::{Error, Result};

fn run(arguments: &[&str]) -> Result<()> {
    match *arguments {
        ["free-ports", count] => println!("{}", network::free_ports(count.parse()?)?),
        ["relay", port, target] => network::relay(port.parse()?, target.parse()?)?,
        ["clients", milliseconds, count, ref ports @ ..] if !ports.is_empty() => {
            let ports: Result<Vec<u16>> = ports.iter().map(|port| Ok(port.parse()?)).collect();
            clients::run(Duration::from_millis(milliseconds.parse()?), count.parse()?, &ports?)?;
        }
        _ => return Err(Error::Usage),
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("training: {error}");
            ExitCode::FAILURE
        }
    }
}
