//! Checks that a cluster with full disks defers new mail and keeps delivering, and that slow disks
//! only slow it down. `make chaos PLAN=space` runs all cases.

use anyhow::Result;
use sealane_tests::chaos::space::{self, AffectedNodes, DiskFault};

#[tokio::test(flavor = "multi_thread")]
async fn full_and_slow_disks_cost_time_and_no_mail() -> Result<()> {
    let cases = [
        (DiskFault::Full, AffectedNodes::Everywhere),
        (DiskFault::Exhausted, AffectedNodes::Everywhere),
        (DiskFault::Slow(1000), AffectedNodes::Leader),
    ];
    Box::pin(space::run(&cases)).await?.hold()
}
