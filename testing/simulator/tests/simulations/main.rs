//! Simulations of whole clusters. They use only simulated time and no disk, so `.ci/run` runs them at a low
//! priority. `./dev test` runs only the smoke seeds, and `./dev test-release` the mutants and the exhaustive
//! explorations.

mod driver_mutants;
mod explorer;
mod keyspaces;
mod mutants;
mod recovery;
mod runs;
mod scenes;
mod transitions;
