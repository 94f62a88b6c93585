//! Tests of quorum systems, configurations and the planner, through the public API.

mod common;

mod acceptors;
mod adapt;
mod change;
mod checked;
mod clauses;
mod configuration;
mod goal;
mod home;
mod planner;
mod properties;
mod refusals;
mod slack;
mod vectors;
