//! The chart and the operator on real API servers. Each test has a cluster of its own.
//!
//! This is one program, so that it is linked once and its tests wait side by side. Tests begin in
//! the order of their names, and the longest are in `ageing`.
#![forbid(unsafe_code)]

mod ageing;
mod cert_manager;
mod chart;
mod image;
mod install;
mod mail;
mod resources;
