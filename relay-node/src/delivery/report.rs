//! Accounts for the outcomes of an attempt, in the log, in spans and in metrics.
pub(super) mod account;
pub(super) mod ledger;
pub(super) mod metrics;
pub(super) mod route_log;
