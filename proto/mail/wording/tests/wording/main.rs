//! Tests of whole letters.
#![allow(clippy::unwrap_used, reason = "tests")]

mod golden;
mod mime;
