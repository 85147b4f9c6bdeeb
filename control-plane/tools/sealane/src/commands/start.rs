//! The commands that `--help` lists under "Start". `join` is in `setup`, and `whoami` in `roles`.
pub(crate) mod certificate;
pub(crate) mod context;
pub(crate) mod dns;
pub(crate) mod import;
pub(crate) mod roles;
pub(crate) mod setup;
