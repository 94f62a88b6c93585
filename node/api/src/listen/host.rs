//! The names in the host that a client calls.
//!
//! Clients do not keep to the form `HOST:PORT`. Go's send the endpoint as it was given to them (`http://orders.synod.example:2379/`), newer
//! ones with escapes (`%2F`), and those of etcd 3.5.0 send all their endpoints (`#initially=[…;…]`). So a host is read as a list of words.

/// Stands for every character that is no part of a name. An authority of HTTP may have it.
pub(super) const GAP: u8 = b'~';

/// What a client says that it calls: in lower case, without escapes, and with [`GAP`] between the words.
pub struct Host(String);

impl Host {
    /// Reads the value of `:authority` or `Host`, or the name in a handshake.
    #[must_use]
    pub fn read(mut said: &[u8]) -> Host {
        let mut text = String::with_capacity(said.len());
        while let Some((first, rest)) = said.split_first() {
            let byte;
            (byte, said) = unescaped(said).unwrap_or((*first, rest));
            let is_plain = byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
            text.push(char::from(if is_plain { byte.to_ascii_lowercase() } else { GAP }));
        }
        Host(text)
    }

    /// Its names, addresses, schemes, ports and parts of paths, without dots at their end.
    pub fn words(&self) -> impl DoubleEndedIterator<Item = &str> + Clone {
        let words = self.0.split(char::from(GAP)).map(|word| word.trim_end_matches('.'));
        words.filter(|word| !word.is_empty())
    }

    /// The last port in it.
    #[must_use]
    pub fn port(&self) -> Option<u16> {
        self.words().rev().find_map(|word| word.parse().ok())
    }

    /// The keyspace in an endpoint for operators, such as `10.1.0.1:2379/keyspaces/orders`.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        let mut path = self.words().skip_while(|word| word.parse::<u16>().is_err()).skip(1);
        path.next().filter(|word| *word == "keyspaces").and(path.next())
    }

    /// No more bytes than were read, and the same words when they are read again.
    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0.into_bytes()
    }
}

/// The byte of an escape such as `%2F` at the beginning, and the bytes after it.
fn unescaped(said: &[u8]) -> Option<(u8, &[u8])> {
    let [b'%', high, low, rest @ ..] = said else {
        return None;
    };
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    Some((u8::try_from(digit(high)? << 4 | digit(low)?).ok()?, rest))
}

/// The part of a [word](Host::words) before `domain`; nothing if it is no name in that domain.
#[must_use]
pub fn before<'w>(word: &'w str, domain: &str) -> Option<&'w str> {
    word.strip_suffix(domain)?.strip_suffix('.')
}

/// The part before `domain` of the first name in `host` that has one.
#[must_use]
pub fn label(host: &str, domain: &str) -> Option<String> {
    let host = Host::read(host.as_bytes());
    host.words().find_map(|word| before(word, domain)).map(str::to_owned)
}

/// The hosts that a request names: in its URL or `:authority`, and in each header `Host`.
pub fn hosts<B>(request: &http::Request<B>) -> impl Iterator<Item = &[u8]> {
    let authority = request.uri().authority().map(|authority| authority.as_str().as_bytes());
    let headers = request.headers().get_all(http::header::HOST).iter();
    authority.into_iter().chain(headers.map(http::HeaderValue::as_bytes))
}
