//! Records the path of each write, and keeps the explanations of the slow ones.

mod store;

pub use store::{SampleObserver, SlowWrites};
