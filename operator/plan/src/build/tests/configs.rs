//! Tests of the generated configuration files.
use super::{
    super::{Apis, BuildInput, config},
    full, minimal, raw,
};
use sealane_config::{control::ControlPlaneConfig, relay::RelayNodeConfig};
use serde_json::{Value, json};

#[test]
fn the_programs_can_parse_their_configurations() {
    for spec in [minimal(), full()] {
        let cluster = raw(&spec);
        let input = BuildInput {
            cluster: &cluster,
            control_replicas: 3,
            ordinals: 3,
            storage: "10Gi",
            relay_image: "i",
            bootstrapped: false,
            encrypted: false,
            token_issuer: None,
            apis: Apis::default(),
        };
        for text in config::control_map(&input).data.unwrap().values() {
            sealane_yaml::parse::<ControlPlaneConfig>(text).unwrap();
        }
        let files = config::relay_map(&input).data.unwrap();
        sealane_yaml::parse::<RelayNodeConfig>(&files["relay-node.yaml"]).unwrap();
    }
}

#[test]
fn only_the_first_node_bootstraps_and_only_once() {
    let cluster = raw(&minimal());
    let of = |ordinal, ordinals, bootstrapped| {
        let input = BuildInput {
            cluster: &cluster,
            control_replicas: ordinals,
            ordinals,
            storage: "10Gi",
            relay_image: "i",
            bootstrapped,
            encrypted: false,
            token_issuer: None,
            apis: Apis::default(),
        };
        let c = config::control(&input, ordinal);
        (c["cluster"]["bootstrap"].clone(), c["cluster"]["peers"].as_array().unwrap().len())
    };
    assert_eq!(of(0, 3, false), (json!(true), 2));
    assert_eq!(of(1, 3, false), (json!(false), 2));
    assert_eq!(of(0, 3, true), (json!(false), 2));
    assert_eq!(of(0, 1, false), (json!(true), 0));
    // Without a peer the configuration would be refused.
    assert_eq!(of(0, 1, true), (json!(false), 1));
}

#[test]
fn configuration_files_round_trip_through_yaml() {
    let cluster = raw(&full());
    let input = BuildInput {
        cluster: &cluster,
        control_replicas: 3,
        ordinals: 3,
        storage: "10Gi",
        relay_image: "i",
        bootstrapped: true,
        encrypted: false,
        token_issuer: None,
        apis: Apis::default(),
    };
    let map = config::control_map(&input).data.unwrap();
    assert_eq!(map.len(), 3);
    for (n, text) in (0..).zip(map.values()) {
        let read: Value = sealane_yaml::parse(text).unwrap();
        assert_eq!(read, Value::Object(config::control(&input, n)));
    }
    let map = config::relay_map(&input).data.unwrap();
    let read: Value = sealane_yaml::parse(&map["relay-node.yaml"]).unwrap();
    assert_eq!(read, Value::Object(config::relay(&input)));
}
