//! The bytes from a peer: hello, frames, compression, parity, messages and commands.

#![no_main]

use synod_fuzz::{add_seeds, message};
use transport::fuzz::FIRST_UNUSED_SELECTOR as MESSAGE;

fn seeds() -> Vec<Vec<u8>> {
    let messages = message::seeds().into_iter().map(|seed| [vec![MESSAGE], seed].concat());
    messages.chain(transport::fuzz::seeds()).collect()
}

libfuzzer_sys::fuzz_target!(init: add_seeds("peer_frames", seeds()), |input: &[u8]| {
    match input {
        [MESSAGE..=u8::MAX, payload @ ..] => message::run(payload),
        _ => transport::fuzz::run(input),
    }
});
