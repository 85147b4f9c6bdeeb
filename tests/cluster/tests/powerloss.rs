//! Checks that power losses under load lose no message that got 250. `make chaos PLAN=powerloss`
//! runs more rounds.

use anyhow::{Result, ensure};
use sealane_tests::chaos::power::{self, Plan};
use sealane_tests::chaos::suite_seed;

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_of_one_of_two_and_of_all_nodes_loses_nothing() -> Result<()> {
    let plan = Plan { rounds: 1, together: vec![1, 2, 3], lie: false, seed: suite_seed()? };
    let stats = Box::pin(power::run(&plan)).await?;
    stats.hold()?;
    ensure!(stats.disks.power_losses >= 6, "{stats}");
    Ok(())
}
