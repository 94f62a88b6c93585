//! One probe of a host: a TCP connect to the number of its peer port.
//!
//! Nothing listens there, so the kernel answers with a reset, however busy its processes are. The result is read from
//! the socket and not through the runtime, so that a pause of this process cannot hide a response.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
};

use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

use crate::port_probe::socket_addresses;

/// What is known about a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeResult {
    /// The connect was reset.
    Answered,
    /// Something listens: a proxy, or the peer during a [confirmation](super::confirmation). A listener with a full
    /// backlog would drop later probes.
    Accepted,
    /// Nothing has arrived so far, or an ICMP error. Linux limits their rate, so they are no reliable sign of life.
    Unanswered,
    /// This node could not send the probe, for example because it has no free file descriptor.
    NotSent,
}

#[derive(Debug)]
pub(super) enum Probe {
    Pending(Socket),
    Finished(ProbeResult),
}

impl Probe {
    /// Sends a probe to `peer` from the IP address `local`. Never blocks.
    pub(super) fn send(local: IpAddr, peer: SocketAddr) -> Probe {
        let (local, peer) = socket_addresses(local, peer);
        let Ok(socket) = open(local) else {
            return Probe::Finished(ProbeResult::NotSent);
        };
        match socket.connect(&peer.into()) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => {
                Probe::Finished(classify(&socket, &error))
            }
            _ => Probe::Pending(socket),
        }
    }

    pub(super) fn result(&mut self) -> ProbeResult {
        let result = match self {
            Probe::Finished(result) => return *result,
            Probe::Pending(socket) => match socket.take_error() {
                Ok(Some(error)) => classify(socket, &error),
                Ok(None) if socket.peer_addr().is_ok() => ProbeResult::Accepted,
                Ok(None) => return ProbeResult::Unanswered,
                Err(_) => ProbeResult::NotSent,
            },
        };
        *self = Probe::Finished(result);
        result
    }
}

fn open(local: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(local), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    // IPv4 sockets add ICMP errors to their error queue without being asked.
    #[cfg(target_os = "linux")]
    if local.is_ipv6() {
        nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::Ipv6RecvErr, &true)?;
    }
    // Without a bind, the source port can be shared with connections to other destinations.
    if !local.ip().is_unspecified() {
        socket.bind(&local.into())?;
    }
    Ok(socket)
}

fn classify(socket: &Socket, error: &io::Error) -> ProbeResult {
    match error.kind() {
        _ if has_icmp_error(socket) => ProbeResult::Unanswered,
        ErrorKind::ConnectionRefused => ProbeResult::Answered,
        // Only an established connection ends with these errors, as when a proxy has found its target closed.
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => ProbeResult::Accepted,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::TimedOut => ProbeResult::Unanswered,
        // A policy forbids the connect, which has the same effect as a firewall that drops it.
        ErrorKind::PermissionDenied => ProbeResult::Unanswered,
        _ => ProbeResult::NotSent,
    }
}

/// A firewall's "port unreachable" causes the same error as a reset. Since Linux 5.8, only the former is also added to
/// the socket's error queue.
#[cfg(target_os = "linux")]
fn has_icmp_error(socket: &Socket) -> bool {
    rustix::net::recv(socket, &mut [0u8; 1], rustix::net::RecvFlags::ERRQUEUE).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn has_icmp_error(_: &Socket) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};
    use std::time::Duration;

    use super::*;

    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn response(peer: SocketAddr) -> Option<ProbeResult> {
        let mut probe = Probe::send(LOOPBACK, peer);
        (0..1000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(5));
            Some(probe.result()).filter(|result| *result != ProbeResult::Unanswered)
        })
    }

    #[test]
    fn a_reset_is_told_from_a_listener() -> io::Result<()> {
        let listener = TcpListener::bind((LOOPBACK, 0))?;
        assert_eq!(response(listener.local_addr()?), Some(ProbeResult::Accepted));

        let not_listening = open((LOOPBACK, 0).into())?;
        let address = not_listening.local_addr()?.as_socket();
        assert_eq!(address.and_then(response), Some(ProbeResult::Answered));
        Ok(())
    }

    #[test]
    fn a_reset_of_an_accepted_connection_is_not_the_hosts() -> io::Result<()> {
        let listener = TcpListener::bind((LOOPBACK, 0))?;
        let mut probe = Probe::send(LOOPBACK, listener.local_addr()?);
        let accepted = Socket::from(listener.accept()?.0);
        accepted.set_linger(Some(Duration::ZERO))?;
        drop(accepted);
        assert_eq!(probe.result(), ProbeResult::Accepted);
        Ok(())
    }

    #[test]
    fn a_local_error_is_not_taken_for_silence() {
        let not_local = Ipv4Addr::new(192, 0, 2, 1).into();
        assert_eq!(
            Probe::send(not_local, (LOOPBACK, 1).into()).result(),
            ProbeResult::NotSent
        );
    }
}
