//! Tests of the planner: single rules, arbitrary observations, and a simulated cluster with faults.
#![allow(clippy::unwrap_used, reason = "tests")]
mod model;
mod properties;
mod rules;
mod simulation;
