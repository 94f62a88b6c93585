//! Simulations of whole clusters. They use only simulated time and no disk, so `./dev test-extended` runs them at a low
//! priority. `./dev test` runs only the smoke seeds.

mod explorer;
mod keyspaces;
mod mutants;
mod recovery;
mod runs;
mod scenes;
mod transitions;
