//! The parts of the training for profile-guided optimisation that `synod bench` lacks. `deploy/package/train` runs
//! this program.
//!
//! * `free-ports COUNT` prints the first of that many consecutive free ports.
//! * `relay PORT` prints an address that forwards datagrams to that port with a delay, and runs until it is killed.
//! * `clients MILLISECONDS COUNT PORT...` sends the requests of [`clients`], each port's over one [`connection`].

mod clients;
mod connection;

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorum::NodeId;
use relay::Relay;

const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// Nodes compress their traffic only if the round trip takes at least 5 ms.
const ROUND_TRIP: Duration = Duration::from_millis(8);

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["free-ports", count] => print_free_ports(count.parse()?),
        ["relay", port] => run_relay(port.parse()?),
        ["clients", milliseconds, count, ref ports @ ..] if !ports.is_empty() => {
            let clients = clients::run(Duration::from_millis(milliseconds.parse()?), count.parse()?, ports);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            tokio::task::LocalSet::new().block_on(&runtime, clients)
        }
        _ => bail!("usage: training free-ports COUNT | relay PORT | clients MILLISECONDS COUNT PORT..."),
    }
}

/// The ports are below the ephemeral range, which outgoing connections and relays use.
fn print_free_ports(count: u16) -> Result<()> {
    let is_free = |port| TcpListener::bind((HOST, port)).is_ok() && UdpSocket::bind((HOST, port)).is_ok();
    // Two trainings on one machine start their search at different ports.
    let start = 10_000 + (std::process::id() % 200) as u16 * 100;
    let first = (start..32_000)
        .step_by(100)
        .find(|&first| (first..first.saturating_add(count)).all(is_free))
        .context("there are not enough consecutive free ports")?;

    println!("{first}");
    Ok(())
}

fn run_relay(port: u16) -> Result<()> {
    let relay = Relay::start()?;
    // The node IDs only distinguish the two directions of the link.
    let address = relay.link(NodeId(1), NodeId(2), (HOST, port).into(), ROUND_TRIP)?;
    println!("{address}");

    loop {
        std::thread::park();
    }
}
