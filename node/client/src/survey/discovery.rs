//! Guesses the admin addresses of members for which no endpoint was given.
//!
//! A configuration lists each member's peer and client addresses, but not its admin port. The admin port is usually on
//! the same host as those addresses. Its number is guessed from a node that has responded: either the number is the
//! same, or it has the same offset from the member's other ports. The status response shows whether a guess was right.

use quorum::Member;
use settings::normalize::host_and_port;

/// Returns the likely admin addresses of `member`, best first, given that the member `own` responded at `endpoint`.
pub fn guess_admin_endpoints(endpoint: &str, own: &Member, member: &Member) -> Vec<String> {
    let Some((_, admin_port)) = split_host_port(endpoint) else {
        return Vec::new();
    };
    let mut guess_admin_endpoints = Vec::new();
    for (ours, theirs) in [(&own.client_url, &member.client_url), (&own.address, &member.address)] {
        let (Some((_, ours)), Some((host, theirs))) = (split_host_port(ours), split_host_port(theirs)) else {
            continue;
        };
        let offset_port = i32::from(admin_port) + i32::from(theirs) - i32::from(ours);
        for port in [u16::try_from(offset_port).ok(), Some(admin_port)]
            .into_iter()
            .flatten()
        {
            let guess = format!("{host}:{port}");
            if port > 0 && guess != host_and_port(endpoint) && !guess_admin_endpoints.contains(&guess) {
                guess_admin_endpoints.push(guess);
            }
        }
    }
    guess_admin_endpoints
}

fn split_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = host_and_port(address).rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: u64, address: &str, client_url: &str) -> Member {
        let text = format!(
            "node = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"{address}\"\nclient_url = \"{client_url}\"\n"
        );
        toml::from_str(&text).expect("a member")
    }

    #[test]
    fn admin_ports_are_guessed_from_a_known_node() {
        let own = member(1, "10.1.0.1:7400", "http://10.1.0.1:2379");
        let far = member(2, "10.2.0.1:7400", "http://10.2.0.1:2379");
        assert_eq!(guess_admin_endpoints("127.0.0.1:7480", &own, &far), ["10.2.0.1:7480"]);
        // Several nodes on one machine, as in the demo.
        let own = member(1, "127.0.0.1:23792", "http://127.0.0.1:23790");
        let next = member(2, "127.0.0.1:23802", "http://127.0.0.1:23800");
        assert_eq!(
            guess_admin_endpoints("http://127.0.0.1:23791/", &own, &next),
            ["127.0.0.1:23801"]
        );
        let quiet = member(3, "10.3.0.1:7400", "");
        assert_eq!(guess_admin_endpoints("nonsense", &own, &quiet), Vec::<String>::new());
    }
}
