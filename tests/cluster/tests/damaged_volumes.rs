//! Checks that a damaged volume is refused with instructions, and that replacing the node repairs
//! the cluster, unless the node heals by itself. `make chaos PLAN=damage` runs all kinds of damage.

use anyhow::Result;
use sealane_tests::chaos::damage::healing::{self, Healing};
use sealane_tests::chaos::damage::{self, Damage};

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_old_volume_is_refused_and_replaced() -> Result<()> {
    let damages = [Damage::WalTailAfterKill, Damage::OldImage];
    Box::pin(damage::run(&damages)).await?.hold()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_node_heals_once_a_day_and_never_bootstraps() -> Result<()> {
    Box::pin(healing::run(Healing::Blackout)).await
}
