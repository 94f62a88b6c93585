//! What the simulator, the chaos tests and the node tests share. Of Synod, it uses only `quorum`.

pub mod fatal_failures;
pub mod linearizable;
pub mod random;
