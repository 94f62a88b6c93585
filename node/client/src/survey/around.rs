//! Guesses the admin addresses of members for which no endpoint was given.
//!
//! A configuration lists each member's peer and client addresses, but not its admin port. That port is usually on the
//! same host, and has either the same number as on a node that responded or the same offset from the other ports. The
//! status response shows whether a guess was right.

use quorum::Member;
use settings::spelling::host_and_port;

/// Returns the likely admin addresses of `member`, best first, given that the member `own` responded at `endpoint`.
pub fn guesses(endpoint: &str, own: &Member, member: &Member) -> Vec<String> {
    let Some((_, page)) = parted(endpoint) else {
        return Vec::new();
    };
    let mut guesses = Vec::new();
    for (ours, theirs) in [(&own.client_url, &member.client_url), (&own.address, &member.address)] {
        let (Some((_, ours)), Some((host, theirs))) = (parted(ours), parted(theirs)) else {
            continue;
        };
        let beside = i32::from(page) + i32::from(theirs) - i32::from(ours);
        for port in [u16::try_from(beside).ok(), Some(page)].into_iter().flatten() {
            let guess = format!("{host}:{port}");
            if port > 0 && guess != host_and_port(endpoint) && !guesses.contains(&guess) {
                guesses.push(guess);
            }
        }
    }
    guesses
}

fn parted(address: &str) -> Option<(&str, u16)> {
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
    fn a_page_is_where_it_is_at_the_others() {
        let own = member(1, "10.1.0.1:7400", "http://10.1.0.1:2379");
        let far = member(2, "10.2.0.1:7400", "http://10.2.0.1:2379");
        assert_eq!(guesses("127.0.0.1:7480", &own, &far), ["10.2.0.1:7480"]);
        // Several nodes on one machine, as in the demo.
        let own = member(1, "127.0.0.1:23792", "http://127.0.0.1:23790");
        let next = member(2, "127.0.0.1:23802", "http://127.0.0.1:23800");
        assert_eq!(guesses("http://127.0.0.1:23791/", &own, &next), ["127.0.0.1:23801"]);
        let quiet = member(3, "10.3.0.1:7400", "");
        assert_eq!(guesses("nonsense", &own, &quiet), Vec::<String>::new());
    }
}
