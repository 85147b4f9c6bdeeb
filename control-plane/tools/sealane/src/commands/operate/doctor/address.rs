//! Checks whether this machine still has the address under which the cluster knows its control-plane node.
use super::{Finding, Severity, processes::connect_address, runbook};
use crate::{commands::start::setup::machine, local_config::ControlPlaneConfig};
use std::{net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, time::timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Names the old and the new address, if that explains one of the findings `so_far`. Behind NAT, a healthy machine
/// lacks its advertised address too.
pub(super) async fn check(config: &ControlPlaneConfig, so_far: &[Finding]) -> Option<Finding> {
    let name = config.name.as_deref()?;
    let old: SocketAddr = config.advertise.as_deref()?.parse().ok()?;
    let addresses = machine::addresses();
    let new = SocketAddr::new(*addresses.first()?, old.port());
    let is_symptom =
        |f: &Finding| f.severity == Severity::Fail || (f.severity == Severity::Warn && f.runbook == runbook::NODE);
    let is_named = |f: &Finding| f.runbook == runbook::MOVED && f.instance == name;
    if old.ip().is_loopback()
        || addresses.contains(&old.ip())
        || !so_far.iter().any(is_symptom)
        || so_far.iter().any(is_named)
    {
        return None;
    }
    let answers = async |address| matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)));
    let has_moved = answers(connect_address(config.listen?)).await && !answers(old).await;
    has_moved.then(|| sealane_doctor::moved_node(name, &old.to_string(), &new.to_string()))
}
