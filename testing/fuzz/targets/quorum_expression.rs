//! Quorum expressions.

#![no_main]

use synod_fuzz::{add_seeds, expression};

libfuzzer_sys::fuzz_target!(init: add_seeds("quorum_expression", expression::seeds()), |input: &[u8]| {
    expression::run(input);
});
