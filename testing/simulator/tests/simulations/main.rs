//! Simulations of whole clusters. They use only simulated time and no disk, so `./dev test` runs them at a low priority.

mod explorer;
mod keyspaces;
mod mutants;
mod recovery;
mod runs;
mod scenes;
mod transitions;
