//! The HTTP/2 fast path and HPACK.

#![no_main]

libfuzzer_sys::fuzz_target!(init: synod_fuzz::add_seeds("http2", api::fuzz::seeds()), |input: &[u8]| {
    api::fuzz::run(input);
});
