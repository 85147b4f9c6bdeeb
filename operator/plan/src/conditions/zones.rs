//! The condition ZoneRedundant. The control plane judges its own placement, and this module words
//! the verdict for Kubernetes.
use super::{DesiredCondition, wanted};
use sealane_crd::{condition, reason};
use sealane_records::v1::{self, zone_spread::State};

const LABEL_ADVICE: &str = "A pod gets the label topology.kubernetes.io/zone from its Node when it is scheduled, \
                            since Kubernetes 1.35: label the Nodes, then delete the pods one at a time";

/// Returns the condition ZoneRedundant for the control plane's list of `nodes`, which is `None` if
/// no node answers.
pub fn zone_redundant(nodes: Option<&v1::ListNodesReply>) -> DesiredCondition {
    let is = |status, reason, message: &str| wanted(condition::ZONE_REDUNDANT, status, reason, message);
    let Some(nodes) = nodes else {
        return is(None, reason::UNREACHABLE, "no control-plane node answers");
    };
    let Some(spread) = &nodes.zone_spread else {
        let why = "the control plane runs a version without zones: upgrade spec.image";
        return is(None, reason::NO_ZONES, why);
    };
    let text = &spread.description;
    match spread.state() {
        State::Spread => is(Some(true), reason::READY, text),
        State::Moving => is(Some(false), reason::STEPPING, text),
        State::Impossible => is(Some(false), reason::TOO_FEW_ZONES, &format!("{text}; {}", spread.advice)),
        State::NoZones | State::Incomplete => is(None, reason::NO_ZONES, &format!("{text}. {LABEL_ADVICE}")),
        State::Unspecified => is(None, reason::NO_ZONES, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_condition_is_true_only_if_the_control_plane_says_so() {
        for (state, status, reason) in [
            (Some(State::Spread), Some(true), reason::READY),
            (Some(State::Moving), Some(false), reason::STEPPING),
            (Some(State::Impossible), Some(false), reason::TOO_FEW_ZONES),
            (Some(State::Incomplete), None, reason::NO_ZONES),
            (Some(State::NoZones), None, reason::NO_ZONES),
            (None, None, reason::NO_ZONES),
        ] {
            let nodes = v1::ListNodesReply {
                zone_spread: state.map(|state| v1::ZoneSpread { state: state.into(), ..Default::default() }),
                ..Default::default()
            };
            let found = zone_redundant(Some(&nodes));
            assert_eq!((found.status, found.reason), (status, reason), "{state:?}");
        }
        assert_eq!(zone_redundant(None).reason, reason::UNREACHABLE);
    }
}
