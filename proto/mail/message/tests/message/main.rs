//! Tests of the public interface for headers and addresses.
#![allow(clippy::unwrap_used, reason = "tests")]

mod address;
mod cost;
mod header;
mod recipients;
