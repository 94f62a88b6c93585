//! Tolerates invalid values of `:authority`.
//!
//! Go clients copy the endpoint into `:authority` verbatim: `http://10.1.0.1:2379/`, `#initially=[…]`, or the path of a
//! socket. These values are not valid authorities, so hyper would reset the stream. etcd ignores the value, but Synod
//! looks for a keyspace name in it. Invalid characters are therefore replaced, and the words between them are kept.
//!
//! The replacement has the same length, because HPACK's dynamic table is limited in bytes and must evict the same
//! entries at both ends of the connection.

use http::uri::Authority;

use crate::context::host::{Host, SEPARATOR};

/// Returns a valid replacement of the same length for an invalid `:authority`, or `None` if `value` is valid.
pub(crate) fn sanitize(value: &[u8]) -> Option<Vec<u8>> {
    if value.is_empty() || Authority::try_from(value).is_ok() {
        return None;
    }
    let mut sanitized = Host::parse(value).into_bytes();
    sanitized.resize(value.len(), SEPARATOR);
    Some(sanitized)
}

#[cfg(test)]
mod tests {
    use h2::Reason;
    use proptest::prelude::*;

    use super::super::frame::{HEADERS, MAX_PAYLOAD_LEN, PADDED, PRIORITY};
    use super::super::hpack;
    use super::super::requests::RequestReader;
    use super::super::responses::ResponseWriter;

    /// Returns the bytes that hyper receives when the client's bytes arrive in `pieces`.
    fn forwarded(chunks: &[&[u8]]) -> Result<Vec<u8>, Reason> {
        let (mut requests, mut responses, mut input) = (RequestReader::new(), ResponseWriter::new(), Vec::new());
        for chunk in chunks {
            input.extend_from_slice(chunk);
            let consumed = requests.receive(&input, &mut responses)?;
            input.drain(..consumed);
        }
        Ok(requests.forward.to_vec())
    }

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1][..], payload].concat()
    }

    fn literal(text: &[u8]) -> Vec<u8> {
        let mut encoded = Vec::new();
        hpack::write_string(text, &mut encoded);
        encoded
    }

    fn request(authority: &[u8]) -> Vec<u8> {
        [&b"\x83\x86\x44\x04/a/b\x41"[..], &literal(authority), b"\x5f\x01x"].concat()
    }

    /// Returns the header block of [`request`] as hyper receives it: with literal fields only.
    fn literal_request(authority: &[u8]) -> Vec<u8> {
        let fields = [
            (":method", &b"POST"[..]),
            (":scheme", b"http"),
            (":path", b"/a/b"),
            (":authority", authority),
            ("content-type", b"x"),
            ("synod-stream", b"1"),
        ];
        fields
            .map(|(name, value)| [vec![0], literal(name.as_bytes()), literal(value)].concat())
            .concat()
    }

    fn stream(frames: &[Vec<u8>]) -> Vec<u8> {
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frames.concat()].concat()
    }

    #[test]
    fn only_invalid_authorities_are_replaced_and_keep_their_length() {
        for (sent, read_as) in [
            (&b"10.1.0.1:2379"[..], &b"10.1.0.1:2379"[..]),
            (b"[::1]:2379", b"[::1]:2379"),
            (b"", b""),
            (b"http://10.1.0.1:2379/", b"http~~~10.1.0.1~2379~"),
            (b"10.1.0.1:2379/", b"10.1.0.1~2379~"),
            (b"a-b%2Fc", b"a-b~c~~"),
            (b"#initially=[a:1;b:2]", b"~initially~~a~1~b~2~"),
            (b"/run/etcd.sock", b"~run~etcd.sock"),
            (b"caf\xc3\xa9 \0", b"caf~~~~"),
        ] {
            let data = frame(0, 1, b"\x41\x03a/b");
            let before = stream(&[frame(HEADERS, 4, &request(sent)), data.clone()]);
            let after = stream(&[frame(HEADERS, 4, &literal_request(read_as)), data]);
            assert_eq!(forwarded(&[&before]), Ok(after), "{}", sent.escape_ascii());
        }
    }

    #[test]
    fn an_authority_is_replaced_in_a_frame_with_padding_and_priority() {
        let flags = 4 | PADDED | PRIORITY;
        let payload = [&b"\x03\0\0\0\0\x10"[..], &request(b"a/b"), b"\0\0\0"].concat();
        let expected = stream(&[frame(HEADERS, 4, &literal_request(b"a~b"))]);
        assert_eq!(forwarded(&[&stream(&[frame(HEADERS, flags, &payload)])]), Ok(expected));
        // The padding is longer than the payload.
        let malformed = stream(&[frame(HEADERS, flags, b"\xff\0\0\0\0\x10\x41\x03a/b")]);
        assert_eq!(forwarded(&[&malformed]), Err(Reason::PROTOCOL_ERROR));
    }

    #[test]
    fn an_oversized_frame_is_a_connection_error() {
        let long = stream(&[frame(HEADERS, 4, &request(&vec![b'/'; MAX_PAYLOAD_LEN + 1]))]);
        assert_eq!(forwarded(&[&long]), Err(Reason::FRAME_SIZE_ERROR));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn the_result_does_not_depend_on_read_boundaries(
            frames in prop::collection::vec((0..10_u8, any::<u8>(), prop::collection::vec(any::<u8>(), 0..40)), 0..6),
            authorities in prop::collection::vec("[a-z/:#]{0,12}", 0..4),
            tail in prop::collection::vec(any::<u8>(), 0..30),
            cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
        ) {
            let mut all: Vec<_> = frames.iter().map(|(kind, flags, payload)| frame(*kind, *flags, payload)).collect();
            all.extend(authorities.iter().map(|authority| frame(HEADERS, 4, &request(authority.as_bytes()))));
            all.push(tail);
            let sent = stream(&all);
            let mut cuts: Vec<_> = cuts.iter().map(|cut| cut.index(sent.len())).collect();
            cuts.extend([0, sent.len()]);
            cuts.sort_unstable();
            let chunks: Vec<_> = cuts.windows(2).map(|cut| &sent[cut[0]..cut[1]]).collect();
            prop_assert_eq!(forwarded(&chunks), forwarded(&[&sent]));
        }
    }
}
