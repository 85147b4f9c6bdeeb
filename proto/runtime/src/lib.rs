//! Start-up shared by Sealane's processes: configuration, identity, gRPC, telemetry, probes,
//! shutdown.
//!
//! Not a framework: each module is one thing that every binary needs to do in the same way.
#![forbid(unsafe_code)]

pub mod accept;
pub mod blocking;
pub mod clock;
pub mod config;
pub mod grpc;
pub mod http;
pub mod https;
pub mod identity;
mod metric_set;
pub mod panics;
pub mod pem;
pub mod ports;
pub mod process;
pub mod public_files;
pub mod read_ahead;
pub mod reload;
pub mod revocations;
pub mod server_trust;
pub mod shutdown;
pub mod telemetry;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod testing;
pub mod world;

/// Exit codes of sysexits.h that the binaries use.
pub mod exit_code {
    /// EX_USAGE: the configuration is wrong.
    pub const CONFIG: u8 = 64;
    /// EX_UNAVAILABLE: the server could not be reached.
    pub const UNAVAILABLE: u8 = 69;
}
