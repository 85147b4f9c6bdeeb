//! Reports whether the cluster survives the loss of a zone.
use super::{Finding, advise, ok};
use sealane_wire::v1::{self, zone_spread::State};

/// Returns the control plane's verdict, or `None` for a cluster that does not use zones.
pub(super) fn check(nodes: &v1::ListNodesReply) -> Option<Finding> {
    let spread = nodes.zone_spread.as_ref()?;
    match spread.state() {
        State::NoZones => None,
        State::Spread => Some(ok("zones", &spread.description)),
        State::Moving | State::Incomplete | State::Impossible | State::Unspecified => {
            Some(advise("zones", &spread.description, &spread.advice))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn only_a_cluster_that_has_zones_gets_a_finding() {
        let severity = |state: Option<State>| {
            let nodes = v1::ListNodesReply {
                zone_spread: state.map(|state| v1::ZoneSpread { state: state.into(), ..Default::default() }),
                ..Default::default()
            };
            check(&nodes).map(|finding| finding.severity)
        };
        assert_eq!(severity(None), None);
        assert_eq!(severity(Some(State::NoZones)), None);
        assert_eq!(severity(Some(State::Spread)), Some(Severity::Ok));
        assert_eq!(severity(Some(State::Impossible)), Some(Severity::Warn));
    }
}
