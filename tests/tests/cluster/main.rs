//! Tests of whole clusters of real processes. They form one test binary, so that it is linked only
//! once. Two clusters run at a time.
#![forbid(unsafe_code)]

mod acme;
mod backup;
mod backup_keys;
mod bad_input;
mod big_mail;
mod books;
mod bootstrap;
mod catch_up;
mod certificates;
mod chaos;
mod chaos_mixed;
mod damaged_volumes;
mod durability_strace;
mod encryption;
mod failed_starts;
mod failover;
mod full_and_slow_disks;
mod growth;
mod harness;
mod health;
mod http_api;
mod idempotency;
mod instances;
mod interop_postfix;
mod limits;
mod mail_flows;
mod make_run;
mod one_port;
mod partners;
mod plaintext_capture;
mod postfix_import;
mod powerloss;
mod powerloss_calibration;
mod powerloss_lies;
mod relay_deaths;
mod revocation;
mod roles;
mod rolling_restart;
mod telemetry;
mod tour;
mod unknown_outcome;
mod upgrade;
mod zones;
