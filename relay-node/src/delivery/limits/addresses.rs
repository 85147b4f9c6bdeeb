//! Tells the control plane which of the policy's source addresses this machine has, so that mail
//! that needs a different one is leased to other relays.
use crate::delivery::send::egress::socket;
use sealane_client::DeliverClient;
use sealane_policy::PolicySnapshot;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::timeout};

/// The interval between checks of the local addresses, which can move from machine to machine.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the source addresses in the policy that this machine can bind.
fn local_addresses(policy: &PolicySnapshot) -> Vec<String> {
    let named = policy.egress_addresses().iter();
    let here = |address: &&String| address.parse().is_ok_and(|ip| socket(ip).is_ok());
    named.filter(here).cloned().collect()
}

/// Reports the local source addresses whenever they change, until the policy channel closes.
pub(crate) async fn announce(mut policy: watch::Receiver<Option<Arc<PolicySnapshot>>>, client: DeliverClient) {
    let mut announced = None;
    loop {
        let known = policy.borrow_and_update().clone();
        let now = known.map(|policy| local_addresses(&policy));
        if let Some(addresses) = &now
            && announced != now
        {
            client.set_source_addresses(addresses.clone());
            announced = now;
        }
        if let Ok(Err(_)) = timeout(CHECK_INTERVAL, policy.changed()).await {
            return;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_policy::parse_yaml;

    #[tokio::test]
    async fn only_local_source_addresses_are_announced() {
        // 192.0.2.77 is reserved for documentation, so no machine has it.
        let yaml = "kind: Destination\nname: a.example\negress: {address: 192.0.2.77}\n---\n\
                    kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: '*'\negress: {address: 127.0.0.9}\n";
        let documents = parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
        let documents = documents.iter().map(|d| d.wire().clone());
        let policy = PolicySnapshot::new(1, documents).unwrap();
        assert_eq!(local_addresses(&policy), ["127.0.0.9"]);
    }
}
