//! What the simulator, the chaos tests and the node tests share. It depends on no part of Synod.

pub mod linearizable;
pub mod random;
